"""A command that runs as a pod follows that pod's restart policy. The command is scripted, and no process starts."""

import asyncio
import signal

import pytest

from kubeling.testing import CommandFailed
from kubeling.testing.processes import execution
from kubeling.testing.processes.process import RESTART

pytestmark = pytest.mark.needs('linux')

SPEC = {'containers': [{'name': 'main', 'image': 'manager'}], 'terminationGracePeriodSeconds': 0}
POD = {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': 'p'}, 'spec': SPEC}
AS_POD = {'as_pod': 'pod/p', 'echo': False}
AS_REPLICA = {'as_pod': 'replicaset/r', 'restart': True}


def replica_set(replicas):
    template = {'metadata': {'labels': {'app': 'r'}}, 'spec': SPEC}
    spec = {'replicas': replicas, 'selector': {'matchLabels': {'app': 'r'}}, 'template': template}
    return {'apiVersion': 'apps/v1', 'kind': 'ReplicaSet', 'metadata': {'name': 'r'}, 'spec': spec}


@pytest.fixture
def starts(monkeypatch):
    """Each start of the command. It runs until `exit` or a signal."""
    starts = []

    class Scripted:
        traced = True
        lost_monitor = False
        returncode = error = None

        def __init__(self, _plan, _cwd, _clock, _slack_s, listeners):
            self.started = asyncio.Event()
            self.started.set()
            self.ended = asyncio.Event()
            self.print = listeners.line
            self.report = listeners.ended
            starts.append(self)

        def exit(self, code):
            self.returncode = code
            self.ended.set()
            self.report(code)

        def send(self, number):
            self.exit(-number)

        def kill(self):
            self.send(signal.SIGKILL)

    monkeypatch.setattr(execution, 'Execution', Scripted)
    return starts


async def container_of(cluster, name='p'):
    [status] = (await cluster.get(f'pod/{name}'))['status']['containerStatuses']
    return status


def pod_of(process):
    return process.pod['metadata']['name']


async def test_with_restart_a_kill_is_a_crash_but_a_stop_lasts(cluster, starts):
    await cluster.apply(POD)
    async with cluster.run(['manager'], restart=True, **AS_POD) as process:
        process.kill()
        await cluster.clock.advance('20s')
        assert [start.returncode for start in starts] == [-signal.SIGKILL, None]
        assert (await container_of(cluster))['lastState']['terminated']['exitCode'] == 137
        process.kill()
        await process.stop()
        await cluster.clock.advance('1m')
        process.kill()
        await cluster.clock.advance('1m')
        assert (process.starts, (await container_of(cluster))['restartCount']) == (2, 2)


@pytest.mark.parametrize(('options', 'advice'), [(AS_POD, [RESTART]), ({'time': 'virtual', 'echo': False}, [])])
async def test_without_restart_a_crash_fails_the_test_with_the_last_output(cluster, starts, options, advice):
    await cluster.apply(POD)
    async with cluster.run(['manager', '-v'], **options):
        starts[0].print(b'panic')
        starts[0].exit(3)
        with pytest.raises(CommandFailed) as raised:
            await cluster.clock.advance('1s')
    assert str(raised.value).splitlines() == ['manager -v exited with code 3', '  panic', *advice]


@pytest.mark.parametrize(('code', 'check'), [(0, True), (3, False)])
async def test_without_restart_an_accepted_exit_leaves_the_pod_alone(cluster, starts, code, check):
    await cluster.apply(POD)
    async with cluster.run(['manager'], check=check, **AS_POD) as process:
        starts[0].exit(code)
        await cluster.clock.advance('20s')
        assert (process.starts, await process.wait()) == (1, code)
        assert (await container_of(cluster))['restartCount'] == 0


@pytest.mark.parametrize(('restart', 'counted'), [(True, 'was started 2 times, and '), (False, '')])
async def test_a_failed_wait_shows_the_last_output_and_counts_the_starts_of_a_crash_loop(
    cluster, starts, restart, counted
):
    async def report():
        with pytest.raises(AssertionError) as raised:
            await cluster.clock.run_until(lambda: False, within='1s')
        return str(raised.value)

    await cluster.apply(POD)
    async with cluster.run(['manager'], restart=restart, **AS_POD) as process:
        assert 'printed last' not in await report()
        starts[0].print(b'waiting')
        assert (await report()).endswith('\nmanager printed last:\n  waiting')
        await process.restart()
        assert (await report()).endswith(f'\nmanager {counted}printed last:\n  waiting')


async def test_the_command_takes_the_newest_replica_and_stays_with_it_through_a_crash_loop(cluster, starts):
    await cluster.apply(replica_set(1))
    await cluster.clock.advance('10s')
    names = [pod['metadata']['name'] for pod in await cluster.list('pods')]
    async with cluster.run(['manager'], **AS_REPLICA) as process:
        await cluster.apply(replica_set(2))
        await cluster.clock.advance('10s')
        for _ in range(2):
            starts[-1].exit(1)
            await cluster.clock.run_until(lambda: process.running, within='1m')
            assert [pod_of(process)] == names
    async with cluster.run(['manager'], **AS_REPLICA) as process:
        assert pod_of(process) not in names


@pytest.mark.parametrize('end', ['deleted', 'failed'])
async def test_the_command_moves_on_when_its_pod_has_ended(cluster, starts, end):
    await cluster.apply(replica_set(1))
    async with cluster.run(['manager'], **AS_REPLICA) as process:
        first = pod_of(process)
        if end == 'deleted':
            await cluster.patch(f'pod/{first}', {'metadata': {'finalizers': ['example.com/hold']}})
            await cluster.delete(f'pod/{first}', grace_period=600)
        else:
            await cluster.patch(f'pod/{first}', {'spec': {'activeDeadlineSeconds': 1}})
            await cluster.clock.advance('30s')
        starts[0].exit(1)
        await cluster.clock.run_until(lambda: process.running, within='1m')
        assert pod_of(process) != first
