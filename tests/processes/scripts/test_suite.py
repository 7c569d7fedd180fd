"""The scripts that run the tests, that name a change's jobs, and that repeat tests beside busy loops."""

import os
import signal
import subprocess

import pytest

from scripts.suite import jobs
from scripts.suite.changes import changed_tests
from scripts.suite.run import run_commands
from tests.support.commands import started
from tests.support.jobs import Job

FEW_PLUGINS = {'PYTEST_ADDOPTS': '--disable-plugin-autoload -p xdist'}
LEAVES_A_DAEMON = """
import subprocess, time

def test_first(): pass

def test_second():
    subprocess.run(['setsid', '--fork', 'sleep', '1002'])
    time.sleep(1000)
"""
THREE_JOBS = """
jobs = { a = { about = "", tests = [] }, b = { about = "", tests = [] }, c = { about = "", tests = [] } }
sources = { old = ["a"], "née" = ["c"] }
"""
PASSES_ONCE = """
import pathlib

def test_it():
    pathlib.Path(__file__).with_name('once').mkdir()
"""


@pytest.mark.needs('git')
def test_edited_and_new_test_files_count_as_changed(tmp_path):
    folder = tmp_path / 'tests/unit'
    folder.mkdir(parents=True)
    for name in ('test_same.py', 'test_edited.py', 'test_deleted.py'):
        (folder / name).write_text(name)
    script = 'git init -q && git add . && git -c user.name=test -c user.email=test@example.test commit -qm first'
    subprocess.run(script, shell=True, cwd=tmp_path, check=True)
    (folder / 'test_deleted.py').unlink()
    for name in ('test_edited.py', 'test_new.py', 'helper.py'):
        (folder / name).write_text('changed')
    assert changed_tests(tmp_path, 'HEAD') == ['tests/unit/test_edited.py', 'tests/unit/test_new.py']


@pytest.mark.needs('git')
def test_the_jobs_of_a_change_include_those_of_a_moved_files_old_path(tmp_path, monkeypatch, capsys):
    def printed(*arguments):
        monkeypatch.setattr('sys.argv', ['jobs', *arguments])
        jobs.main()
        return capsys.readouterr().out

    def git(*words):
        subprocess.run(
            ['git', '-c', 'user.name=a', '-c', 'user.email=a@example.test', *words], cwd=tmp_path, check=True
        )

    monkeypatch.setattr(jobs, 'ROOT', tmp_path)
    (tmp_path / 'tests').mkdir()
    (tmp_path / 'tests/jobs.toml').write_text(THREE_JOBS)
    (tmp_path / 'old').write_text('content')
    git('init')
    git('add', '.')
    git('commit', '--message=Begin')
    git('mv', 'old', 'née')
    git('commit', '--message=Move')
    assert printed('--since=HEAD~') == 'a\nc\n'
    assert printed('--since=HEAD~', '--why') == 'a\n    old\nc\n    née\n'
    for arguments, complaint in (((), 'no file has changed since HEAD'), (['--since=nothing'], 'Git cannot list')):
        with pytest.raises(SystemExit, match='2'):
            printed(*arguments)
        assert complaint in capsys.readouterr().err


@pytest.mark.parametrize('second', ['false', 'no-such-program'])
def test_the_first_failed_command_ends_a_job(tmp_path, second):
    job = Job('a', '', [], commands=(f'touch {tmp_path}/first', second, f'touch {tmp_path}/third'))
    assert not run_commands(job, dict(os.environ))
    assert [path.name for path in tmp_path.iterdir()] == ['first']


def test_the_first_failed_run_ends_the_script_and_its_busy_loops(tmp_path):
    file = tmp_path / 'test_it.py'
    file.write_text(PASSES_ONCE)
    with started(['-m', 'scripts.suite.repeat', '--times', '5', str(file)], tmp_path, env=FEW_PLUGINS) as command:
        command.wait_for_process('while True: pass')
        assert command.wait() == 1, command.output()
        assert command.output().endswith('✗ run 2 of 5 failed\n')
        command.assert_nothing_is_left()


def test_an_interrupted_run_prints_its_result_so_far_and_leaves_no_process(tmp_path):
    file = tmp_path / 'test_it.py'
    file.write_text(LEAVES_A_DAEMON)
    with started(['-m', 'scripts.suite.run', '-n0', str(file)], tmp_path, env=FEW_PLUGINS) as command:
        command.wait_for_process('sleep 1002')
        command.signal_group(signal.SIGINT)
        command.assert_nothing_is_left()
        assert '1 passed' in command.output()
