"""The memory, CPU and processes that a node may use: the machine's, or less in a control group such as a CI job's."""

import contextlib
import os
import sys
from collections.abc import Callable, Iterator
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

import psutil

from kcore import presence
from kcore.env import Env
from knode.node import hierarchies
from knode.node.hierarchies import CONTROLLERS, Hierarchies, Read
from knode.node.linux import host

_BUSY = ('user', 'nice', 'system', 'irq', 'softirq', 'steal')
_PAGE_CACHE = ('active_file', 'inactive_file')
"""It fills a group up to its limit, and the kernel takes it back. So it must not cause an eviction."""


class Processes(NamedTuple):
    most: int
    now: int


class _Limit(NamedTuple):
    amount: int
    group: Path


class Allowance:
    """The limits are read once, as a kubelet reads its machine. Each counts only if it is below the machine's."""

    def __init__(self, machine: Hierarchies, own: str) -> None:
        """own: the groups that hold the node's pods, in the form of /proc/self/cgroup."""
        self._unified = machine.unified
        self._lineages = hierarchies.lineages(machine, own)
        self._cpus = os.sched_getaffinity(0) if sys.platform == 'linux' else set(range(os.cpu_count() or 1))
        total = psutil.virtual_memory().total
        self._memory = self._tightest('memory', partial(hierarchies.memory_limit, unified=machine.unified), total)
        self._cpu = self._tightest('cpu', self._quota_milli, len(self._cpus) * 1000)
        self._pids = list(self._limits('pids', lambda read: int(read('pids.max'))))
        self.memory_bytes: int = self._memory.amount if self._memory else total
        self.cpu_milli = self._cpu.amount if self._cpu else len(self._cpus) * 1000

    def used_bytes(self) -> int:
        """How much of `memory_bytes` is not available. The machine may run short before the group does."""
        in_group = 0
        if self._memory:
            in_group = hierarchies.memory_bytes(_reader(self._memory.group), unified=self._unified, without=_PAGE_CACHE)
        return max(in_group, self.memory_bytes - int(psutil.virtual_memory().available))

    def used_cpu_ns(self) -> int:
        """The CPU time that has counted against `cpu_milli`."""
        if self._cpu and (self._unified or presence.exists(self._cpu.group / 'cpuacct.usage')):
            return hierarchies.cpu_ns(_reader(self._cpu.group), unified=self._unified)
        times = psutil.cpu_times(percpu=True)
        ours = times if len(times) == len(self._cpus) else [t for n, t in enumerate(times) if n in self._cpus]
        return int(sum(getattr(one, kind, 0.0) for one in ours for kind in _BUSY) * 1e9)

    def processes(self) -> Processes:
        """The count of processes and threads that is nearest to its limit. Raises OSError, ValueError, IndexError."""
        of_machine = Processes(
            int(host.read_file('/proc/sys/kernel/pid_max')),
            int(host.read_file('/proc/loadavg').split()[3].partition(b'/')[2]),
        )
        of_groups = (Processes(most, int(_reader(group)('pids.current'))) for most, group in self._pids)
        return min((of_machine, *of_groups), key=lambda count: count.most - count.now)

    def _tightest(self, controller: str, amount: Callable[[Read], int], of_machine: int) -> _Limit | None:
        """The lowest limit. Of equal ones it is the outermost, whose usage includes that of the others."""
        below = [limit for limit in self._limits(controller, amount) if 0 < limit.amount < of_machine]
        return min(reversed(below), key=lambda limit: limit.amount, default=None)

    def _limits(self, controller: str, amount: Callable[[Read], int]) -> Iterator[_Limit]:
        for group in self._lineages.get(controller, ()):
            with contextlib.suppress(OSError, ValueError):  # the group has no such file, or it says `max`
                yield _Limit(amount(_reader(group)), group)

    def _quota_milli(self, read: Read) -> int:
        texts = read('cpu.max').split() if self._unified else (read('cpu.cfs_quota_us'), read('cpu.cfs_period_us'))
        quota_us, period_us = map(int, texts)
        return quota_us * 1000 // period_us


def _reader(group: Path) -> Read:
    return lambda name: host.read_file(str(group / name))


@cache
def of_node(cgroup_root: str) -> Allowance:
    """The allowance of a node with this `--cgroup-root`. Without one, its pods share the limits of the agent."""
    machine, own = hierarchies.of_this_process(Env.real())
    return Allowance(machine, f'0:,{",".join(CONTROLLERS)}:{cgroup_root}' if cgroup_root else own)
