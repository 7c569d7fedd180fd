"""The root directory of another private node of this machine, as far as it lies on disk.

That node need not run. Its pods can put links anywhere in it, so each path is resolved inside the directory.
"""

import contextlib
import errno
import os
import socket
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path, PurePosixPath

from knode.node.errors import VolumeError
from knode.node.linux import userns
from knode.node.linux.asroot import ChildFailed, RootCall
from knode.runtime.node_root import CreateIfMissing, OpenedPath
from knode.runtime.shim.mounts import open_within
from knode.runtime.tracer.filesystem import stored


@dataclass(frozen=True, slots=True)
class SiblingRoot:
    """Opens paths as a `NodeRoot` does, but without the node's mounts."""

    directory: Path
    is_on_disk: Callable[[PurePosixPath], bool]
    """Whether a resolved path is one of the directory's own. The others are mount points, and count as missing."""

    def outside(self, path: str) -> Path:
        return self.directory / path.lstrip('/')

    @contextlib.asynccontextmanager
    async def open(self, path: str, missing: CreateIfMissing = '') -> AsyncIterator[OpenedPath]:
        """Open a path. missing: what to create if it does not exist. Raises OSError, VolumeError."""
        root = str(self.directory.resolve())
        ids = userns.in_use() if missing else None
        opening = partial(_open, root, path, missing, has_notes=bool(ids and ids.has_notes))
        try:
            fd = opening()
        except PermissionError:  # a container's user has closed a directory on the way
            fd = await _open_as_root(opening)
        try:
            resolved = '/' / PurePosixPath(os.readlink(f'/proc/self/fd/{fd}')).relative_to(root)
            if not self.is_on_disk(resolved):
                raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
            yield OpenedPath(fd, str(resolved))
        finally:
            os.close(fd)


def _open(root: str, path: str, missing: CreateIfMissing, *, has_notes: bool) -> int:
    try:
        return open_within(root, path)
    except FileNotFoundError:
        if not missing:
            raise
    wanted = PurePosixPath(path)
    parent = _open(root, str(wanted.parent), 'directory' if missing == 'directory' else '', has_notes=has_notes)
    try:
        if missing == 'directory':
            os.mkdir(wanted.name, dir_fd=parent)
        else:
            os.mknod(wanted.name, dir_fd=parent)
    finally:
        os.close(parent)
    with contextlib.ExitStack() as on_failure:
        made = open_within(root, path)
        on_failure.callback(os.close, made)
        os.chmod(f'/proc/self/fd/{made}', 0o755 if missing == 'directory' else 0o644)
        if has_notes:
            stored.give_to_root(f'/proc/self/fd/{made}')
        on_failure.pop_all()
    return made


async def _open_as_root(opening: Callable[[], int]) -> int:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        try:
            await RootCall(userns.in_use(), partial(_send, opening, theirs.fileno()), fds=[theirs.fileno()]).run()
        except ChildFailed as e:
            raise VolumeError(str(e)) from e
        return socket.recv_fds(ours, 1, 1, socket.MSG_CMSG_CLOEXEC)[1][0]


def _send(opening: Callable[[], int], connection: int) -> None:
    with socket.fromfd(connection, socket.AF_UNIX, socket.SOCK_STREAM) as parent:
        socket.send_fds(parent, [b'.'], [opening()])
