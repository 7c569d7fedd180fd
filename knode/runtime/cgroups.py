"""Control groups of containers, version 1 or 2: limits and counters.

Theory: a container's group is `<root>/pod<uid>/<container id>` in every hierarchy that can be written; what cannot is
done without, and `Cgroups.controllers` says what is left. The agent makes the groups and reads them, the shim's child
enters them before it becomes the container. A container's record names its groups, which an earlier release may have
made elsewhere.
Source: the kernel's admin-guide/cgroup-v2.rst and cgroup-v1/, pkg/kubelet/cm/helpers_linux.go.
"""

import contextlib
import errno
import os
from collections.abc import Iterable, Sequence
from pathlib import Path

import structlog

from kcore import presence
from kcore.env import Env
from knode.node.hierarchies import Hierarchies, cpu_ns, lineages, memory_bytes, mounted, of_this_process
from knode.node.linux import host
from knode.runtime import delegation
from knode.runtime.driver import Limits, Stats

log = structlog.get_logger('knode.cgroups')

CPU_PERIOD_US = 100_000
CPU_QUOTA_US_MIN = 1_000
CPU_SHARES_MIN = 2
CPU_SHARES_MAX = 262_144
PROCS = 'cgroup.procs'
HANDED_DOWN = 'cgroup.subtree_control'
MEMORY_LIMIT = {True: 'memory.max', False: 'memory.limit_in_bytes'}
NO_SWAP = {True: 'memory.swap.max', False: 'memory.swappiness'}
"""The file that turns swap off, by whether groups are of version 2. At 0, a container over its limit is killed."""


def delegated(machine: Hierarchies, own: str, name: str, *, systemd: bool) -> Hierarchies:
    """Find a place for the group `name` that needs no administrator. own: the text of /proc/self/cgroup.

    Version 1: below the agent's own groups. Version 2 allows no processes in a group that hands controllers down, so it
    is an ancestor: under systemd the one of `delegation.take`, else the nearest one that can hand them down.
    """
    found = {}
    for controller, (group, *ancestors) in lineages(machine, own).items():
        if not machine.unified:
            parent: Path | None = group
        elif systemd:
            parent = group.parent if group.name == delegation.LEAF else None
        else:
            parent = next(filter(_can_hand_down, (group, *ancestors)), None)
        if parent is not None and all(os.access(path, os.W_OK) for path in (parent, parent / PROCS)):
            found[controller] = parent / name
    return Hierarchies(machine.unified, found, automatic=True)


def _can_hand_down(group: Path) -> bool:
    """Whether a group has no processes, or is the machine's root, which has no type and may have them."""
    return presence.exists(group / PROCS) and not (presence.exists(group / 'cgroup.type') and _read(group / PROCS))


def automatic(env: Env, data_dir: Path) -> Hierarchies:
    """The hierarchies that an agent in this process's control group uses by default. See `delegated`."""
    return delegated(*of_this_process(env), delegation.name_of(data_dir), systemd=delegation.applies())


def discard(env: Env, data_dir: Path) -> None:
    """Remove the automatic groups of an agent that has stopped before its pods. systemd removes those of a scope."""
    places = {group for lineage in lineages(*of_this_process(env)).values() for group in lineage}
    _prune(filter(Path.exists, (place / delegation.name_of(data_dir) for place in places)))


