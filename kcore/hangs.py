"""Tells a helper process that hangs from one that is slow, for all who wait for the answer of one.

Invariant: a process counts as hung only for time in which it could have answered. While it waits for a processor or a
disk, its limit passes `SLOW_FACTOR` times more slowly. A stall of the waiting process itself does not count at all.
"""

import asyncio
import contextlib
import signal
import socket
from collections.abc import Callable
from types import TracebackType

import psutil

from kcore.env import Process

PING_S = 5.0
"""The interval of pings to a helper."""
PING = b'?'
STEP_S = 1.0
"""The interval at which the kernel is asked what a silent process does."""
SLOW_FACTOR = 10

type Finder = Callable[[], psutil.Process | None]


def process_of(pid: int) -> psutil.Process | None:
    """The process that has this pid now. A signal through it never reaches a later one with the same pid."""
    with contextlib.suppress(psutil.NoSuchProcess):
        return psutil.Process(pid) if pid else None
    return None


def is_stopped(process: psutil.Process) -> bool:
    """Whether a signal such as SIGSTOP has stopped a process. One that a debugger holds does not count."""
    with contextlib.suppress(psutil.Error):
        return process.status() == psutil.STATUS_STOPPED
    return False


def is_busy(process: psutil.Process) -> bool:
    """Whether a process runs, or waits for a processor or a disk."""
    with contextlib.suppress(psutil.Error):
        return process.status() in (psutil.STATUS_RUNNING, psutil.STATUS_DISK_SLEEP)
    return False


def send(process: psutil.Process, number: signal.Signals) -> bool:
    """Send a signal. False if the process has ended, or belongs to another user."""
    with contextlib.suppress(psutil.Error):
        process.send_signal(number)
        return True
    return False


def resume(process: psutil.Process | None) -> bool:
    """Let a process go on if it is stopped. Returns whether it was."""
    return process is not None and is_stopped(process) and send(process, signal.SIGCONT)


class Patience:
    """Like `asyncio.timeout`, for a block that waits for another process. A prompt answer costs only a timer."""

    def __init__(self, limit_s: float, find: Finder) -> None:
        """find: returns the awaited process at each step. If there is none, all time counts."""
        self._left_s = limit_s
        self._step_s = min(STEP_S, limit_s)
        self._find = find
        self._timeout = asyncio.timeout(None)
        self._used_s: dict[psutil.Process, float] = {}

    async def __aenter__(self) -> None:
        await self._timeout.__aenter__()
        self._timer = asyncio.get_running_loop().call_later(self._step_s, self._step)

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._timer.cancel()
        await self._timeout.__aexit__(kind, error, trace)

    def _step(self) -> None:
        loop = asyncio.get_running_loop()
        try:
            self._left_s -= self._silence_s()
        except OSError:  # out of descriptors, so nothing is known
            self._left_s -= self._step_s / SLOW_FACTOR
        if self._left_s > 0:
            self._timer = loop.call_later(self._step_s, self._step)
        else:
            self._timeout.reschedule(loop.time())

    def _silence_s(self) -> float:
        """How much of the last step counts. A busy process is charged its processor time, so an endless loop hangs."""
        process = self._find()
        with contextlib.suppress(psutil.Error):
            if process is not None:
                times = process.cpu_times()
                now_s = times.user + times.system
                used_s = now_s - self._used_s.get(process, now_s)
                self._used_s[process] = now_s
                if is_busy(process):
                    return min(self._step_s, max(used_s, self._step_s / SLOW_FACTOR))
        return self._step_s


async def kill_when_silent(
    child: Process, line: socket.socket, limit_s: float, answered: Callable[[float], None] = lambda _: None
) -> bool:
    """Ping a child that echoes `PING`, until it hangs or has closed the line. Returns whether it was killed.

    answered: gets the seconds that each answer took.
    """
    loop = asyncio.get_running_loop()
    line.setblocking(False)
    try:
        while True:
            await asyncio.sleep(PING_S)
            began = loop.time()
            async with Patience(limit_s, lambda: process_of(child.pid)):
                await loop.sock_sendall(line, PING)
                await loop.sock_recv(line, len(PING))
            answered(loop.time() - began)
    except ConnectionError:
        return False
    except TimeoutError:
        child.signal(signal.SIGKILL)
        return True
