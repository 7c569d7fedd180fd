"""The calls that read the clock or wait with a timeout.

A wait runs in the kernel without its timeout. When the cluster's clock reaches the deadline, the monitor interrupts
the call and gives it the result of a timeout. Source: the manual pages of the calls; signal(7) for interruptions.
"""

import ctypes
import errno
import struct
from typing import NamedTuple

from kcore.tracing import seccomp
from kcore.tracing.answers import ERESTARTNOHAND, PROCEED, RESTART_CODES, Answer, InjectedCall, Steps
from kcore.tracing.seccomp import ALLOW, TRACE
from kcore.tracing.syscalls import SYSCALL_NUMBERS
from kubeling.lockstep.contract import (
    DEADLINE_SLOT,
    LAST_READING_SLOT,
    NEVER,
    NOW_SLOT,
    NS_PER_SECOND,
    READING_NS,
    WALL_OFFSET_SLOT,
    Report,
    SharedMemory,
)
from kubeling.lockstep.threads import CommandThread, Handler, Interrupted

_CLOCK_REALTIME = 0
_CLOCK_MONOTONIC = 1
_CLOCK_MONOTONIC_RAW = 4
_CLOCK_REALTIME_COARSE = 5
_CLOCK_MONOTONIC_COARSE = 6
_CLOCK_BOOTTIME = 7
_CLOCK_REALTIME_ALARM = 8
_CLOCK_BOOTTIME_ALARM = 9
_CLOCK_TAI = 11
WALL_CLOCKS = (_CLOCK_REALTIME, _CLOCK_REALTIME_COARSE, _CLOCK_REALTIME_ALARM, _CLOCK_TAI)
CLOCKS = (
    *WALL_CLOCKS,
    _CLOCK_MONOTONIC,
    _CLOCK_MONOTONIC_RAW,
    _CLOCK_MONOTONIC_COARSE,
    _CLOCK_BOOTTIME,
    _CLOCK_BOOTTIME_ALARM,
)
"""The ids of all clocks that do not count CPU time."""
YIELD_NS = 10_000
"""A sleep of at most this length only yields the processor, as in Go's scheduler. It takes no time of the cluster."""
_MS = 1_000_000
_US = 1_000
_PAIR = struct.Struct('qq')
_FUTEX_WAIT = 0
_FUTEX_WAIT_BITSET = 9
_FUTEX_PRIVATE_FLAG = 128
_FUTEX_CLOCK_REALTIME = 256
_FUTEX_WAITS = [
    operation | scope
    for operation in (_FUTEX_WAIT, _FUTEX_WAIT_BITSET, _FUTEX_WAIT_BITSET | _FUTEX_CLOCK_REALTIME)
    for scope in (0, _FUTEX_PRIVATE_FLAG)
]
"""The operations of futex(2) that wait. The timeout of FUTEX_WAIT is relative, and that of the others absolute."""
_TIMER_ABSTIME = 1
_ENDLESS_MS = -1
_KERNEL_TIMERS = ('timerfd_settime', 'timer_settime', 'setitimer', 'alarm')


class _Wait(NamedTuple):
    """How a call takes its timeout, and how it reports it."""

    place: int
    """The argument that holds the timeout."""
    unit: int = 1
    """Nanoseconds in the timeout's smallest unit. Milliseconds are passed as a number, and the others in a struct."""
    timed_out: int = 0
    """The call's result after its timeout."""
    rest: int | None = None
    """The argument that gets the remaining time."""


_WAITS = {
    'futex': _Wait(3, timed_out=-errno.ETIMEDOUT),
    'nanosleep': _Wait(0, rest=1),
    'clock_nanosleep': _Wait(2, rest=3),
    'epoll_wait': _Wait(3, _MS),
    'epoll_pwait': _Wait(3, _MS),
    'epoll_pwait2': _Wait(3),
    'poll': _Wait(2, _MS),
    'ppoll': _Wait(2, rest=2),
    'select': _Wait(4, _US, rest=4),
    'pselect6': _Wait(4, rest=4),
    'rt_sigtimedwait': _Wait(2, timed_out=-errno.EAGAIN),
}
_SLEEPS = ('nanosleep', 'clock_nanosleep')