def shares(milli_cpu: int) -> int:
    return min(max(milli_cpu * 1024 // 1000, CPU_SHARES_MIN), CPU_SHARES_MAX)


def quota_us(milli_cpu: int) -> int:
    """The CPU quota per period, in microseconds; -1 for no limit."""
    return max(milli_cpu * CPU_PERIOD_US // 1000, CPU_QUOTA_US_MIN) if milli_cpu else -1


def _weight(milli_cpu: int, *, unified: bool) -> tuple[str, str]:
    """The name and the text of the file that gives a group the weight of this CPU request."""
    if not unified:
        return 'cpu.shares', str(shares(milli_cpu))
    return 'cpu.weight', str(1 + (shares(milli_cpu) - CPU_SHARES_MIN) * 9999 // (CPU_SHARES_MAX - CPU_SHARES_MIN))


def files(limits: Limits, *, unified: bool) -> dict[str, dict[str, str]]:
    """The values to write for these limits, by controller and file name."""
    weight_file, weight = _weight(limits.cpu_request_milli, unified=unified)
    quota = quota_us(limits.cpu_milli)
    if unified:
        found = {
            'cpu': {weight_file: weight, 'cpu.max': f'{"max" if quota < 0 else quota} {CPU_PERIOD_US}'},
            'memory': {'memory.max': str(limits.memory_bytes or 'max'), 'memory.oom.group': '1'},
        }
    else:
        found = {
            'cpu': {
                weight_file: weight,
                'cpu.cfs_period_us': str(CPU_PERIOD_US),
                'cpu.cfs_quota_us': str(quota),
            },
            'memory': {'memory.limit_in_bytes': str(limits.memory_bytes or -1)},
        }
    return found | {'pids': {'pids.max': str(limits.pids or 'max')}}


class Cgroups:
    """Manages the containers' control groups.

    If a group cannot be made, that is logged and the container runs without it.
    """

    def __init__(self, env: Env, hierarchies: Hierarchies) -> None:
        self._env = env
        self._unified = hierarchies.unified
        self.automatic = hierarchies.automatic
        self._roots = {c: p for c, p in hierarchies.roots.items() if self._usable(c, p)}
        if hierarchies.roots:
            log.info('control groups', unified=self._unified, controllers=sorted(self._roots))

    @staticmethod
    def of_machine(env: Env, root: str) -> Cgroups:
        return Cgroups(env, mounted(env.disk.read(Path('/proc/self/mountinfo')).decode(), root))

    @staticmethod
    def of_agent(env: Env, data_dir: Path) -> Cgroups:
        groups = Cgroups(env, automatic(env, data_dir))
        if not delegation.applies():  # there the weight belongs to the scope around the agent and its pods
            groups.follow_nice(os.nice(0))
        return groups

    def follow_nice(self, nice: int) -> None:
        """Give all pods together the weight of a process with this nice value, which counts only inside a group."""
        root = self._roots.get('cpu')
        if root is None:
            return
        name, usual = ('cpu.weight', delegation.USUAL_WEIGHT) if self._unified else ('cpu.shares', shares(1000))
        try:
            _write(root / name, str(delegation.weight_at(nice, usual)))
        except OSError as e:
            log.warning('weight of the pods not set', path=str(root), err=e.strerror)

    def close(self) -> None:
        if self.automatic:
            _prune(set(self._roots.values()))

    @property
    def controllers(self) -> tuple[str, ...]:
        return tuple(sorted(self._roots))

    def _usable(self, controller: str, root: Path) -> bool:
        try:
            root.mkdir(mode=0o755, parents=True, exist_ok=True)
            if self._unified:
                for group in (root.parent, root) if self.automatic else (root,):
                    _hand_down(group, (controller,))
            return os.access(root, os.W_OK)
        except OSError as e:
            log.warning('control group unavailable', controller=controller, path=str(root), err=e.strerror)
            return False

    def _pods(self, uid: str) -> set[Path]:
        return {root / f'pod{uid}' for root in self._roots.values()}

    def admits(self, shim: int) -> bool:
        """Whether this shim's children may enter the groups. One of an earlier release may lie outside the scope."""
        root = next(iter(self._roots.values()), None)
        if root is None or not self._unified or not root.is_relative_to(delegation.MOUNT):
            return root is not None
        try:
            return os.access(f'{os.path.commonpath((root, delegation.group_of(shim)))}/{PROCS}', os.W_OK)
        except OSError:  # it has ended
            return False

    def make(self, uid: str, container_id: str, limits: Limits) -> list[str]:
        """Create the container's groups or set them anew, and return the files by which a process enters them."""
        entries = []
        for pod in sorted(self._pods(uid)):
            group = pod / container_id
            here = [c for c, root in self._roots.items() if root == pod.parent]
            try:
                group.mkdir(mode=0o755, parents=True, exist_ok=True)
                if self._unified:
                    _hand_down(pod.parent, here)
                    _hand_down(pod, here)
                if limits.pod_pids and 'pids' in here:
                    _write(pod / 'pids.max', str(limits.pod_pids))
                self._limit_at_start(group, limits)
            except OSError as e:
                log.warning('control group not made', path=str(group), err=e.strerror, file=e.filename)
                continue
            entries.append(str(group / PROCS))
        return entries

    def _limit_at_start(self, group: Path, limits: Limits) -> None:
        try:
            self._limit_pod([str(group.parent / PROCS)], limits)
        except OSError as e:  # version 1 refuses a limit below the usage, and the container must still get its own
            log.warning('limits of the pod not set', path=str(group.parent), err=e.strerror)
        self._limit_container([str(group / PROCS)], limits)

    def enforced(self, entries: Sequence[str]) -> list[str]:
        """The controllers of the groups that `make` has returned."""
        return [c for c, root in self._roots.items() if any(entry.startswith(f'{root}/') for entry in entries)]

    def limit(self, entries: Sequence[str], limits: Limits) -> None:
        """Set the limits for which a container's groups have a controller. Raises OSError."""
        self._limit_pod([f'{Path(entry).parent.parent}/{PROCS}' for entry in entries], limits)
        self._limit_container(entries, limits)

    def _limit_container(self, entries: Sequence[str], limits: Limits) -> None:
        wanted = files(limits, unified=self._unified)
        for values in (*wanted.values(), {NO_SWAP[self._unified]: '0'}):
            for name, value in values.items():
                path = _find(entries, name)
                if path:
                    _write(path, value)

    def _limit_pod(self, entries: Sequence[str], limits: Limits) -> None:
        """Set the totals in a pod's groups. No limit is lifted, since no resize removes one. Raises OSError."""
        if limits.pod_cpu_request_milli is not None:
            weight_file, weight = _weight(limits.pod_cpu_request_milli, unified=self._unified)
            path = _find(entries, weight_file)
            if path:
                _write(path, weight)
        path = _find(entries, MEMORY_LIMIT[self._unified]) if limits.pod_memory_bytes else None
        if path:
            _write(path, str(limits.pod_memory_bytes))
        if not limits.pod_cpu_milli:
            return
        quota = quota_us(limits.pod_cpu_milli)
        path = _find(entries, 'cpu.max')
        if path:
            _write(path, f'{quota} {CPU_PERIOD_US}')
            return
        path = _find(entries, 'cpu.cfs_quota_us')
        if path:
            for group in _groups(path.parent):  # version 1 refuses a quota below that of a child
                if int(_read(group / path.name)) > quota:
                    _write(group / path.name, str(quota))
            _write(path, str(quota))

    def stats(self, entries: Sequence[str]) -> Stats | None:
        """A container's usage; None unless its groups count CPU time, memory and processes."""

        def read(name: str) -> bytes:
            path = _find(entries, name)
            return _read(path) if path else b''

        try:
            working_set = memory_bytes(read, unified=self._unified, without=['inactive_file'])
            return Stats(cpu_ns(read, unified=self._unified), working_set, int(read('pids.current')))
        except OSError, ValueError, KeyError:  # a controller is missing, or it has just ended
            return None

    def remove(self, entries: Iterable[str]) -> None:
        """Remove the groups of a container. Groups that still have processes stay for `sweep`."""
        for entry in entries:
            _remove(Path(entry).parent)

    def remove_pod(self, uid: str, entries: Iterable[str]) -> None:
        earlier = {Path(entry).parent.parent.with_name(f'pod{uid}') for entry in entries}
        _prune(self._pods(uid) | earlier)

    def sweep(self) -> None:
        """Remove the empty groups of pods, which a killed agent leaves behind."""
        for root in set(self._roots.values()):
            _prune(_groups(root))


def _hand_down(group: Path, controllers: Iterable[str]) -> None:
    _write(group / HANDED_DOWN, ' '.join(f'+{c}' for c in sorted(controllers)))


def _find(entries: Iterable[str], name: str) -> Path | None:
    """The file with this name in one of a container's groups."""
    paths = (entry.removesuffix(PROCS) + name for entry in entries)
    return next((Path(path) for path in paths if os.access(path, os.F_OK)), None)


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
        return [p for p in group.iterdir() if presence.is_dir(p)]
    return []


def _read(path: Path) -> bytes:
    return host.read_file(str(path))


def _write(path: Path, text: str) -> None:
    host.write_file(str(path), text)
