"""pytest in a user's directory: the tutorial, other async plugins, workers, failures and interrupts."""

import os
import re
import shlex
import subprocess
import sys

import psutil
import pytest

from tests.lab.localcluster import OFFLINE
from tests.support.kubectl import path_without_kubectl
from tests.support.paths import ROOT
from tests.support.testing.leftovers import processes_below
from tests.support.testing.own_cluster import remove_clients_keys
from tests.support.testing.snippets import write_snippets

WITH_VOLUMES = """
from tests.support.testing.claims import check_claims_and_load_balancers as test_claims_and_load_balancers

async def test_follow_and_top(cluster):
    cluster.image('a', logs='hi', run_for=0.2)
    await cluster.kubectl('run', 'a', '--image=a', '--restart=Never')
    assert await cluster.kubectl('logs', '-f', 'a') == 'hi\\n'
    await cluster.clock.advance('30s')
    assert await cluster.list('nodes.metrics.k8s.io')
"""
MIXED = """
import asyncio, pytest, pytest_asyncio

@pytest.fixture
def anyio_backend():
    return 'asyncio'

@pytest_asyncio.fixture
async def theirs():
    return asyncio.get_running_loop()

@pytest.fixture
async def plain(cluster):
    yield asyncio.get_running_loop()
    assert await cluster.list('nodes')

@pytest.mark.parametrize('_', [0, pytest.param(1, marks=pytest.mark.asyncio)])
async def test_one_loop(theirs, plain, _):
    assert theirs is plain is asyncio.get_running_loop()

@pytest.mark.anyio
async def test_anyio(plain):
    await asyncio.sleep(3600)

@pytest.mark.asyncio
async def test_other_tests_are_left_alone(theirs):
    assert type(theirs).__module__.startswith('asyncio')

@pytest.fixture
def broken(cluster):
    [made] = cluster.apply({'apiVersion': 'v1', 'kind': 'Secret', 'metadata': {'generateName': 'drawn-'}})
    raise ValueError(made['metadata']['name'])

async def test_broken(broken):
    pass

@pytest.mark.timeout(0.3, func_only=True)
async def test_for_ever(cluster):
    while True:
        await cluster.clock.advance('1h')
"""
HASTY = """
async def test_hasty(cluster):
    await cluster.kubectl('run', 'web', '--image=web')
    await cluster.eventually('pod/web', 'Ready', within=0.3)
"""
SHARED = """
import pytest

@pytest.fixture(scope='session')
async def installed(shared_cluster):
    return await shared_cluster.apply({'apiVersion': 'v1', 'kind': 'Secret', 'metadata': {'name': 'once'}})

@pytest.mark.parametrize('n', range(8))
async def test_it(installed, shared_cluster, n):
    assert not await shared_cluster.list('secrets')
    assert await shared_cluster.list('secrets', namespace='default') == installed
    print('at', shared_cluster.url, shared_cluster.namespace)
"""
MISTAKES = """
import time, pytest, pytest_asyncio
from kubeling import testing

def wrapper(**options):
    return testing.Cluster(**options)

async def test_forgotten(cluster):
    cluster.eventually('deployment/nope', 'Available')

def test_budget(cluster):
    with cluster.budget(0, resource='podz'):
        pass

async def test_usage(cluster):
    await cluster.apply('missing/')

def test_timeout(cluster):
    cluster.eventually('pod/p', within=1)

@pytest.mark.asyncio
async def test_through_the_module():
    async with testing.Cluster() as cluster:
        assert cluster.clock.virtual

@pytest.mark.asyncio
async def test_wrapper():
    async with wrapper():
        pass

@pytest.mark.asyncio
async def test_real_on_purpose():
    async with wrapper(time='real', nodes=0, controllers=[]):
        pass

@pytest_asyncio.fixture
async def own():
    async with wrapper():
        yield

def test_own_fixture(own):
    pass

@pytest.mark.kubeling(patch_time=True)
async def test_now(cluster):
    assert time.time() < 0
"""
RELEASES = """
import pytest

@pytest.fixture(scope='session')
def cluster_options():
    return {'nodes': 0, 'controllers': []}

def test_each(cluster, kubeling_kubernetes):
    assert f'Server Version: v{kubeling_kubernetes}.' in cluster.kubectl('version')

@pytest.mark.kubeling(kubernetes='1.33')
def test_pinned(cluster):
    assert 'Server Version: v1.33.' in cluster.kubectl('version')

def test_plain():
    pass
"""
INTERRUPTED = """
import asyncio, os, signal
from tests.support.testing.objects import pod, pod_spec

signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's background jobs ignore it

async def test_it(cluster):
    await cluster.apply(pod('p', pod_spec('busybox', {{'command': ['sleep', '999']}})))
    await cluster.eventually('pod/p', 'Ready')
    os.kill(os.getpid(), signal.{})
    await asyncio.Event().wait()
"""


