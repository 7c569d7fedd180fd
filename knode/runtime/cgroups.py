"""Control groups of containers, version 1 or 2: limits, counters, and whether the kernel killed for memory.

Theory: a container's group is `<root>/pod<uid>/<container id>` in every hierarchy that can be written; what cannot is
done without, and `Cgroups.limits_memory` says whether memory is among it. The agent makes the groups and reads them,
the shim's child enters them before it becomes the container. Only containers are moved, and nothing outside of `root`
is touched.
Source: the kernel's admin-guide/cgroup-v2.rst and cgroup-v1/, pkg/kubelet/cm/helpers_linux.go.
"""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

import structlog

from kcore.env import Env
from knode.node.machine import short_hash
from knode.runtime.driver import Limits, Stats

log = structlog.get_logger('knode.cgroups')

CONTROLLERS = ('cpu', 'cpuacct', 'memory', 'pids')
CPU_PERIOD_US = 100_000
CPU_QUOTA_US_MIN = 1_000
CPU_SHARES_MIN, CPU_SHARES_MAX = 2, 262_144
PROCS = 'cgroup.procs'
NO_SWAP = {True: 'memory.swap.max', False: 'memory.swappiness'}
"""The file that turns swap off, by `unified`. At 0, a container over its limit is killed (the kubelet's NoSwap)."""


@dataclass(frozen=True, slots=True)
class Hierarchies:
    """The directory of the root control group for each controller."""

    unified: bool
    roots: Mapping[str, Path] = field(default_factory=dict)
    automatic: bool = False
    """Whether the agent found the groups itself.
    They are then used only for images with requests or limits, and removed when empty."""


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


def delegated(machine: Hierarchies, own: str, name: str) -> Hierarchies:
    """Find a place for the group `name` that needs no administrator. own: the text of /proc/self/cgroup.

    Version 1: below the agent's own groups. Version 2 allows no processes in a group that hands controllers down, so it
    is the nearest ancestor that the agent may write and that hands down memory, such as a slice of `user@.service`.
    """
    rows = (line.split(':', 2) for line in own.splitlines())
    paths = {controller: path.lstrip('/') for _, names, path in rows for controller in names.split(',')}
    found = {}
    for controller, top in machine.roots.items():
        group = top / paths.get('' if machine.unified else controller, '')
        upwards = (g for g in (group, *group.parents) if g.is_relative_to(top) and _hands_down_memory(g))
        parent = next(upwards, None) if machine.unified else group
        if parent is not None and all(os.access(path, os.W_OK) for path in (parent, parent / PROCS)):
            found[controller] = parent / name
    return Hierarchies(machine.unified, found, automatic=True)


def automatic(env: Env, data_dir: Path) -> Hierarchies:
    """The hierarchies that an agent in this process's control group uses by default. See `delegated`."""
    mountinfo, own = (env.disk.read(Path('/proc/self') / file).decode() for file in ('mountinfo', 'cgroup'))
    return delegated(mounted(mountinfo, ''), own, f'kubeling-{short_hash(str(data_dir))}')


def discard(env: Env, data_dir: Path) -> None:
    """Remove the automatic groups of an agent that has stopped before its pods."""
    with contextlib.suppress(FileNotFoundError):  # a kernel without control groups
        _prune(set(automatic(env, data_dir).roots.values()))


def _hands_down_memory(group: Path) -> bool:
    control = group / 'cgroup.subtree_control'
    return control.exists() and b'memory' in _read(control).split()