class Waits:
    """The deadlines of the command's threads."""

    def __init__(self, memory: SharedMemory, report: Report) -> None:
        self._memory = memory
        self._clock = memory.clock
        self._report = report
        self._deadlines: dict[CommandThread, int] = {}
        self.calls: dict[str, Handler] = {
            **dict.fromkeys(_WAITS, self._wait),
            **dict.fromkeys(_KERNEL_TIMERS, self._kernel_timer),
            'clock_gettime': self._clock_gettime,
            'gettimeofday': self._gettimeofday,
            'time': self._time,
        }

    def rules(self) -> list[bytes]:
        """Seccomp rules that decide some of the `calls` by their arguments."""
        rules = [
            seccomp.answer_if_null('futex', 3, ALLOW),
            seccomp.when('futex', {1: _FUTEX_WAITS}, TRACE, ALLOW),
            seccomp.when('clock_gettime', {0: CLOCKS}, TRACE, ALLOW),
            seccomp.when('clock_nanosleep', {0: CLOCKS}, TRACE, ALLOW),
        ]
        for call in _WAITS.keys() & SYSCALL_NUMBERS.keys():
            wait = _WAITS[call]
            if wait.unit == _MS:
                rules.append(seccomp.when(call, {wait.place: (0, _ENDLESS_MS & 0xFFFFFFFF)}, ALLOW))
            else:
                rules.append(seccomp.answer_if_given(call, wait.place, TRACE))
        return rules

    def expire(self) -> None:
        """Interrupt the waits whose deadline has come, and publish the next deadline."""
        now = self._clock[NOW_SLOT]
        for t in [t for t, deadline in self._deadlines.items() if deadline <= now]:
            del self._deadlines[t]
            t.interrupt()
        self._clock[DEADLINE_SLOT] = min(self._deadlines.values(), default=NEVER)

    def _wait(self, t: CommandThread) -> Answer:
        wait = _WAITS[t.call]
        span = _timeout(t, wait)
        if span <= 0:
            return PROCEED
        now = self._memory.time()
        zero = self._zero(t)
        deadline = min(NEVER, span + (now if zero is None else zero))
        if t.interrupted and t.interrupted.arguments == t.arguments:
            deadline = t.interrupted.deadline
        t.interrupted = None
        if t.call in _SLEEPS and deadline <= now + YIELD_NS:
            return 0
        # The command's time can be a little ahead of the cluster's. A deadline that has passed for it is due at once.
        return self._until(t, wait, deadline if deadline > now else 0)

    def _zero(self, t: CommandThread) -> int | None:
        """The monotonic time from which an absolute timeout counts; None if the call's timeout is relative."""
        first, flags = t.arguments[:2]
        if t.call == 'futex' and flags & _FUTEX_WAIT_BITSET:
            return -self._clock[WALL_OFFSET_SLOT] if flags & _FUTEX_CLOCK_REALTIME else 0
        if t.call == 'clock_nanosleep' and flags & _TIMER_ABSTIME:
            return -self._clock[WALL_OFFSET_SLOT] if first in WALL_CLOCKS else 0
        return None

    def _until(self, t: CommandThread, wait: _Wait, deadline: int) -> Steps:
        """Make the call without its timeout. It ends by its own event, by a signal, or by `expire`."""
        self._deadlines[t] = deadline
        try:
            if t.call in _SLEEPS:
                result = yield InjectedCall('ppoll')  # a sleep has no endless form, but a poll of nothing does
            else:
                t.change(wait.place, _ENDLESS_MS if wait.unit == _MS else 0)
                result = yield PROCEED
        finally:
            self._deadlines.pop(t, None)
        rest = max(0, deadline - self._memory.time())
        # A sleep reports the remaining time only if it was cut short, and no call does for an absolute timeout.
        if wait.rest and t.arguments[wait.rest] and (rest or t.call not in _SLEEPS) and self._zero(t) is None:
            t.write(t.arguments[wait.rest], _pair(rest, wait.unit))
        if result != -errno.EINTR and result not in RESTART_CODES:
            return result
        if not rest:
            if t.call in {'select', 'pselect6'}:
                _clear_sets(t)
            return wait.timed_out
        if result == -errno.EINTR:
            return result
        t.interrupted = Interrupted(t.arguments, deadline)
        return -ERESTARTNOHAND  # the kernel repeats the call, or returns EINTR if a signal handler runs

    def _read(self, *, wall: bool) -> int:
        now = self._clock[LAST_READING_SLOT] = max(self._clock[NOW_SLOT], self._clock[LAST_READING_SLOT] + READING_NS)
        return now + self._clock[WALL_OFFSET_SLOT] if wall else now

    def _clock_gettime(self, t: CommandThread) -> Answer:
        t.write(t.arguments[1], _pair(self._read(wall=t.arguments[0] in WALL_CLOCKS), 1))
        return 0

    def _gettimeofday(self, t: CommandThread) -> Answer:
        if t.arguments[0]:
            t.write(t.arguments[0], _pair(self._read(wall=True), _US))
        return 0

    def _time(self, t: CommandThread) -> Answer:
        seconds = self._read(wall=True) // NS_PER_SECOND
        if t.arguments[0]:
            t.write(t.arguments[0], struct.pack('q', seconds))
        return seconds

    def _kernel_timer(self, t: CommandThread) -> Answer:
        self._report('limit', f'The timers that it sets with {t.call}(2) keep the real time.')
        return PROCEED


def _timeout(t: CommandThread, wait: _Wait) -> int:
    """The timeout of a call in nanoseconds. It is negative if it is endless or invalid."""
    value = t.arguments[wait.place]
    if wait.unit == _MS:
        return ctypes.c_int(value).value * _MS
    seconds, fraction = _PAIR.unpack(t.read(value, _PAIR.size))
    return int(seconds * NS_PER_SECOND + fraction * wait.unit) if fraction >= 0 else -1


def _pair(nanoseconds: int, unit: int) -> bytes:
    """A struct timespec, or with the unit of microseconds a struct timeval."""
    return _PAIR.pack(nanoseconds // NS_PER_SECOND, nanoseconds % NS_PER_SECOND // unit)


def _clear_sets(t: CommandThread) -> None:
    """Empty the three sets of a select, as its timeout does. An interruption leaves them, which would mean "ready"."""
    size = (ctypes.c_int(t.arguments[0]).value + 7) // 8
    for address in filter(None, t.arguments[1:4] if size else ()):
        t.write(address, bytes(size))