@pytest.fixture
def run_pytest(tmp_path):
    """Run pytest on a test file, with no other plugins than the named ones."""
    (tmp_path / 'tmp').mkdir()
    env = {k: v for k, v in os.environ.items() if not k.startswith('PYTEST_')} | OFFLINE
    env |= {'PYTEST_DISABLE_PLUGIN_AUTOLOAD': '1', 'PYTHONPATH': str(ROOT), 'TMPDIR': str(tmp_path / 'tmp')}

    def run(text: str, words: str, code: int = 0, **variables: str) -> str:
        (tmp_path / 'test_it.py').write_text(text)
        argv = [
            sys.executable,
            *('-m', 'pytest'),
            *shlex.split(words),
            *('-p', 'kubeling.pytest_plugin'),
            *('-p', 'tests.support.testing.thread_switches'),
        ]
        done = subprocess.run(argv, cwd=tmp_path, env=env | variables, capture_output=True, text=True, check=False)
        remove_clients_keys(tmp_path / 'tmp')
        assert done.returncode == code, done.stdout + done.stderr
        assert [left.info['cmdline'] for left in psutil.wait_procs(processes_below(tmp_path), timeout=30)[1]] == []
        assert code < 0 or not list(tmp_path.glob('tmp/kubeling-*'))
        return done.stdout

    return run


def test_every_snippet_of_the_tutorial_runs_and_simulated_pods_need_no_linux(run_pytest, tmp_path):
    write_snippets((ROOT / 'docs/test/testing-your-operator.md').read_text(), tmp_path)
    path = path_without_kubectl(tmp_path / 'programs')  # a new user has only kctl
    simulated = run_pytest(WITH_VOLUMES, '-p tests.support.testing.like_macos -k "not process" -rP -W error', PATH=path)
    assert 'kind: ClusterRole' in simulated
    assert 'ERROR    kubeling' not in simulated
    assert ' 2 passed' in run_pytest('', '-k process', PATH=path)


def test_beside_other_async_plugins_a_failure_prints_the_command_that_replays_it(run_pytest):
    first = run_pytest(MIXED, '-p pytest_asyncio.plugin -p anyio.pytest_plugin -p pytest_timeout', 1)
    assert re.search('(?s)Failed: Timeout.*= 1 failed, 4 passed, .*1 error', first)
    again = run_pytest(MIXED, re.search('replay: pytest (.*)', first)[1], 1, KUBELING_PUBLIC_AIOHTTP='1')
    assert re.search(r'ValueError: drawn-\w+', first)[0] in again
    assert 'uses only the public API of aiohttp' in again


def test_the_option_for_programs_of_the_machine_reaches_every_cluster_by_its_variable(run_pytest):
    test = "import os\ndef test_it():\n    assert os.environ['KUBELING_MACHINE_PROGRAMS'] == 'allow'\n"
    assert '1 passed' in run_pytest(test, '--kubeling-machine-programs=allow', 0)


def test_the_option_of_the_pace_fails_a_hasty_test_and_is_part_of_its_replay(run_pytest):
    said = run_pytest(HASTY, '--kubeling-pace=kubernetes', 1)
    assert 'was not met within' in said
    assert re.search('replay: .* --kubeling-pace=kubernetes', said)


def test_a_mistake_fails_its_test_and_shows_only_the_users_lines(run_pytest):
    said = run_pytest(MISTAKES, '-p pytest_asyncio.plugin --tb=short --kubeling-start=2033-05-18T03:33:20Z', 1)
    assert re.search('= 6 failed, 2 passed, .*1 error in', said)
    assert 'RuntimeWarning' not in said
    reports = dict(re.findall(r'(?s)\n_+ (?:ERROR at setup of )?test_(\w+) _+\n(.*?)(?=\n_{3}|\n={3})', said))
    for name, text in {
        'forgotten': "cluster.eventually('deployment/nope', 'Available')\n"
        'E   kubeling.testing.errors.UsageError: event',
        'budget': "resource='podz' matched nothing",
        'usage': 'does not exist',
        'timeout': 'was not met within 1s',
        'wrapper': 'would run in real time',
        'now': 'assert 2000000000.0 < 0',
    }.items():
        assert text in reports[name]
        assert set(re.findall(r'(?m)^(\S+):\d+: in ', reports[name])) == {'test_it.py'}
    assert 'would run in real time' in reports['own_fixture']
    assert re.search(
        r'seed \d+, start 2033-05-18T03:33:20Z.*\n.* --kubeling-start=2033-05-18T03:33:20Z', reports['now']
    )


def test_four_workers_have_four_clusters_and_each_test_a_namespace(run_pytest):
    places = set(re.findall(r'at (https\S+) (\S+)', run_pytest(SHARED, '-p xdist.plugin -n 4 -rP')))
    assert (len(places), len({url for url, _ in places})) == (8, 4)


@pytest.mark.parametrize(('name', 'code'), [('SIGINT', 2), ('SIGKILL', -9)])
def test_an_interrupted_run_leaves_no_process(run_pytest, name, code):
    run_pytest(INTERRUPTED.format(name), '--kubeling-pods=process', code)


def test_an_unused_plugin_imports_no_cluster(run_pytest):
    run_pytest('import sys\ndef test_it(): assert not {"kcore", "aiohttp", "kubeling.testing"} & {*sys.modules}', '')


def test_an_option_runs_the_tests_of_clusters_on_several_releases(run_pytest):
    passed = re.findall(r'::(\S+) PASSED', run_pytest(RELEASES, '-v --kubeling-kubernetes=1.34,v1.36.0'))
    assert sorted(passed) == ['test_each[1.34]', 'test_each[1.36]', 'test_pinned', 'test_plain']