def shares(milli_cpu: int) -> int:
    return min(max(milli_cpu * 1024 // 1000, CPU_SHARES_MIN), CPU_SHARES_MAX)


def quota_us(milli_cpu: int) -> int:
    """The CPU quota per period, in microseconds; -1 for no limit."""
    return max(milli_cpu * CPU_PERIOD_US // 1000, CPU_QUOTA_US_MIN) if milli_cpu else -1


def files(limits: Limits, *, unified: bool) -> dict[str, dict[str, str]]:
    """The values to write for these limits, by controller and file name."""
    cpu_shares, quota = shares(limits.cpu_request_milli), quota_us(limits.cpu_milli)
    if unified:
        weight = 1 + (cpu_shares - CPU_SHARES_MIN) * 9999 // (CPU_SHARES_MAX - CPU_SHARES_MIN)
        found = {
            'cpu': {'cpu.weight': str(weight), 'cpu.max': f'{"max" if quota < 0 else quota} {CPU_PERIOD_US}'},
            'memory': {'memory.max': str(limits.memory_bytes or 'max'), 'memory.oom.group': '1'},
        }
    else:
        found = {
            'cpu': {
                'cpu.shares': str(cpu_shares), 'cpu.cfs_period_us': str(CPU_PERIOD_US), 'cpu.cfs_quota_us': str(quota),
            },
            'memory': {'memory.limit_in_bytes': str(limits.memory_bytes or -1)},
        }  # fmt: skip
    return found | {'pids': {'pids.max': str(limits.pids or 'max')}}


class Cgroups:
    """Manages the containers' control groups.

    If a group cannot be made, that is logged and the container runs without it.
    """

    def __init__(self, env: Env, hierarchies: Hierarchies) -> None:
        self._env, self._unified, self.automatic = env, hierarchies.unified, hierarchies.automatic
        self._roots = {c: p for c, p in hierarchies.roots.items() if self._usable(c, p)}
        log.info('control groups', unified=self._unified, controllers=sorted(self._roots))

    @staticmethod
    def of_machine(env: Env, root: str) -> Cgroups:
        return Cgroups(env, mounted(env.disk.read(Path('/proc/self/mountinfo')).decode(), root))

    @staticmethod
    def of_agent(env: Env, data_dir: Path) -> Cgroups:
        return Cgroups(env, automatic(env, data_dir))

    def close(self) -> None:
        if self.automatic:
            _prune(set(self._roots.values()))

    @property
    def limits_memory(self) -> bool:
        return 'memory' in self._roots

    def _usable(self, controller: str, root: Path) -> bool:
        try:
            root.mkdir(mode=0o755, parents=True, exist_ok=True)
            if self._unified:
                self._delegate(root, (controller,))
            return os.access(root, os.W_OK)
        except OSError as e:
            log.warning('control group unavailable', controller=controller, path=str(root), err=e.strerror)
            return False

    @staticmethod
    def _delegate(group: Path, controllers: Iterable[str]) -> None:
        _write(group / 'cgroup.subtree_control', ' '.join(f'+{c}' for c in sorted(controllers)))

    def _pods(self, uid: str) -> set[Path]:
        return {root / f'pod{uid}' for root in self._roots.values()}

    def make(self, uid: str, container_id: str, limits: Limits) -> list[str]:
        """Create the container's groups, and return the files by which a process enters them."""
        entries = []
        wanted = files(limits, unified=self._unified)
        for pod in sorted(self._pods(uid)):
            group = pod / container_id
            here = [c for c, root in self._roots.items() if root == pod.parent]
            try:
                pod.mkdir(mode=0o755, exist_ok=True)
                if self._unified:
                    self._delegate(pod, here)
                if limits.pod_pids and 'pids' in here:
                    _write(pod / 'pids.max', str(limits.pod_pids))
                group.mkdir(mode=0o755, exist_ok=True)
                for controller in here:
                    for file, value in wanted.get(controller, {}).items():
                        _write(group / file, value)
                if 'memory' in here and (swap := group / NO_SWAP[self._unified]).exists():
                    _write(swap, '0')
            except OSError as e:
                log.warning('control group not made', path=str(group), err=e.strerror, file=e.filename)
                continue
            entries.append(str(group / PROCS))
        return entries

    def stats(self, uid: str, container_id: str) -> Stats | None:
        """The container's usage; None unless its groups count CPU time, memory and processes."""
        roots = self._roots
        if not {'cpu' if self._unified else 'cpuacct', 'memory', 'pids'} <= roots.keys():
            return None
        part = Path(f'pod{uid}') / container_id
        try:
            if self._unified:
                group = roots['cpu'] / part
                cpu_ns = _table(_read(group / 'cpu.stat'))['usage_usec'] * 1000
                used, cold = int(_read(group / 'memory.current')), 'inactive_file'
            else:
                cpu_ns = int(_read(roots['cpuacct'] / part / 'cpuacct.usage'))
                used, cold = int(_read(roots['memory'] / part / 'memory.usage_in_bytes')), 'total_inactive_file'
            reclaimable = _table(_read(roots['memory'] / part / 'memory.stat')).get(cold, 0)
            return Stats(cpu_ns, max(0, used - reclaimable), int(_read(roots['pids'] / part / 'pids.current')))
        except (OSError, ValueError, KeyError):  # it has just ended
            return None

    def oom_killed(self, uid: str, container_id: str) -> bool:
        if 'memory' not in self._roots:
            return False
        group = self._roots['memory'] / f'pod{uid}' / container_id
        try:
            return _table(_read(group / ('memory.events' if self._unified else 'memory.oom_control')))['oom_kill'] > 0
        except (OSError, ValueError, KeyError):
            return False

    def remove(self, uid: str, container_id: str = '') -> None:
        """Remove the groups of a container, or of a whole pod. Groups that still have processes stay for `sweep`."""
        for pod in self._pods(uid):
            groups = [pod / container_id] if container_id else [*_groups(pod), pod]
            for group in groups:
                _remove(group)

    def sweep(self) -> None:
        """Remove the empty groups of pods, which a killed agent leaves behind."""
        for root in set(self._roots.values()):
            _prune(_groups(root))


def _prune(groups: Iterable[Path]) -> None:
    for group in groups:
        _prune(_groups(group))
        _remove(group)


def _remove(group: Path) -> None:
    try:
        group.rmdir()
    except FileNotFoundError:
        return
    except OSError as e:
        if e.errno not in {errno.EBUSY, errno.ENOTEMPTY}:
            log.warning('control group not removed', path=str(group), err=e.strerror)


def _groups(group: Path) -> list[Path]:
    with contextlib.suppress(FileNotFoundError):
        return [p for p in group.iterdir() if p.is_dir()]
    return []


def _read(path: Path) -> bytes:
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        return os.read(fd, 1 << 16)
    finally:
        os.close(fd)


def _write(path: Path, text: str) -> None:
    """Write to a cgroup file, which needs the text in a single system call."""
    fd = os.open(path, os.O_WRONLY | os.O_CLOEXEC)
    try:
        os.write(fd, text.encode())
    finally:
        os.close(fd)


def _table(data: bytes) -> dict[str, int]:
    return {k.decode(): int(v) for k, _, v in (line.partition(b' ') for line in data.splitlines()) if v.isdigit()}
