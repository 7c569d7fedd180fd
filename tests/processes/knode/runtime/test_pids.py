"""PID namespaces of pods: which processes see each other, and what is left when one ends.

Tests that signal by name or to everybody do so after the same test has counted the processes that can be reached.
"""

import os
import signal
from dataclasses import replace

import psutil
import pytest

from knode.node.linux import host
from knode.pods.execute import capture
from knode.runtime.driver import SandboxSpec

COUNT = 'set -- /proc/[0-9]*; echo $#'
KILL_SLEEP = 'for p in /proc/[0-9]*; do if grep -qx sleep $p/comm; then kill ${p#/proc/}; fi; done'
pytestmark = pytest.mark.needs('userns')


async def ask(rig, handle, record, script):
    code, output = await capture(rig.driver, handle, record, ['sh', '-c', script])
    assert code == 0, output
    return output.split()


def name_of(process):
    try:
        return process.name()
    except psutil.NoSuchProcess:
        return ''


def below(pid):
    """The process and all its descendants, as the machine has them."""
    return [psutil.Process(pid), *psutil.Process(pid).children(recursive=True)]


@pytest.mark.parametrize(('share', 'others'), [(False, 0), (True, 2)])
async def test_a_container_sees_the_processes_of_another_only_if_it_shares_them(rig, eventually, share, others):
    handle = await rig.open()
    one = await rig.start(handle, 'sleep', '1000', name='a', share_pids=share)
    await rig.start(handle, 'sh', '-c', 'sleep 1000 & wait', name='b', share_pids=share)
    await eventually(lambda: [*map(name_of, below(handle.pid))].count('sleep') == 2)
    seen = int((await ask(rig, handle, one, COUNT))[0])
    # The first process of the namespace, the container's own, and the shell that counts.
    assert seen == 3 + others
    assert len(psutil.pids()) > seen


async def test_a_signal_by_name_reaches_the_pod_alone(rig, eventually):
    handle = await rig.open('u1')
    other = await rig.open('u2')
    here = await rig.start(handle, 'sleep', '1000', share_pids=True)
    there = await rig.start(other, 'sleep', '1000', share_pids=True)
    seen = int((await ask(rig, handle, here, COUNT))[0])
    assert seen == 3, 'what follows signals by name: only in a namespace of its own'
    await capture(rig.driver, handle, here, ['sh', '-c', KILL_SLEEP])
    await eventually(lambda: rig.record(handle, here.id).finished_ns)
    assert rig.record(handle, here.id).exit_code == 128 + signal.SIGTERM
    assert rig.record(other, there.id).running


async def test_no_container_can_kill_its_sandbox(rig):
    handle = await rig.open()
    r = await rig.start(handle, 'sleep', '1000', share_pids=True)
    assert await ask(rig, handle, r, COUNT) == ['3'], 'the first of them is the shim'
    for number in (signal.SIGTERM, signal.SIGKILL, signal.SIGINT, signal.SIGCHLD):
        await ask(rig, handle, r, f'kill -{int(number)} 1')
    assert await ask(rig, handle, r, 'echo lives') == ['lives']
    assert rig.driver.alive(handle)


@pytest.mark.parametrize('share', [False, True])
@pytest.mark.parametrize('victim', ['shim', 'container'])
async def test_a_process_that_detaches_from_its_container_ends_with_it(rig, eventually, share, victim):
    """The process has its own session, another parent, and none of the environment that identifies its container."""
    handle = await rig.open()
    r = await rig.start(handle, 'sh', '-c', '(env -i setsid sleep 1000 &); exec sleep 1001', share_pids=share)
    processes = await eventually(
        lambda: [p for p in below(handle.pid) if name_of(p) == 'sleep'][1:] and below(handle.pid)
    )
    os.kill(handle.pid if victim == 'shim' else r.pid, signal.SIGKILL)
    gone = [p for p in processes if victim == 'shim' or p.pid != handle.pid]
    await eventually(lambda: not any(host.start_ticks(p.pid) for p in gone))


async def test_a_daemon_of_an_ended_container_goes_although_another_shares_the_namespace(rig, eventually):
    handle = await rig.open()
    stays = await rig.start(handle, 'sleep', '1000', name='a', share_pids=True)
    script = '(setsid sh -c "echo $$ > daemon.pid; exec sleep 1000" &); while [ ! -s daemon.pid ]; do :; done'
    ends = await rig.start(handle, 'sh', '-c', script, name='b', share_pids=True)
    await eventually(lambda: rig.record(handle, ends.id).finished_ns)
    await eventually(lambda: len(below(handle.pid)) == 2)
    assert rig.record(handle, stays.id).running


async def test_a_pod_that_asks_for_the_machines_processes_sees_them(rig, tmp_path):
    (tmp_path / 'u1').mkdir()
    sandbox = SandboxSpec('u1', 'default', 'p', str(tmp_path / 'u1'))
    handle = await rig.driver.open(replace(sandbox, host_pids=True), rig.changed)
    r = await rig.start(handle, 'sleep', '1000')
    assert await ask(rig, handle, r, f'test -d /proc/{os.getpid()} && echo $PPID') == [str(handle.pid)]


async def test_a_container_leaves_no_zombies_and_can_be_ended_by_its_own_signal(rig, eventually):
    """The program is not written to be PID 1. It still leaves no zombies, and ends by a signal that it sends itself."""
    handle = await rig.open()
    r = await rig.start(handle, 'sh', '-c', '(sleep 0 &); (sleep 0 &); sleep 0.1; kill -TERM $$; sleep 1000')
    done = await eventually(lambda: (x := rig.record(handle, r.id)).finished_ns and x)
    assert (done.exit_code, done.signal) == (143, signal.SIGTERM)
