"""Keeps a command and the cluster's clock together: time passes only while all threads of the command sleep."""

import asyncio
import os
import signal
import time
from collections.abc import Callable
from contextlib import ExitStack

from knode.node.linux import host
from kubeling.lockstep.contract import DEADLINE_SLOT, NEVER, NOW_SLOT, NS_PER_SECOND, WALL_OFFSET_SLOT, SharedMemory
from kubeling.testing.clock import Clock, live_loop

UPTIME_S = 1_000.0
"""The command's monotonic time at the start of the event loop."""
SLACK_S = 0.002
"""How late a timer fires at least. Runtimes round their timeouts to milliseconds, and would otherwise wake twice."""
SLACK_SHARE = 0.1
"""With `timer_slack`, a timer is late by at most this share of the time since the start or the last change."""
WORK_NS = NS_PER_SECOND // 10
WORK_S = 0.01
"""For each WORK_NS of CPU time without a rest, WORK_S pass. Runtimes need timers to preempt a busy thread."""
RESTLESS_STEPS = 100
"""After so many such steps, the clock treats the command as any other program until it rests."""
_CPUCLOCK_SCHED = 2
_FIRST_PROCESSES = 2
"""The monitor and the command."""
_STAT_BYTES = 512
_THREAD_COUNT = 17
"""The index of num_threads among the fields that follow the name. Source: proc_pid_stat(5)."""


class Threads:
    """The threads of a command and of its monitor."""

    def __init__(self) -> None:
        self._stats: dict[int, int] = {}
        self._has_forked = False
        self.processes: dict[int, int] = {}
        """The process of each thread."""
        self.suspended: set[int] = set()
        """The threads that job control has stopped. Any other stopped thread waits for the monitor."""

    def add(self, tid: int, pid: int) -> None:
        self.remove(tid)
        try:
            self._stats[tid] = os.open(f'/proc/{pid}/task/{tid}/stat', os.O_RDONLY)
        except FileNotFoundError, ProcessLookupError:  # it has ended already
            return
        self.processes[tid] = pid
        self._has_forked |= len(set(self.processes.values())) > _FIRST_PROCESSES

    def remove(self, tid: int) -> None:
        self.suspended.discard(tid)
        if self.processes.pop(tid, None):
            os.close(self._stats.pop(tid))

    def close(self) -> None:
        for tid in list(self._stats):
            self.remove(tid)

    def cpu_ns(self) -> int:
        """The CPU time of all processes. Raises OSError if one has ended. Source: clock_getcpuclockid(3)."""
        return sum(time.clock_gettime_ns(~pid << 3 | _CPUCLOCK_SCHED) for pid in set(self.processes.values()))

    def sleep(self) -> bool:
        """Whether each thread slept when it was looked at. Raises OSError if one has ended."""
        for tid, descriptor in reversed(self._stats.items()):
            fields = os.pread(descriptor, _STAT_BYTES, 0).rpartition(b') ')[2]
            rests = fields.startswith(b'S') or (fields.startswith(b't') and self._stays_suspended(tid))
            if not (rests or (fields.startswith(b'Z') and int(fields.split()[_THREAD_COUNT]) > 1)):
                self._stats[tid] = self._stats.pop(tid)  # the next look begins with it
                return False
        return not (self._has_forked and any(map(self._is_still_running, self._stats)))

    def _is_still_running(self, tid: int) -> bool:
        """Whether a thread only seems to sleep, as a parent does while it reaps a child. Source: do_wait in Linux.

        Reading the thread's system call waits until it has left the processor. That doubles the cost of a look.
        """
        try:
            return host.read_file(f'/proc/{self.processes[tid]}/task/{tid}/syscall').startswith(b'running')
        except PermissionError, FileNotFoundError:  # the kernel does not show it, or the next look finds the end
            return False

    def _stays_suspended(self, tid: int) -> bool:
        """Whether job control holds a thread. After SIGCONT it stops once more, just before the monitor wakes up."""
        if tid not in self.suspended:
            return False
        pending = host.read_file(f'/proc/{tid}/status').partition(b'\nShdPnd:')[2].split()[0]
        return not int(pending, 16) >> (signal.SIGCONT - 1) & 1


class Pacer:
    """The `Follower` for one start of a command."""

    def __init__(
        self, clock: Clock, memory: SharedMemory, slack_s: float, wake: Callable[[], None], limit: Callable[[str], None]
    ) -> None:
        """wake: tells the monitor that a deadline has come. limit: takes a sentence for `Process.limits`."""
        self.threads = Threads()
        self.ports: set[int] = set()
        self._limit = limit
        self._clock = clock
        self._loop = live_loop('virtual time')
        self._started_at = self._loop.time()
        self._shared = memory.clock
        self._slack_s = slack_s
        self._wake = wake
        self._timer: asyncio.TimerHandle | None = None
        self._counted_ns = 0
        self._steps = 0
        self._cleanup = ExitStack()
        self._cleanup.enter_context(clock.observed(self._publish))
        self._cleanup.enter_context(self._loop.outside.following(self))
        self._shared[DEADLINE_SLOT] = NEVER
        self._publish()

    def close(self) -> None:
        self._cleanup.close()
        self.threads.close()
        self._steps = 0
        if self._timer:
            self._timer.cancel()

    def works(self) -> bool:
        try:
            cpu_ns = self.threads.cpu_ns()
            rests = self.threads.sleep() and self.threads.cpu_ns() == cpu_ns  # else one may have woken another
        except OSError:  # the monitor is about to report an end
            return True
        self._set_timer()
        if rests:
            self._counted_ns = cpu_ns
            self._steps = 0
        elif abs(cpu_ns - self._counted_ns) > WORK_NS and not self._is_restless():
            self._counted_ns = cpu_ns
            self._count_work()
        return not (rests or self._is_restless())

    def _count_work(self) -> None:
        self._steps += 1
        if not self._loop.frozen:
            self._loop.leap(WORK_S)
        if self._is_restless():
            self._limit('It computed for so long without a pause that the clock stopped waiting for it.')
            self._loop.outside.add_job(self._is_restless, 0)

    def _is_restless(self) -> bool:
        return self._steps >= RESTLESS_STEPS

    def _publish(self) -> None:
        self._shared[NOW_SLOT] = round((UPTIME_S + self._loop.time()) * NS_PER_SECOND)
        self._shared[WALL_OFFSET_SLOT] = round((self._clock.offset() - UPTIME_S) * NS_PER_SECOND)

    def _set_timer(self) -> None:
        deadline = self._shared[DEADLINE_SLOT]
        due = deadline / NS_PER_SECOND - UPTIME_S
        quiet_s = due - max(self._started_at, self._clock.activity.changed_at)
        when = due + max(SLACK_S, min(self._slack_s, SLACK_SHARE * quiet_s))
        if self._timer and self._timer.when() == when:
            return
        if self._timer:
            self._timer.cancel()
        self._timer = None if deadline == NEVER else self._loop.call_at(when, self._wake)
