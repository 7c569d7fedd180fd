"""How long a silent process is waited for, by what the kernel says that it does."""

import asyncio
import itertools
import os
import signal
import socket
import time
from types import SimpleNamespace
from unittest.mock import Mock

import psutil
import pytest

from kcore import hangs

STEP_S = 2**-10
STEPS = 4


@pytest.fixture(autouse=True)
def _short_steps(monkeypatch):
    monkeypatch.setattr(hangs, 'STEP_S', STEP_S)
    monkeypatch.setattr(hangs, 'PING_S', 0)
    monkeypatch.setattr(hangs, 'SLOW_FACTOR', 8)


def doing(status, used_s=0.0):
    """A process that is in this state at each step, and has used so much processor time since the last."""
    times = (SimpleNamespace(user=100 + n * used_s, system=0) for n in itertools.count())
    return Mock(status=lambda: status, cpu_times=lambda: next(times))


async def steps_until_timeout(find: Mock) -> int:
    with pytest.raises(TimeoutError):
        async with hangs.Patience(STEPS * STEP_S, find):
            await asyncio.Event().wait()
    return find.call_count


@pytest.mark.parametrize(
    ('process', 'steps'),
    {
        'stopped': (doing(psutil.STATUS_STOPPED), STEPS),
        'deadlocked': (doing(psutil.STATUS_SLEEPING), STEPS),
        'in an endless loop': (doing(psutil.STATUS_RUNNING, 2 * STEP_S), STEPS + 1),
        'waiting for a processor': (doing(psutil.STATUS_RUNNING), 8 * STEPS),
        'waiting for a disk': (doing(psutil.STATUS_DISK_SLEEP), 8 * STEPS),
        'ended': (Mock(cpu_times=Mock(side_effect=psutil.NoSuchProcess(1))), STEPS),
        'not to be inspected': (Mock(cpu_times=Mock(side_effect=OSError('no descriptors'))), 8 * STEPS),
        'unknown': (None, STEPS),
    }.values(),
)
async def test_a_slow_process_gets_more_time_than_one_that_hangs(process, steps):
    assert await steps_until_timeout(Mock(return_value=process)) == steps


async def test_a_stall_of_the_waiting_process_does_not_count():
    asyncio.get_running_loop().call_soon(time.sleep, 10 * STEPS * STEP_S)
    assert await steps_until_timeout(Mock(return_value=None)) == STEPS


async def test_an_answer_ends_the_watch():
    answered = Mock(return_value=None)
    async with hangs.Patience(STEP_S, answered):
        pass
    await steps_until_timeout(Mock(return_value=None))
    answered.assert_not_called()


def test_a_later_process_with_the_same_pid_gets_no_signal(monkeypatch):
    earlier = hangs.process_of(os.getpid())
    monkeypatch.setattr(os, 'kill', kill := Mock())
    assert hangs.send(earlier, signal.SIGCONT)
    earlier._ident = (earlier.pid, earlier._ident[1] - 1)  # as if it had started a second before this one
    assert not hangs.send(earlier, signal.SIGKILL)
    kill.assert_called_once_with(os.getpid(), signal.SIGCONT)


def test_only_a_stopped_process_is_resumed():
    assert not hangs.resume(hangs.process_of(os.getpid()))
    assert not hangs.resume(hangs.process_of(2**31 - 1))


def test_a_process_that_has_ended_is_neither_stopped_nor_busy():
    ended = Mock(status=Mock(side_effect=psutil.NoSuchProcess(1)))
    assert not hangs.is_stopped(ended)
    assert not hangs.is_busy(ended)


async def test_a_child_that_has_closed_its_line_is_not_killed():
    ours, theirs = socket.socketpair()
    theirs.close()
    child = Mock(pid=0)
    with ours:
        assert not await hangs.kill_when_silent(child, ours, 60)
    child.signal.assert_not_called()
