"""Disk usage of the node, and of each pod by container, log and volume.

Measuring pods walks their directories, which is slow. The result is cached for a minute.
"""

import contextlib
import os
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

from kcore import presence
from kcore.env import Env
from kcore.meta.objects import Obj
from knode.node.linux import host
from knode.pods.model import containers_of
from knode.pods.state import PodState
from knode.pods.volumes import claims, held
from knode.pods.volumes.types.empty_dir import in_memory
from knode.pods.volumes.types.volume import volumes_used_as
from knode.runtime.disk import disk_usage

KEPT_S = 60.0


@dataclass(frozen=True, slots=True)
class Space:
    """The space and inodes of a file system, or of a part of one. A part reports the file system's free space."""

    available: int
    capacity: int
    used: int
    inodes_free: int
    inodes: int
    inodes_used: int

    def part(self, used: int, inodes_used: int) -> Space:
        return Space(self.available, self.capacity, used, self.inodes_free, self.inodes, inodes_used)


@dataclass(frozen=True, slots=True)
class PodSpace:
    """The disk usage of one pod."""

    rootfs: Mapping[str, Space] = field(default_factory=dict)
    """What each container has written outside of volumes, by container name."""
    logs: Mapping[str, Space] = field(default_factory=dict)
    volumes: Mapping[str, Space] = field(default_factory=dict)
    on_disk: frozenset[str] = frozenset()
    """Volumes that count as the pod's ephemeral storage."""
    claims: Mapping[str, tuple[str, Space]] = field(default_factory=dict)
    """By volume: its claim's name, and the file system that it is on."""


@dataclass(frozen=True, slots=True)
class Found:
    """One measurement of the disk usage of the node and its pods."""

    at: datetime
    node: Space
    device: str
    pods: Mapping[str, PodSpace]
    """The disk usage of each pod, by uid."""


@dataclass(frozen=True, slots=True)
class _Target:
    uid: str
    root: Path
    spec: Obj
    shim: int
    """Pid of the process that sees the pod's volumes in memory, and those of CSI drivers; 0: there is none."""
    memory: frozenset[str]
    claims: Mapping[str, str]
    """The name of each volume's claim, by volume name."""


def space(path: Path | str) -> Space:
    found = os.statvfs(path)
    return Space(
        found.f_bavail * found.f_frsize,
        found.f_blocks * found.f_frsize,
        (found.f_blocks - found.f_bfree) * found.f_frsize,
        found.f_ffree,
        found.f_files,
        found.f_files - found.f_ffree,
    )


class DiskUsageCache:
    """Measures disk usage, and caches the result."""

    def __init__(self, env: Env, data_dir: Path, states: Callable[[], Iterable[PodState]]) -> None:
        self._env = env
        self._data_dir = data_dir
        self._states = states
        self.latest: Found | None = None
        self._until = float('-inf')

    async def look(self) -> Found:
        """The disk usage, measured at most a minute ago."""
        if self.latest is None or self._env.clock.monotonic() >= self._until:
            targets = [_target(s) for s in self._states() if s.handle is not None]
            self.latest = await self._env.disk.offload(_look, self._env.clock.wall(), self._data_dir, targets)
            self._until = self._env.clock.monotonic() + KEPT_S
        return self.latest


def _target(state: PodState) -> _Target:
    secret = [str(p) for p in held.volume_paths(state) if held.reach(state, p)]
    memory = frozenset(Path(p).name for p in (*in_memory(state), *secret))
    shim = state.handle.pid if state.handle is not None and state.sandbox else 0
    pod = state.pod
    spec = state.pod['spec']
    raw = volumes_used_as(pod, 'volumeDevices')  # they have no file system to measure
    wanted = {v['name']: claims.name_of(pod, v) for v in spec.get('volumes') or () if v['name'] not in raw}
    return _Target(state.uid, state.paths.root, spec, shim, memory, {v: c for v, c in wanted.items() if c})


def _look(at: datetime, data_dir: Path, targets: Iterable[_Target]) -> Found:
    """Measure the disk usage of the node and the pods. Blocks."""
    node = space(data_dir)
    number = os.stat(data_dir).st_dev
    return Found(at, node, _device(f'{os.major(number)}:{os.minor(number)}'), {t.uid: _pod(node, t) for t in targets})


def _device(number: str) -> str:
    """The name of the device with this `major:minor` number in the mount table; empty if it is not listed."""
    lines = (line.split() for line in host.read_file('/proc/self/mountinfo').decode().splitlines())
    return next((row[row.index('-') + 2] for row in lines if row[2] == number), '')


def _as_mounted(t: _Target, path: Path) -> Path | str:
    """The path by which the agent sees a claim's volume, which may be mounted only in the shim's namespace."""
    if not t.shim:
        return path
    return f'/proc/{t.shim}/root{os.readlink(path) if presence.is_symlink(path) else path}'


def _pod(node: Space, t: _Target) -> PodSpace:
    names = [c['name'] for c, _ in containers_of(t.spec)]
    volumes = {}
    claimed = {}
    on_disk = set()
    for volume in t.spec.get('volumes') or ():
        name = volume['name']
        path = t.root / 'volumes' / volume['name']
        if name in t.claims:
            with contextlib.suppress(OSError):  # it is not mounted, or gone from the host
                claimed[name] = t.claims[name], space(_as_mounted(t, path))
        elif volume.keys() & {'hostPath', 'csi', 'persistentVolumeClaim', 'ephemeral'}:
            continue
        elif name in t.memory:
            with contextlib.suppress(OSError):  # it has just ended, or this agent may not look into it
                volumes[name] = space(f'/proc/{t.shim}/cwd/volumes/{name}')
        else:
            volumes[name] = node.part(*disk_usage(path))
            on_disk.add(name)
    return PodSpace(
        {n: node.part(*disk_usage(t.root / 'containers' / n)) for n in names},
        {n: node.part(*disk_usage(t.root / 'logs' / n)) for n in names},
        volumes,
        frozenset(on_disk),
        claimed,
    )
