"""The suite's plugins for tiers, jobs and workers, on a small suite with the same folders."""

import os
import re
import subprocess
import sys

import pytest

from tests.support import cpu_times, jobs
from tests.support.cpu_times import Cost
from tests.support.paths import ROOT

FOLDERS = ('unit', 'servers', 'processes', 'processes/mission')
SAME_PORT = """
import os, socket, pathlib
from tests.lab.waiting import until_sync

def test_it():
    (pathlib.Path.home() / 'same').mkdir()
    pathlib.Path('same').mkdir()
    shared = pathlib.Path(__file__).parent
    with socket.create_server(('127.0.0.1', 10999)), socket.create_connection(('127.0.0.1', 10999)):
        (shared / os.environ['PYTEST_XDIST_WORKER']).touch()
        until_sync(lambda: (shared / 'gw0').exists() and (shared / 'gw1').exists())
"""
REPEATED = """
import pytest

@pytest.mark.repetition('user')
@pytest.mark.parametrize('user', ['ann', 'bob'])
@pytest.mark.parametrize('case', ['a', 'b', pytest.param('c', marks=pytest.mark.repetition)])
def test_repeated(case, user): pass
"""
JOBS = """
[jobs]
smoke = { about = "", tests = ["tests/servers", "tests/processes/test_it.py::test_of_smoke"] }
area = { about = "", tests = ["tests/processes/test_it.py"] }
[sources]
"""
PROPERTY = """
import pytest

def test_of_unit(): pass

@pytest.mark.hypothesis
def test_of_property(): pass
"""
STARTING = """
import asyncio, os, subprocess
from tests.support import loops

async def spawn():
    await (await asyncio.create_subprocess_exec('true')).wait()
"""
BUSY_DAEMON = """
import subprocess, sys

def test_it():
    program = 'import os, time\\nif not os.fork():\\n    while time.process_time() < 1: pass'
    subprocess.run([sys.executable, '-c', program], stdout=subprocess.PIPE)  # the pipe closes when the orphan ends
"""


