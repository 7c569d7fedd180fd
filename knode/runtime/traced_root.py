"""The root directory of a private node whose containers are traced.

Nothing can be mounted there. The node's mounts are a table, by which the agent resolves paths, and each container gets
those that lie inside its host paths. /dev, /proc and /sys are the machine's in the table. The tracer replaces them for
containers that are not privileged.
"""

import contextlib
import errno
import os
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path

from kcore import presence
from knode.node.linux.walk import LINKS_MAX
from knode.runtime.driver import Mount
from knode.runtime.node_root import CreateIfMissing, NodeRoot, OpenedPath
from knode.runtime.shim import kernel_paths
from knode.runtime.tracer.filesystem import stored

TOP = Path('/')
SHM = '/dev/shm'  # noqa: S108 — the node's own
SHM_DIRECTORY = 'dev-shm'
"""The directory beside the root that is the node's /dev/shm."""


class TracedNodeRoot(NodeRoot):
    """A `NodeRoot` without a mount namespace."""

    @property
    def can_show_pods(self) -> bool:
        return False

    @contextlib.asynccontextmanager
    async def open(self, path: str, missing: CreateIfMissing = '') -> AsyncIterator[OpenedPath]:
        await self.prepare()
        resolved = self._make(path, missing)
        fd = os.open(self._locate(resolved).source, os.O_PATH)
        try:
            yield OpenedPath(fd, str(resolved))
        finally:
            os.close(fd)

    async def remove_directories(self, paths: Sequence[str]) -> None:
        await self.prepare()
        for path in paths:
            with contextlib.suppress(FileNotFoundError):
                os.rmdir(self._locate(self._resolve(path)).source)

    async def prepare(self) -> None:
        self._forget_if_moved()
        self._populate()

    def _forget_if_moved(self) -> None:
        """Empty the table if the source of a `--mount` leads elsewhere now, because a link has changed."""
        if any(os.path.realpath(source) != real for source, real in self._followed.items()):
            self._followed.clear()
            del self._table
            self._populated = False

    def container_mounts(self, mount: Mount, path: str) -> list[Mount]:
        self._populate()
        top = self._make(f'{path}/{mount.sub_path}', 'directory' if mount.sub_path else '')
        if not top.is_relative_to(self._resolve(path)):
            raise OSError(errno.EXDEV, 'the subPath leads out of its volume', mount.sub_path)
        inner = [found for target, found in self._table.items() if top in target.parents]
        return [
            Mount(
                m.source,
                str(mount.target / Path(m.target).relative_to(top)),
                mount.read_only or m.read_only,
                no_exec=mount.no_exec,
                is_resolved=True,
                is_device=mount.is_device,
                has_data=not mount.is_device,
            )
            for m in (self._locate(top), *inner)
        ]

    def mount_points(self) -> list[Path]:
        return [*super().mount_points(), *(Path(source) for source, _, _ in self._contents()['mounts'])]

    @cached_property
    def _followed(self) -> dict[str, str]:
        """Where the source of each `--mount` has led when the table was filled."""
        return {}

    @cached_property
    def _table(self) -> dict[Path, Mount]:
        """The node's mounts, by their paths in the node. `_populate` adds all but the root itself."""
        return {TOP: Mount(os.path.realpath(self.directory), '/')}

    def _populate(self) -> None:
        """Create the files that the root lacks, and fill the table of mounts. Raises OSError."""
        if self._populated:
            return
        contents = self._contents()
        for path in (*contents['directories'], '/var/log'):
            self._make(path, 'directory')
        self.outside(str(self._make('/tmp', 'directory'))).chmod(0o1777)  # noqa: S108 — the node's own
        for path, link in contents['links'].items():
            if not os.path.lexists(self.outside(path)):
                self.outside(path).symlink_to(link)
        self._write_etc()
        for source, path, read_only in contents['mounts']:
            target = self._resolve(path)
            for covered in [known for known in self._table if target in known.parents]:
                del self._table[covered]
            if self._locate(target).source == str(self._table[TOP].source / target.relative_to(TOP)):
                self._make_mount_point(target, source)
            self._table[target] = Mount(os.path.realpath(source), str(target), read_only)
            if source == path == '/dev':
                self._table[Path(SHM)] = Mount(self._make_shared_memory(), SHM)
        self._followed.update({mount.machine: os.path.realpath(mount.machine) for mount in self._mounts})
        self._populated = True
        self.used.set()

    def _make_shared_memory(self) -> str:
        directory = self.directory.with_name(SHM_DIRECTORY)
        self._env.disk.mkdir(directory, 0o700)
        directory.chmod(0o1777)
        return os.path.realpath(directory)

    def _make_mount_point(self, target: Path, source: str) -> None:
        """Create what a mount covers. Without it, a container could not mount a directory above it read-only."""
        is_file = os.path.exists(source) and not os.path.isdir(source)
        self._make(str(target.parent), 'directory')
        self._make(str(target), 'file' if is_file else 'directory')

    def _locate(self, path: Path) -> Mount:
        """The file of the machine that a path of the node without links stands for."""
        mount = next(self._table[above] for above in (path, *path.parents) if above in self._table)
        return replace(mount, source=str(mount.source / path.relative_to(mount.target)), target=str(path))

    def _resolve(self, path: str) -> Path:
        """A path of the node, with its links resolved inside the node. Raises OSError."""
        resolved = TOP
        waiting = list(Path(path).parts)
        links = 0
        while waiting:
            step = Path(os.path.normpath(resolved / waiting.pop(0).replace('//', '/')))
            source = Path(self._locate(step).source)
            if not presence.is_symlink(source):
                resolved = step
                continue
            links += 1
            if links > LINKS_MAX:
                raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
            waiting[:0] = source.readlink().parts
        return resolved

    def _make(self, path: str, missing: CreateIfMissing) -> Path:
        """Resolve a path, and create it as `missing` says if it does not exist. Raises OSError."""
        resolved = self._resolve(path)
        found = self._locate(resolved)
        if not missing or os.path.exists(found.source):
            return resolved
        kernel_paths.check_new(str(resolved), self._own)
        if found.read_only:
            raise OSError(errno.EROFS, os.strerror(errno.EROFS), path)
        source = Path(found.source)
        new = [path for path in (source, *source.parents) if not presence.exists(path)]
        if missing == 'directory':
            os.makedirs(found.source, 0o755, exist_ok=True)
        else:
            source.touch(0o644)
        for made in new:
            stored.give_to_root(made)
        return resolved
