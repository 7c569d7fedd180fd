"""The root directory of a node in the private mode: what `hostPath`, `local` volumes and CSI drivers call `/`.

Its files lie in the agent's data directory. Its mounts exist only in a namespace (`knode.runtime.shim.node_root`) that
the agent cannot enter, so forks of the zygote open paths for it. They resolve every link inside the root.
The namespace is made when the first pod needs it.

It has its own /etc/machine-id, which is the `machineID` of its Node, and its own /dev/shm. /sys is the machine's, so
/sys/class/net lists the machine's interfaces. Only privileged containers get the machine's /dev and /proc there
(`knode.runtime.shim.host_paths`). The machine's programs are there for `kubectl debug node/NAME` and `chroot /host`.
"""

import asyncio
import contextlib
import errno
import glob
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any, Literal, NamedTuple

import structlog

from kcore import presence
from kcore.contracts import nodemounts
from kcore.env import Env
from knode.node.config import NodeConfig
from knode.node.errors import ShimError
from knode.runtime import node_etc
from knode.runtime.driver import Handle, Mount
from knode.runtime.kubelet_paths import KUBELET_PODS
from knode.runtime.shim.contract import NODE_ROOT_FD, OF_KERNEL
from knode.runtime.shim.liveness import is_running
from knode.runtime.shim.state import STATE_FILE, latest
from knode.runtime.shim_client import ShimConnection

log = structlog.get_logger('knode.node_root')

Ask = Callable[[dict[str, Any], int], Awaitable[tuple[ShimConnection, Any]]]
"""Runs an operation in a mount namespace, or -1 for none. Its process lives until the connection is closed."""
CreateIfMissing = Literal['directory', 'file', '']

KUBELET_DIR = '/var/lib/kubelet'
DIRECTORIES = (
    '/boot',
    '/etc/cni/net.d',
    '/etc/default',
    '/etc/kubernetes',
    '/etc/modprobe.d',
    '/etc/modules-load.d',
    '/etc/pki',
    '/etc/sysctl.d',
    '/etc/systemd/system',
    '/home',
    '/mnt',
    '/opt/cni/bin',
    '/root',
    '/run/lock',
    '/srv',
    '/usr/lib/modules',
    '/usr/local/bin',
    '/usr/src',
    '/var/lib/dbus',
    '/var/tmp',  # noqa: S108 — the node's own
    *(f'{KUBELET_DIR}/{name}' for name in ('device-plugins', 'plugins', 'plugins_registry', 'pod-resources', 'pods')),
)
LINKS = {
    '/bin': 'usr/bin',
    '/etc/mtab': '../proc/self/mounts',
    '/lib': 'usr/lib',
    '/lib64': 'usr/lib64',
    '/sbin': 'usr/sbin',
    '/var/lib/dbus/machine-id': '../../../etc/machine-id',
    '/var/lock': '../run/lock',
    '/var/run': '../run',
}
READ_ONLY = (
    '/boot', '/etc/*-release', '/etc/alternatives', '/etc/debian_version', '/etc/localtime', '/etc/pki/ca-trust',
    '/etc/pki/tls/cert.pem', '/etc/pki/tls/certs', '/etc/protocols', '/etc/services', '/etc/ssl/certs', '/etc/timezone',
    '/lib/modules', '/usr/bin', '/usr/lib/*-linux-gnu', '/usr/lib/ld-*', '/usr/lib/os-release', '/usr/lib64',
    '/usr/sbin', '/usr/share/ca-certificates', '/usr/share/zoneinfo', '/usr/src',
)  # fmt: skip
"""The machine's paths that a node shows read-only. The programs are for `kubectl debug node` and `chroot /host`."""


def _shown() -> list[str]:
    return [path for pattern in READ_ONLY for path in glob.glob(pattern) if os.path.exists(path)]


def _identities(paths: Iterable[str]) -> dict[str, tuple[int, int] | None]:
    """The device and the inode of each path; None if it cannot be reached. Blocks."""
    found: dict[str, tuple[int, int] | None] = dict.fromkeys(paths)
    for path in found:
        with contextlib.suppress(OSError):  # its mount fails with the reason
            status = os.stat(path)
            found[path] = status.st_dev, status.st_ino
    return found


