"""Where the machine's control groups are mounted, and how their counters are read.

Source: the kernel's admin-guide/cgroup-v2.rst and cgroup-v1/.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from kcore.env import Env

CONTROLLERS = ('cpu', 'cpuacct', 'memory', 'pids')

Read = Callable[[str], bytes]
"""Returns the content of a group's file."""


@dataclass(frozen=True, slots=True)
class Hierarchies:
    """The directory of the root control group for each controller."""

    unified: bool
    roots: Mapping[str, Path] = field(default_factory=dict)
    automatic: bool = False
    """Whether the agent found the groups itself. They are then used only for images, and removed when empty."""


def mounted(mountinfo: str, root: str) -> Hierarchies:
    """Find the hierarchies in /proc/self/mountinfo: version 2 if there is no other, else those of version 1."""
    first: dict[str, Path] = {}
    second: Path | None = None
    for line in mountinfo.splitlines():
        before, _, after = line.partition(' - ')
        point = Path(before.split()[4]) / root.strip('/')
        kind, _, options = [*after.split(), '', '', ''][:3]
        if kind == 'cgroup2':
            second = point
        elif kind == 'cgroup':
            first |= {c: point for c in options.split(',') if c in CONTROLLERS}
    if not first and second is not None:
        return Hierarchies(True, dict.fromkeys(('cpu', 'memory', 'pids'), second))
    return Hierarchies(False, first)


def lineages(machine: Hierarchies, own: str) -> dict[str, list[Path]]:
    """The agent's own group and its ancestors, by controller."""
    rows = (line.split(':', 2) for line in own.splitlines())
    paths = {controller: path.lstrip('/') for _, names, path in rows for controller in names.split(',')}
    groups = {c: top / paths.get('' if machine.unified else c, '') for c, top in machine.roots.items()}
    return {c: [g for g in (at, *at.parents) if g.is_relative_to(machine.roots[c])] for c, at in groups.items()}


def of_this_process(env: Env) -> tuple[Hierarchies, str]:
    """The hierarchies, and the text of /proc/self/cgroup."""
    try:
        mountinfo, own = (env.disk.read(Path('/proc/self') / file).decode() for file in ('mountinfo', 'cgroup'))
    except FileNotFoundError:  # a kernel without control groups
        return Hierarchies(False), ''
    return mounted(mountinfo, ''), own


def cpu_ns(read: Read, *, unified: bool) -> int:
    """The CPU time that a group has used. Raises OSError, ValueError, KeyError."""
    return _table(read('cpu.stat'))['usage_usec'] * 1000 if unified else int(read('cpuacct.usage'))


def memory_limit(read: Read, *, unified: bool) -> int:
    """A group's limit. Version 1 includes those of its ancestors, which a container cannot see.

    Raises OSError, ValueError.
    """
    if unified:
        return int(read('memory.max'))
    own = int(read('memory.limit_in_bytes'))
    return _table(read('memory.stat')).get('hierarchical_memory_limit', own)


def memory_bytes(read: Read, *, unified: bool, without: Iterable[str]) -> int:
    """A group's memory without some rows of its `memory.stat`, named as in version 2. Raises OSError, ValueError."""
    used, prefix = ('memory.current', '') if unified else ('memory.usage_in_bytes', 'total_')
    rows = _table(read('memory.stat'))
    return max(0, int(read(used)) - sum(rows.get(prefix + name, 0) for name in without))


def _table(data: bytes) -> dict[str, int]:
    return {k.decode(): int(v) for k, _, v in (line.partition(b' ') for line in data.splitlines()) if v.isdigit()}
