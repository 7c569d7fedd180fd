"""`./scripts/coverage` on a small checkout: which processes count, and which lines must have run."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from scripts.coverage_run.recording import COMMANDS, AlreadyRecording, load, recording
from scripts.coverage_run.verdict import judge
from tests.support import jobs
from tests.support.paths import ROOT

pytestmark = pytest.mark.needs('git')

JOBS = """
sources = {}
[jobs]
smoke = { about = "", presubmit = true, tests = [] }
node = { about = "", tests = [], folders = ["kcore/far"] }
"""
SIGN = """\
def sign(number):
    if number < 0:
        word = 'negative'
        return word
    return max(
        'other',
        'zero',
    )
"""
MODULE = 'kcore/numbers.py'


def git(checkout, *words):
    subprocess.run(['git', '-c', 'user.name=a', '-c', 'user.email=a@example.test', *words], cwd=checkout, check=True)


def write(checkout, path, text):
    (checkout / path).parent.mkdir(parents=True, exist_ok=True)
    (checkout / path).write_text(text)


def commit(checkout):
    git(checkout, 'add', '.')
    git(checkout, 'commit', '--quiet', '--message=Change')


@pytest.fixture
def checkout(tmp_path):
    """A repository with the tag `release`, and a later commit that adds `MODULE`."""
    git(tmp_path, 'init', '--quiet')
    write(tmp_path, '.gitignore', '/build/\n__pycache__/\n')
    write(tmp_path, jobs.FILE, JOBS)
    write(tmp_path, 'kcore/__init__.py', '"""The package."""\n')
    write(tmp_path, 'kcore/old.py', "def untested():\n    print('one')\n    print('two')\n    print('three')\n")
    commit(tmp_path)
    git(tmp_path, 'tag', 'release')
    write(tmp_path, MODULE, SIGN)
    commit(tmp_path)
    return tmp_path


def python(checkout, code):
    """Run code as a shim is run: with no variables and no `site`."""
    program = f'import os, sys; sys.path.insert(0, {str(checkout)!r})\n{code}'
    return subprocess.run([sys.executable, '-I', '-S', '-c', program], env={}, check=False).returncode


def record(checkout, *numbers, run=COMMANDS, module='kcore.numbers', **options):
    with recording(checkout, run, **options):
        assert python(checkout, f'from {module} import sign; list(map(sign, {numbers}))') == 0


@pytest.fixture
def named(checkout, capsys):
    """Judges the checkout, and returns the lines of the verdict that name a file."""

    def verdict(job=None):
        passed = judge(checkout, 'release', job)
        lines = [line for line in capsys.readouterr().out.splitlines() if line.startswith('kcore/')]
        assert passed == (not lines)
        return lines

    return verdict


def test_an_untested_branch_is_named_until_a_test_runs_it(checkout, named):
    record(checkout, 1)
    assert named() == [f'{MODULE}: 3-4']
    record(checkout, -1, is_added=True)
    assert named() == []
    record(checkout, -1)
    assert named() == [f'{MODULE}: 5'], 'a run replaces its earlier lines'


@pytest.mark.parametrize(
    'code',
    [
        'sign(-1); os.kill(os.getpid(), 9)',
        'sign(-1); os.execv("/bin/true", ["true"])',
        'os.wait() if os.fork() else (os.closerange(0, 999), sign(-1), os._exit(0))',
        'import threading; threading.Thread(target=sign, args=[-1]).start()',
    ],
    ids=['killed', 'replaced', 'forked', 'thread'],
)
def test_a_line_counts_however_its_process_ends(checkout, code):
    with recording(checkout, COMMANDS):
        python(checkout, f'from kcore.numbers import sign\n{code}')
    assert load(checkout, [COMMANDS])[MODULE] == {1, 2, 3, 4}


def test_a_program_that_is_run_by_its_path_counts_from_its_first_import_of_a_package(checkout):
    write(checkout, 'kcore/shim.py', f'import sys\nsys.path.append({str(checkout)!r})\nimport kcore\nsys.exit(7)\n')
    with recording(checkout, COMMANDS):
        assert subprocess.call([sys.executable, '-I', '-S', checkout / 'kcore/shim.py']) == 7
    assert load(checkout, [COMMANDS])['kcore/shim.py'] == {4}


def test_an_edit_counts_for_its_whole_statement_and_a_move_or_a_deletion_for_nothing(checkout, named):
    git(checkout, 'tag', '--force', 'release')
    git(checkout, 'mv', 'kcore/old.py', 'kcore/moved.py')
    write(checkout, 'kcore/moved.py', "def untested():\n    print('one')\n    print('two')\n")
    write(checkout, MODULE, SIGN.replace('zero', 'nought'))
    write(checkout, 'kcore/né w.py', '"""Untracked."""\n# A comment.\nx = 1  # pragma: no cover\n')
    record(checkout, -1)
    assert named() == [f'{MODULE}: 5', 'kcore/né w.py: 3']
    commit(checkout)
    assert named() == [f'{MODULE}: 5', 'kcore/né w.py: 3']


def test_lines_that_cannot_run_need_no_test(checkout, named):
    never = 'TYPE_CHECKING = False\nif TYPE_CHECKING:\n    import a\ndef f():\n    """Text."""\n    ...\n'
    write(checkout, MODULE, f"{SIGN}{never}if __name__ == '__main__':\n    f()\n")
    record(checkout, -1, 1)
    assert named() == []


def test_lines_count_only_for_the_content_that_ran(checkout, named):
    record(checkout, -1, 1)
    write(checkout, MODULE, SIGN.replace('<', '<='))
    assert named() == [f'{MODULE}: 1-5']
    with recording(checkout, COMMANDS):
        write(checkout, MODULE, '\n' * 9 + SIGN)
        assert python(checkout, 'from kcore.numbers import sign; sign(1)') == 0, 'its lines lie past their marks'
        write(checkout, MODULE, SIGN)
        python(checkout, 'from kcore.numbers import sign; sign(1)')
        write(checkout, MODULE, SIGN.replace('<', '<='))
    assert named() == [f'{MODULE}: 1-5']


def test_an_area_job_answers_for_its_folders_and_for_no_other(checkout, named):
    write(checkout, 'kcore/far/numbers.py', SIGN)
    record(checkout, -1, run='node')
    record(checkout, 1, run='smoke')
    assert named() == [f'{MODULE}: 3-4']
    record(checkout, 1, run='node', module='kcore.far.numbers')
    assert named('node') == ['kcore/far/numbers.py: 3-4']
    record(checkout, -1, module='kcore.far.numbers')
    assert named('node') == [], 'the tests of the presubmit count for it too'


def test_a_commit_that_git_does_not_know_fails_the_verdict(checkout, capsys):
    assert not judge(checkout, 'nothing')
    assert 'git fetch --unshallow' in capsys.readouterr().out


IS_PROBED = 'import kcore; assert kcore.__doc__ == "The package."; sys.exit(7 if sys.monitoring.get_tool(3) else 0)'


def test_only_one_recording_runs_and_it_leaves_no_probe(checkout):
    with recording(checkout, COMMANDS):
        with pytest.raises(AlreadyRecording), recording(checkout, 'smoke'):
            pass
        assert python(checkout, IS_PROBED) == 7
    assert not list(checkout.glob('kcore/__pycache__/__init__.*'))
    assert python(checkout, IS_PROBED) == 0


def test_the_probe_of_a_killed_recording_does_nothing(checkout):
    killed = f"""
import os, pathlib
from scripts.coverage_run.recording import recording
with recording(pathlib.Path({str(checkout)!r}), 'smoke'):
    os.kill(os.getpid(), 9)
"""
    assert subprocess.call([sys.executable, '-c', killed], cwd=ROOT) == -signal.SIGKILL
    assert b'marshal' in Path(*checkout.glob('kcore/__pycache__/__init__.*')).read_bytes()
    assert python(checkout, IS_PROBED) == 0
    record(checkout, 1)
    assert load(checkout, [COMMANDS])[MODULE] >= {1, 2, 5}
