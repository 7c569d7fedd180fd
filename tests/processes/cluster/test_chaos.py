"""`kctl chaos` and the faults of `local_cluster`, on real processes."""

import re
import signal
import sys

import pytest

from kclient.api import Client
from kclient.errors import ApiError
from kclient.kubeconfig import load
from kcore.env import Env
from kcore.meta.gvk import NAMESPACES
from kubeling.chaos.injector import FaultInjector
from kubeling.cluster.settings.layout import Layout
from kubeling.testing import CommandFailed, local_cluster
from tests.lab.localcluster import OFFLINE
from tests.lab.waiting import until, until_sync
from tests.support.commands import started
from tests.support.paths import ROOT


@pytest.fixture(scope='module')
def shared():
    with local_cluster(stores=3, flags=['--image-sources=catalogue', '--stand-in-files=machine']) as made:
        yield made


@pytest.fixture
def broken(shared):
    yield shared
    shared.heal()


@pytest.fixture
def injector(shared):
    return FaultInjector(Layout.load(shared.data, Env.real()), Env.real())


def chaos_run(cluster, folder, *words):
    arguments = ['-m', 'kctl', 'chaos', 'run', f'--data-dir={cluster.data}', '--seed=1', *words]
    return started(arguments, folder, env=OFFLINE)


async def can_write(cluster, deadline_s=30):
    env = Env.real()
    async with Client(load(cluster.kubeconfig, env), env, user_agent='test') as client:
        try:
            await client.within(deadline_s).create(NAMESPACES, {'metadata': {'generateName': 'written-'}})
        except ApiError:
            return False
    return True


async def test_a_cut_of_two_members_stops_the_writes_until_it_is_healed(broken):
    broken.cut('store-1')
    await until(lambda: can_write(broken))
    broken.cut('store-2')
    assert not await can_write(broken, 2)
    broken.heal()
    await until(lambda: can_write(broken))


def test_a_killed_leader_stays_down_while_a_fault_with_a_time_ends(broken, injector):
    leader = broken.kill('store-leader')
    broken.freeze('node-1', duration='1s')
    until_sync(lambda: injector.state_of('node-1') == 'running')
    assert injector.state_of(leader) == 'down'
    assert f'\n! fault: {leader} is killed\n' in broken.kctl('cluster', 'status', f'--data-dir={broken.data}')
    broken.heal()
    assert injector.state_of(leader) == 'running'


def test_what_cannot_have_a_fault_is_refused(broken):
    with pytest.raises(CommandFailed, match='--sync works on members of the store'):
        broken.slow('api-1', sync='1s')
    with pytest.raises(CommandFailed, match='supervisor is no component'):
        broken.freeze('supervisor')
    for who in ('server-1', '--help', ''):
        with pytest.raises(CommandFailed, match=r'is no component|it is empty'):
            broken.heal(who)


async def test_the_api_server_cannot_write_while_it_is_cut_off_from_all_members(broken):
    broken.cut('store-leader', peer='clients')
    await until(lambda: can_write(broken))
    broken.cut('store-follower', peer='clients')
    broken.cut('store-follower', peer='api-1')
    assert not await can_write(broken, 2)
    broken.heal(fault='cut')
    await until(lambda: can_write(broken))


def test_a_leading_manager_that_is_cut_off_is_replaced(broken):
    former = broken.cut('manager-leader')
    until_sync(lambda: broken.status()['roles']['manager-leader'], lambda now: now not in (former, None), every_s=2)


def test_the_rollout_of_the_example_outlives_both_leaders(broken, injector, tmp_path):
    with started([ROOT / 'examples/chaos/rollout.py', broken.data], tmp_path, env=OFFLINE) as example:
        assert example.wait() == 0, example.output()
    killed, leading = re.findall(r'(manager-\d) and (store-\d)', example.output())
    assert set(killed).isdisjoint(leading)
    assert 'pods after: new new new new' in example.output().splitlines()
    assert injector.files.in_force() == []


def test_a_killed_run_leaves_no_fault(broken, injector, tmp_path):
    with chaos_run(broken, tmp_path, '--only=freeze store') as run:
        until_sync(lambda: 'frozen' in map(injector.state_of, injector.members))
        run.signal_group(signal.SIGKILL)
        until_sync(lambda: 'frozen' not in map(injector.state_of, injector.members))


def test_a_failed_command_keeps_its_code_and_the_fault_is_named(broken, injector, tmp_path):
    with chaos_run(broken, tmp_path, '--only=slow link', '--', sys.executable, '-Sc', 'raise SystemExit(7)') as run:
        assert run.wait() == 7, run.output()
    assert re.search(r'exit code 7 (during|after) "slow link: store-', run.output())
    assert injector.files.in_force() == []
    assert 'chaos' not in broken.kctl('get', 'namespaces')


def test_a_pause_over_the_limit_fails_the_run(broken, tmp_path):
    with chaos_run(broken, tmp_path, '--only=kill store', '--for=1ms', '--max-pause=1ms') as run:
        assert run.wait() == 1, run.output()
    assert re.search(r'paused for .* during "kill store: store-', run.output())
    assert re.search(r'^longest pause [\d.]+ s during "kill store: store-', run.output(), re.MULTILINE)
    for figure in ('lost 0', 'watch missed 0', 'did not converge 0', 'long pauses 1'):
        assert figure in run.output().splitlines()


async def test_a_restart_heals_all(broken, injector):
    broken.cut('store-1')
    broken.kill('store-2')
    broken.freeze('api-1')
    broken.kctl('cluster', 'restart', '--with-parent', f'--data-dir={broken.data}')
    assert injector.files.in_force() == []
    assert await can_write(broken)
