"""Measures how long callbacks wait for the event loop, and logs what has held it.

The kernel sends SIGVTALRM each time the process has used PERIOD_S of CPU. The handler queues a callback, the probe, and
notes what is running. So an idle process is never woken, and no request pays for a measurement. Each probe gives two
figures:

- the delay, which is the wall time until it ran. It includes a busy machine, a blocking call and SIGSTOP.
- the hold, which is the CPU time that the loop's thread used meanwhile. Only our own code can make it long.

A hold is timed from its first signal, so it comes out up to PERIOD_S too short. The kernel counts that time by
sampling, so on a busy machine the signal can be later still.

Source: setitimer(2).
"""

import asyncio
import contextlib
import contextvars
import gc
import json
import os
import signal
import time
import traceback
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import islice
from types import CodeType, FrameType
from typing import Any

import structlog

from kcore.buckets import Buckets
from kcore.env import RealClock
from kcore.loggers import LibraryLogger

log = LibraryLogger('kcore.loop_delay')

PERIOD_S = 0.01
LONG_S = 0.25
"""A hold of this much CPU time is logged."""
QUIET_S = 30.0
"""For this long after a log line, only a hold of twice its length is logged."""
FRAMES = 8
"""How many of the innermost functions a report names."""
BOUNDS_S = (0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
FILE_VARIABLE = 'KUBELING_HOLDS_FILE'
"""It names a file to which each process appends every hold over PERIOD_S, as a line of JSON."""
_RELOAD_S = 60.0
"""The timer restarts with this when it expires. What is left of it tells the handler how late it runs."""

_DESCRIBERS: dict[CodeType, Callable[[Any], str]] = {}


def serves_requests[F: Callable[..., Any]](describe: Callable[[Any], str]) -> Callable[[F], F]:
    """Mark a function whose first argument is a request, so that a hold inside it names the request.

    The function is not wrapped. `describe` runs in a signal handler: it must not raise, nor return a secret.
    """

    def mark(function: F) -> F:
        _DESCRIBERS[function.__code__] = describe
        return function

    return mark


@dataclass
class Work:
    """One task or request that ran during a hold."""

    context: contextvars.Context
    """It has the keys that the work has bound for its log lines, such as the controller and the object."""
    cpu_s: float = 0.0
    stack: list[str] = field(default_factory=list)
    """The functions of its longest sample, innermost first."""
    sample_s: float = 0.0
    """The CPU time that this sample stands for."""


@dataclass
class Hold:
    """The time from a signal to its probe."""

    began_s: float
    began_cpu_s: float
    works: dict[tuple[str, str], Work] = field(default_factory=dict)
    """By the name of the task and the description of the request."""


class Monitor:
    """The measurements of one event loop."""

    def __init__(self, path: str | None = None) -> None:
        self.delays = Buckets(BOUNDS_S)
        self.holds = Buckets(BOUNDS_S)
        self._path = path
        self._loop = asyncio.get_running_loop()
        self._now = RealClock().monotonic
        self._hold: Hold | None = None
        self._seen_cpu_s = time.thread_time()
        """The thread's CPU time at the latest signal or probe."""
        self._collector_s = 0.0
        """CPU time of the garbage collector since the latest probe."""
        self._collection_began_s = 0.0
        self._logged_s = 0.0
        self._quiet_until = 0.0
        self._unlogged = 0

    def sample(self, frame: FrameType | None, late_s: float) -> None:
        """Note what is running, and queue a probe unless one is waiting.

        late_s: the CPU time since the signal was due. Python runs no handler during a call into C.
        """
        cpu_s = time.thread_time()
        spent_s = cpu_s - self._seen_cpu_s
        self._seen_cpu_s = cpu_s
        hold = self._hold
        if hold is None:
            spent_s = min(spent_s, late_s)  # the timer also counts other threads
            hold = self._hold = Hold(self._now() - spent_s, cpu_s - spent_s)
            self._loop.call_soon_threadsafe(self._probe)
        if cpu_s - hold.began_cpu_s >= PERIOD_S / 2:  # most holds end before, and need no cause
            task = asyncio.current_task(self._loop)
            name = (task.get_name() if task else '', _request(frame))
            work = hold.works.setdefault(name, Work(contextvars.copy_context()))
            work.cpu_s += spent_s
            if spent_s >= work.sample_s:
                work.sample_s = spent_s
                work.stack = _stack(frame)

    def time_collection(self, phase: str, _: object) -> None:
        """The garbage collector's callback."""
        if phase == 'start':
            self._collection_began_s = time.thread_time()
        else:
            self._collector_s += time.thread_time() - self._collection_began_s

    def _probe(self) -> None:
        hold = self._hold
        assert hold is not None
        self._hold = None
        self._seen_cpu_s = time.thread_time()
        cpu_s = self._seen_cpu_s - hold.began_cpu_s
        delay_s = self._now() - hold.began_s
        self.holds.add(cpu_s)
        self.delays.add(delay_s)
        if cpu_s > PERIOD_S and hold.works:
            self._report(hold, cpu_s, delay_s)
        self._collector_s = 0.0

    def _report(self, hold: Hold, cpu_s: float, delay_s: float) -> None:
        """Report a hold with the work that had the largest share of it."""
        (task, request), work = max(hold.works.items(), key=lambda item: item[1].cpu_s)
        facts = {
            'cpu_ms': round(cpu_s * 1000),
            'took_ms': round(delay_s * 1000),
            'gc_ms': round(min(self._collector_s, cpu_s) * 1000),
            'task': task,
            'request': request,
            'task_ms': round(work.cpu_s * 1000),
            'stack': work.stack,
        }
        if self._path:
            bound = work.context.run(structlog.contextvars.get_contextvars)
            _append(self._path, {'pid': os.getpid(), **bound, **facts})
        if cpu_s < LONG_S:
            return
        if self._now() < self._quiet_until and cpu_s < 2 * self._logged_s:
            self._unlogged += 1
            return
        # In the work's context, the line gets the work's keys and goes to the log of its component.
        work.context.run(log.warning, 'event loop was held', **facts, unlogged=self._unlogged)
        self._logged_s = cpu_s
        self._quiet_until = self._now() + QUIET_S
        self._unlogged = 0


def _request(frame: FrameType | None) -> str:
    """The description of the request that `frame` works for, or an empty string."""
    while frame is not None:
        describe = _DESCRIBERS.get(frame.f_code)
        if describe is not None:
            return describe(frame.f_locals[frame.f_code.co_varnames[0]])
        frame = frame.f_back
    return ''


def _stack(frame: FrameType | None) -> list[str]:
    """The innermost functions with their lines. It has no values, which could be secret."""
    frames = islice(traceback.walk_stack(frame), FRAMES) if frame else ()
    return [f'{f.f_globals.get("__name__")}.{f.f_code.co_qualname}:{line}' for f, line in frames]


def _append(path: str, record: dict[str, Any]) -> None:
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
        try:
            os.write(descriptor, json.dumps(record, default=str).encode() + b'\n')
        finally:
            os.close(descriptor)
    except OSError as e:
        log.debug('hold was not recorded', err=str(e))


RUNNING: list[Monitor] = []
"""The monitor of this process, while there is one. A cluster in virtual time has none."""


def _on_signal(_: int, frame: FrameType | None) -> None:
    for monitor in RUNNING:
        left_s, _interval_s = signal.setitimer(signal.ITIMER_VIRTUAL, PERIOD_S, _RELOAD_S)
        monitor.sample(frame, max(_RELOAD_S - left_s, 0.0))


@contextlib.contextmanager
def monitored() -> Iterator[None]:
    """Measure the running event loop within the block. The loop must be that of the main thread."""
    if not hasattr(signal, 'setitimer'):  # Windows
        yield
        return
    monitor = Monitor(os.environ.get(FILE_VARIABLE))
    # The handler stays afterwards, because a signal may still be pending, and its default action ends the process.
    signal.signal(signal.SIGVTALRM, _on_signal)
    signal.siginterrupt(signal.SIGVTALRM, False)
    RUNNING.append(monitor)
    gc.callbacks.append(monitor.time_collection)
    signal.setitimer(signal.ITIMER_VIRTUAL, PERIOD_S, _RELOAD_S)
    try:
        yield
    finally:
        RUNNING.remove(monitor)
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        gc.callbacks.remove(monitor.time_collection)