def misfit(mounts: Sequence[nodemounts.NodeMount]) -> str:
    """Why one of these mounts cannot work, as far as the machine's files tell; empty if they all can."""
    sources = {path: path for path in (*OF_KERNEL, *_shown())}
    for mount in sorted(mounts, key=lambda mount: len(mount.node)):
        is_directory = os.path.isdir(mount.machine)
        node = Path(mount.node)
        fits = is_directory or not any(Path(own).is_relative_to(node) for own in DIRECTORIES)
        outer = next((path for path in (node, *node.parents) if str(path) in sources), None)
        if outer:
            covered = sources[str(outer)] / node.relative_to(outer)
            there = next(path for path in (covered, *covered.parents) if os.path.exists(path))
            fits &= presence.is_dir(there) == (is_directory or there != covered)
        if not fits:
            return f'{mount.machine} cannot be mounted at {node}: a file and a directory cannot cover each other'
        sources[mount.node] = mount.machine
    return ''


class OpenedPath(NamedTuple):
    """An open file or directory of a node's root directory."""

    fd: int
    """An O_PATH descriptor."""
    path: str
    """The path in the node, without links."""

    @property
    def pinned(self) -> str:
        """A path by which this process, and a child that inherits `fd`, reach the file."""
        return f'/proc/self/fd/{self.fd}'