@pytest.fixture
def run(tmp_path):
    """Runs pytest with one test in each folder, and returns its output. Each file says when it is imported."""
    (tmp_path / 'pytest.ini').write_text('[pytest]\ntestpaths = tests\naddopts = --import-mode=importlib')
    for folder in (tmp_path / 'tests' / name for name in FOLDERS):
        folder.mkdir(parents=True)
        (folder / 'test_it.py').write_text(f'print("imported {folder.name}")\ndef test_of_{folder.name}(): pass')
    (tmp_path / jobs.FILE).write_text(JOBS)

    def output(*words):
        env = {'PATH': os.defpath, 'HOME': str(tmp_path), 'PYTHONPATH': str(ROOT)}
        argv = [sys.executable, '-m', 'pytest', '--disable-plugin-autoload', '-p', 'tests.support.tiers', '-vs', *words]
        done = subprocess.run(argv, cwd=tmp_path, env=env, capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    return output


@pytest.mark.parametrize(
    ('words', 'expected'),
    [
        ([], ['mission', 'unit']),
        (['--full'], ['mission', 'processes', 'servers', 'unit']),
        (['--rest', '--ignore=tests/unit'], ['processes', 'servers']),
        (['--job=area'], ['processes']),
        (['--rest', '--ignore', 'tests/servers', '--ignore', 'tests/unit'], ['processes']),
        (['--full', '--ignore=tests/processes', '--ignore-glob=*/unit'], ['servers']),
        (['--job=smoke', '--ignore=tests/processes/test_it.py'], ['servers']),
        (['tests/servers'], ['servers']),
        (['tests/processes/test_it.py::test_of_processes'], ['processes']),
    ],
)
def test_a_run_collects_only_its_own_tests(run, words, expected):
    text = run(*words)
    assert sorted(re.findall(r'imported (\w+)', text)) == expected, text
    assert sorted(re.findall(r'test_of_(\w+) PASSED', text)) == expected, text
    assert ('Left for ./scripts/test --full' in text) == (not words), text


def test_each_test_of_a_file_runs_in_one_job(run, tmp_path):
    (tmp_path / 'tests/processes/test_it.py').write_text('def test_of_smoke(): pass\ndef test_of_smoke_too(): pass')
    assert re.findall(r'test_of_(\w+) PASSED', run('--job=smoke')) == ['smoke', 'servers']
    assert re.findall(r'test_of_(\w+) PASSED', run('--job=area')) == ['smoke_too']
    assert "there is no job 'other'; choose from smoke, area" in run('--job=other')


def test_a_property_test_of_the_first_tier_runs_with_its_job_and_not_with_the_quick_tests(run, tmp_path):
    def passed(*words):
        return re.findall(r'tests/unit/\S+::test_of_(\w+) PASSED', run(*words))

    (tmp_path / 'tests/unit/test_it.py').write_text(PROPERTY)
    (tmp_path / jobs.FILE).write_text(JOBS.replace('"tests/servers"', '"tests/unit"'))
    assert passed() == ['unit']
    assert passed('--job=smoke') == passed('--job=smoke', '--full') == passed('--rest') == ['property']
    assert passed('--full') == passed('tests/unit') == ['unit', 'property']


def test_the_file_with_the_longest_recorded_time_begins_first(run, tmp_path):
    (tmp_path / 'tests/servers/test_new.py').write_text('def test_of_new(): pass')
    (tmp_path / 'tests/processes/test_it.py').write_text('def test_of_smoke(): pass')
    costs = {
        ('smoke', 'tests/processes/test_it.py'): Cost(1, 9, 2),
        ('smoke', 'tests/servers/test_it.py'): Cost(1, 1, 3),
    }
    cpu_times.write(tmp_path, costs)
    text = run('-p', 'xdist', '-p', 'tests.support.scheduling', '-n1', '--job=smoke')
    assert re.findall(r'PASSED \S+::test_of_(\w+)', text) == ['servers', 'smoke', 'new'], text


@pytest.mark.needs('root', 'cgroups-v2')
def test_the_recorded_cpu_time_of_a_file_includes_its_daemons_and_replaces_the_rows_of_its_job(run, tmp_path):
    (tmp_path / 'tests/processes/test_it.py').write_text(BUSY_DAEMON)
    cpu_times.write(tmp_path, {('area', 'deleted.py'): Cost(1, 1, 1), ('smoke', 'other.py'): Cost(2, 3, 4)})
    text = run('-p', 'xdist', '-p', 'tests.support.record_cpu', '-n1', '--job=area')
    costs = cpu_times.read(tmp_path)
    assert list(costs) == [('area', 'tests/processes/test_it.py'), ('smoke', 'other.py')], text
    assert costs['area', 'tests/processes/test_it.py'].cpu_s >= 1
    assert costs['smoke', 'other.py'] == Cost(2, 3, 4)
    assert 'for one whole job' in run('-p', 'xdist', '-p', 'tests.support.record_cpu', '-n1', '--job=area', '-k', 'it')


def test_a_keyword_finds_a_test_in_any_tier(run):
    assert 'test_of_servers PASSED' in run('-k', 'of_servers')


@pytest.mark.parametrize('start', ["subprocess.run('true')", 'os.fork() or os._exit(0)', 'loops.run(spawn())'])
def test_only_the_last_tier_may_start_a_process(run, tmp_path, start):
    for folder in FOLDERS:
        (tmp_path / 'tests' / folder / 'test_it.py').write_text(f'{STARTING}def test_it(): {start}')
    text = run('--full')
    assert re.findall(r'(?m)^ERROR tests/(\w+)', text) == ['servers', 'unit'], text
    assert 'This test starts a process, so it belongs in tests/processes/' in text


def test_the_summary_names_a_test_that_exceeds_its_budget(run, tmp_path):
    (tmp_path / 'conftest.py').write_text('from tests.support import tiers\ntiers.BUDGETS_S[tiers.UNIT] = 0')
    text = run()
    assert re.findall(r'\d s  (\S+)', text) == ['tests/unit/test_it.py::test_of_unit'], text


@pytest.mark.needs('root', 'lab')
def test_two_workers_use_the_same_port_and_the_same_file_of_their_home_and_of_their_directory(run, tmp_path):
    (tmp_path / 'tests/unit/test_it.py').write_text(SAME_PORT)
    assert ' 2 passed in' in run('-p', 'xdist', '-p', 'tests.support.isolation', '-n2', '--dist=each', 'tests/unit')


def test_only_the_run_of_ci_leaves_out_repetitions_and_it_keeps_each_case_in_one_setup(run, tmp_path):
    def passed(*scope):
        return re.findall(r'test_repeated\[(.*)\] PASSED', run('-p', 'tests.support.repetitions', *scope))

    (tmp_path / 'tests/servers/test_it.py').write_text(REPEATED)
    assert len(passed('--full')) == len(passed('tests/servers')) == 6
    assert sorted(passed('--rest')) in (['a-ann', 'b-bob'], ['a-bob', 'b-ann'])
    assert passed('--job=smoke') == passed('--rest')
    assert passed('--job=smoke', '--full') == passed('--full')
