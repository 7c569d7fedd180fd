"""Plain files that state a container's limits and usage as a control group would, where the kernel has no such group.

The agent writes them into the pod's directory, and `knode.runtime.shim.cgroup_view` mounts them. They have the form of
the machine's version of control groups, because programs learn the version from /proc/self/cgroup.
Source: the kernel's admin-guide/cgroup-v2.rst and cgroup-v1/memory.rst.
"""

import contextlib
import functools
import os
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any

import structlog

from knode.node.linux import host
from knode.runtime import cgroups
from knode.runtime.driver import Limits, Stats
from knode.runtime.shim.contract import CONTROLLER_LIST

log = structlog.get_logger('knode.cgroups')

UNLIMITED = (1 << 63) - 4096
"""The memory limit that a control group of version 1 shows if it has none."""
NEEDED_BY_JAVA = ('cpuset', 'cpu', 'cpuacct', 'memory')
"""The controllers that /proc/cgroups must list, or Java up to 24 ignores its limits. Newer kernels may omit some."""
NO_USAGE = Stats(0, 0, 0)


@dataclass(frozen=True, slots=True)
class Kernel:
    """What a process learns about control groups from /proc."""

    hierarchies: tuple[str, ...] = ()
    """The hierarchies of version 1 that programs read, such as `cpu,cpuacct`; none for version 2."""
    lists_too_few: bool = False
    """Whether /proc/cgroups exists, and would keep Java from using version 2."""
    has_groups: bool = True
    """Whether there is a /sys/fs/cgroup to mount on."""

    @classmethod
    def parse(cls, own: str, listed: str) -> Kernel:
        """Parse the texts of /proc/self/cgroup (`own`) and /proc/cgroups (`listed`)."""
        joints = [line.split(':')[1] for line in own.splitlines()]
        if any('memory' in joint.split(',') for joint in joints):
            return cls(tuple(j for j in joints if {*j.split(',')} & {*NEEDED_BY_JAVA, 'pids'}))
        enabled = {line.split()[0] for line in listed.splitlines() if line.endswith('\t1')}
        return cls(lists_too_few=bool(listed) and not enabled.issuperset(NEEDED_BY_JAVA))


@functools.cache
def this_kernel() -> Kernel:
    if not os.path.isdir('/sys/fs/cgroup'):
        return Kernel(has_groups=False)
    paths = ('/proc/self/cgroup', '/proc/cgroups')
    return Kernel.parse(*(host.read_file(path).decode() if os.path.exists(path) else '' for path in paths))


def view(directory: str, limits: Limits, enforced: Collection[str]) -> dict[str, Any]:
    """Write the files if the container needs any, and return the `cgroup_view` of its start request.

    enforced: the controllers of the container's own control groups.
    """
    kernel = this_kernel()
    if not kernel.has_groups:
        return {}
    files = ''
    if kernel.lists_too_few or not {'cpu', 'memory'} <= {*enforced}:
        try:
            os.makedirs(directory, 0o755, exist_ok=True)
            _write(directory, contents(kernel, limits), os.O_CREAT)
            files = directory
        except OSError as e:  # a full disk
            log.warning('limits are not shown to the container', path=directory, err=e.strerror)
    if not files and not enforced:
        return {}
    hierarchies = [h for h in kernel.hierarchies if h != 'pids' or h in enforced]
    return {'hierarchies': hierarchies, 'files': files, 'enforced': sorted(enforced)}


def resize(directory: str, limits: Limits) -> None:
    """Write new limits to a container's limit files. Raises OSError."""
    _write(directory, _limits(this_kernel(), limits))


def count(directory: str, limits: Limits, stats: Stats) -> None:
    with contextlib.suppress(OSError):  # the pod has just been removed, or the disk is full
        _write(directory, _usage(this_kernel(), limits, stats))


def contents(kernel: Kernel, limits: Limits, stats: Stats = NO_USAGE) -> dict[str, str]:
    """The text of each file, by name."""
    if kernel.hierarchies:
        fixed = {'memory.soft_limit_in_bytes': str(UNLIMITED), 'cpu.stat': _unthrottled('time')}
    else:
        fixed = {
            'cgroup.controllers': 'cpu memory',
            'memory.high': 'max',
            'memory.swap.max': '0',
            'memory.swap.current': '0',
        }
    if kernel.lists_too_few:
        rows = (f'{name}\t0\t1\t1' for name in (*NEEDED_BY_JAVA, 'pids'))
        fixed[CONTROLLER_LIST] = '\n'.join(('#subsys_name\thierarchy\tnum_cgroups\tenabled', *rows))
    return fixed | _limits(kernel, limits) | _usage(kernel, limits, stats)


def _limits(kernel: Kernel, limits: Limits) -> dict[str, str]:
    cpu = cgroups.files(limits, unified=not kernel.hierarchies)['cpu']
    if kernel.hierarchies:
        return cpu | {'memory.limit_in_bytes': str(limits.memory_bytes or UNLIMITED)}
    return cpu | {'memory.max': str(limits.memory_bytes or 'max')}


def _usage(kernel: Kernel, limits: Limits, stats: Stats) -> dict[str, str]:
    most = limits.memory_bytes or UNLIMITED
    used = min(stats.rss_bytes, most)  # shared pages count several times
    if kernel.hierarchies:
        return {
            'memory.usage_in_bytes': str(used),
            'memory.stat': _table(
                cache=0,
                rss=used,
                hierarchical_memory_limit=most,
                total_cache=0,
                total_rss=used,
                total_dirty=0,
                total_inactive_anon=0,
                total_active_anon=used,
                total_inactive_file=0,
                total_unevictable=0,
            ),
            'cpuacct.usage': str(stats.cpu_ns),
        }
    return {
        'memory.current': str(used),
        'memory.stat': _table(
            anon=used, file=0, file_dirty=0, inactive_anon=0, active_anon=used, inactive_file=0, unevictable=0
        ),
        'cpu.stat': f'usage_usec {stats.cpu_ns // 1000}\n{_unthrottled("usec")}',
    }


def _unthrottled(unit: str) -> str:
    return f'nr_periods 0\nnr_throttled 0\nthrottled_{unit} 0'


def _table(**rows: int) -> str:
    return '\n'.join(f'{name} {value}' for name, value in rows.items())


def _write(directory: str, files: Mapping[str, str], flags: int = 0) -> None:
    """Change the files in place: they may be mounted singly, and Go keeps them open."""
    for name, text in files.items():
        fd = os.open(f'{directory}/{name}', os.O_RDWR | os.O_CLOEXEC | flags, 0o644)
        try:
            old = os.read(fd, 4096)
            new = f'{text}\n'.encode()
            if old != new:
                os.pwrite(fd, new.ljust(len(old), b'\n'), 0)  # no reader may see digits of the old value
                if len(new) < len(old):
                    os.ftruncate(fd, len(new))
        finally:
            os.close(fd)