class NodeRoot:
    """The root directory of a private node, with its mounts."""

    def __init__(
        self, config: NodeConfig, env: Env, ask: Ask, *, machine_id: str, logs: Path, name_server: str = ''
    ) -> None:
        """logs: the directory with `pods` and `containers`. name_server: the address for the node's resolv.conf."""
        self.directory = config.data_dir / 'root'
        self.ipc = config.data_dir / 'ipc-namespace'
        """An empty file, to which the node's IPC namespace is bound in its mount namespace."""
        self.namespace = -1
        """The descriptor of the mount namespace, once an operation has run."""
        self.used = asyncio.Event()
        """Set when the directory exists."""
        self._mounts = [nodemounts.parse(text) for text in config.node_mounts]
        self._own = [mount.node for mount in self._mounts if mount.machine != mount.node]
        """The paths at which a `--mount` shows something else than the machine has there."""
        self._config = config
        self._env = env
        self._ask = ask
        self._etc = node_etc.contents(config.name, machine_id, name_server)
        self._logs = logs
        self._populating = asyncio.Lock()
        self._populated = False
        self._failed: dict[str, str] = {}
        """What is wrong with each target whose mount has failed."""
        self._sources: dict[str, tuple[int, int] | None] = {}
        """The identities that the sources had when they were mounted. A mounted inode's number is not reused."""
        if env.disk.exists(self.directory):
            self.used.set()

    def outside(self, path: str) -> Path:
        """Where a resolved path of the node lies in the mount namespace."""
        return self.directory / path.lstrip('/')

    def inside(self, link: Path) -> str:
        """The path in the node to which a pod's volume leads; empty for other volumes."""
        if presence.is_symlink(link) and link.readlink().is_relative_to(self.directory):
            return str('/' / link.readlink().relative_to(self.directory))
        return ''

    def container_mounts(self, mount: Mount, path: str) -> list[Mount]:
        """The mounts that show a container this path of the node as `mount` asks. Raises OSError."""
        taken = {*self._failed, *self._own}
        replaced = tuple(top for top in OF_KERNEL if top in taken)
        return [replace(mount, source=path, within=str(self.directory), replaced=replaced)]

    def mount_points(self) -> list[Path]:
        """The places in the directory that lead to files of the machine or of other pods."""
        targets = (KUBELET_PODS, *(target for _, target, _ in self._contents()['mounts']))
        return [*map(self.outside, targets), *map(Path, OF_KERNEL)]

    @contextlib.asynccontextmanager
    async def open(self, path: str, missing: CreateIfMissing = '') -> AsyncIterator[OpenedPath]:
        """Open a path of the node. Raises OSError, ShimError.

        missing:  what to create if it does not exist. `knode.runtime.shim.kernel_paths` says where that is refused.
        """
        await self.prepare()
        for target, problem in self._failed.items():
            if Path(path).is_relative_to(target):
                raise OSError(errno.EIO, problem, path)
        own = [target for target in self._own if target not in self._failed]
        async with self._run({'open': path, 'missing': missing, 'own': own}) as answer:
            fd = os.open(f'/proc/{answer["pid"]}/fd/{answer["fd"]}', os.O_PATH | os.O_CLOEXEC)
        try:
            yield OpenedPath(fd, answer['path'])
        finally:
            os.close(fd)

    async def make_directory(self, path: str) -> None:
        """Create a directory with its parents. Raises OSError, ShimError."""
        async with self.open(path, 'directory'):
            return

    async def remove_directories(self, paths: Sequence[str]) -> None:
        """Remove these directories in turn. Raises OSError if one is not empty or is still mounted, and ShimError."""
        await self.prepare()
        async with self._run({'remove': paths}):
            return

    @property
    def can_show_pods(self) -> bool:
        """Whether `show_pod` works. A directory of the machine in its place may be shared by several nodes."""
        return not any(Path(KUBELET_PODS).is_relative_to(mount.node) for mount in self._mounts)

    async def show_pod(
        self,
        uid: str,
        shim: Handle | None = None,
        volumes: Sequence[Mount] = (),
        links: Mapping[str, str] | None = None,
    ) -> None:
        """Give a pod its directory in /var/lib/kubelet/pods; idempotent. Raises OSError, ShimError.

        volumes:  mounts from the namespace of `shim` to paths of the node.
        links:    the target of each link to make, by its path in the node.
        """
        await self.prepare()
        described = {'shim': shim and asdict(shim), 'volumes': volumes, 'links': links or {}}
        async with self._run({'show': f'{KUBELET_PODS}/{uid}', **described}):
            return

    def has_pod(self, uid: str) -> bool:
        """Whether a pod has a directory in /var/lib/kubelet/pods."""
        return os.path.lexists(self.outside(f'{KUBELET_PODS}/{uid}'))

    async def hide_pod(self, uid: str) -> None:
        """Undo `show_pod`. Raises OSError, ShimError."""
        await self.prepare()
        async with self._run({'hide': f'{KUBELET_PODS}/{uid}'}):
            return

    async def prepare(self) -> None:
        """Find or make the namespace, and mount again each source that was replaced. Raises OSError, ShimError."""
        async with self._populating:
            if self._populated and self._sources == await self._env.disk.offload(_identities, self._sources):
                return
            self._env.disk.mkdir(self.directory, 0o755)
            self._write_etc()
            if self.namespace < 0:
                self.namespace = self._kept_by_shims()
            contents = self._contents()
            sources = await self._env.disk.offload(_identities, [source for source, _, _ in contents['mounts']])
            async with self._run({'contents': contents}) as answer:
                namespace = os.open(f'/proc/{answer["pid"]}/ns/mnt', os.O_RDONLY | os.O_CLOEXEC)
            self._failed.clear()
            for source, target, _ in contents['mounts']:
                why = answer['failed'].get(target)
                if why:
                    log.warning('mount failed', source=source, target=target, err=why)
                    self._failed[target] = f'the mount of {source} at {target} has failed: {why}'
            if self.namespace < 0:
                self.namespace = namespace
            else:  # requests that wait for the zygote have the old number
                os.dup2(namespace, self.namespace, inheritable=False)
                os.close(namespace)
            self._sources = sources
            self._populated = True
            self.used.set()

    def close(self) -> None:
        """Let go of the namespace. It lasts while a pod uses it."""
        if self.namespace >= 0:
            os.close(self.namespace)
        self.namespace = -1
        self._populated = False

    @contextlib.asynccontextmanager
    async def _run(self, operation: dict[str, Any]) -> AsyncIterator[dict[str, Any]]:
        try:
            connection, answer = await self._ask({'root': str(self.directory), **operation}, self.namespace)
        except ShimError as e:
            raise ShimError(f"the node's root directory: {e}") from e
        with contextlib.closing(connection):
            if 'errno' in answer:
                self._populated &= answer['path'] is not None  # else the namespace could not be entered
                raise OSError(answer['errno'], os.strerror(answer['errno']), answer['path'])
            yield answer

    def _write_etc(self) -> None:
        try:
            node_etc.write(self.directory, self._etc)
        except OSError as e:  # a pod may have given the directory away, and other paths still work
            log.warning("files of the node's /etc not written", err=str(e))

    def _kept_by_shims(self) -> int:
        """The namespace of the pods that an earlier agent has started; -1 if none of them is left."""
        for path in self._config.data_dir.glob(f'pods/*/{STATE_FILE}'):
            with contextlib.suppress(OSError, ValueError):  # this shim has ended, or does not use the root
                shim = latest(self._env.disk.read(path))
                kept = f'/proc/{shim["pid"]}/fd/{NODE_ROOT_FD}'
                if is_running(shim['pid'], shim['start_ticks'], path.parent) and os.readlink(kept).startswith('mnt:'):
                    return os.open(kept, os.O_RDONLY | os.O_CLOEXEC)
        return -1

    def _contents(self) -> dict[str, Any]:
        mounts = [
            *((path, path, False) for path in OF_KERNEL),
            *((path, path, True) for path in _shown()),
            (str(self._logs / 'pods'), '/var/log/pods', True),  # the agent and the shims follow its paths
            (str(self._logs / 'containers'), '/var/log/containers', False),
            *(tuple(mount) for mount in sorted(self._mounts, key=lambda mount: len(mount.node))),
        ]
        return {'links': LINKS, 'directories': DIRECTORIES, 'mounts': mounts, 'own': self._own, 'ipc': str(self.ipc)}
