"""Applies a layer's entries to the root directory of this process, which shows the layers below.

No path or link can lead outside, because the process is in a chroot without /proc.
Source: containerd's archive/tar.go, the OCI layer format.
"""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from knode.images.layers import tar
from knode.images.layers.errors import LayerError

WHITEOUT = b'.wh.'
OPAQUE = b'.wh..wh..opq'
AUFS = b'.wh..wh.'
BLOCK_BYTES = 4096
KEPT_XATTRS = (b'user.', b'security.capability')
OVERLAY_XATTRS = b'user.overlay.'
"""Extended attributes with this prefix are dropped, because they control overlayfs itself."""
OWNER = 'user.kubeling.owner'
"""The extended attribute `UID:GID` of a file that could not get this owner. A saved cluster takes it to other nodes."""


@dataclass(slots=True)
class Applied:
    """Statistics of an unpacked layer."""

    entries: int = 0
    bytes: int = 0
    """Approximate disk usage."""
    devices: int = 0
    """Device nodes, which are skipped. The runtime provides /dev."""
    unmapped: int = 0
    """Entries whose user or group this node has no id for; root takes its place."""


def _chown(path: bytes, uid: int, gid: int) -> bool:
    """Give a file its owner. Returns False if this node lacks one of the ids."""
    try:
        os.chown(path, uid, gid, follow_symlinks=False)
    except OSError as e:
        if e.errno not in {errno.EINVAL, errno.EOVERFLOW}:
            raise
        return False
    return True


@dataclass(slots=True)
class Applier:
    """Writes a layer's entries. With `own` it gives files their owners, which needs more than one user id."""

    own: bool
    entries_max: int
    chown: Callable[[bytes, int, int], bool] = _chown
    done: Applied = field(default_factory=Applied)
    _made: set[bytes] = field(default_factory=set)
    """Paths of this layer, with their parents."""
    _emptied: set[bytes] = field(default_factory=set)
    _devices: set[bytes] = field(default_factory=set)
    _directories: dict[bytes, float] = field(default_factory=dict)
    """The directories' modification times. They are set last, because every new entry changes them."""
    _parent: bytes = b''
    """The most recent parent directory, which is known to exist."""

    def apply(self, reader: tar.TarReader) -> Applied:
        """Apply all entries of a layer. Raises LayerError, OSError."""
        for entry in reader:
            self._count(entry.size)
            path = _absolute(entry.name)
            parent, base = os.path.split(path)
            if not base and entry.kind != tar.DIRECTORY:
                raise LayerError('an entry replaces the root directory')
            if parent != self._parent:
                self._make_parents(parent)
            if base.startswith(WHITEOUT):
                self._remove(parent, base)
            else:
                self._made.add(path)
                self._make(path, entry, reader)
        for path, mtime in self._directories.items():
            if os.path.isdir(path) and not os.path.islink(path):
                _set_time(path, mtime)
        return self.done

    def _count(self, size: int) -> None:
        self.done.entries += 1
        self.done.bytes += BLOCK_BYTES + size // BLOCK_BYTES * BLOCK_BYTES
        if self.done.entries > self.entries_max:
            raise LayerError(f'the layer has more than {self.entries_max} entries, the limit for its packed size')

    def _make_parents(self, directory: bytes) -> None:
        """Create missing parent directories. They count as entries even if the archive does not list them."""
        self._parent = path = directory
        while path not in self._made:
            self._made.add(path)
            path = os.path.dirname(path)
        missing = self._missing(directory)
        if missing and os.path.islink(missing[0]):  # it leads to a directory that is yet to be made
            missing = self._missing(os.path.realpath(directory))
        for path in missing:
            os.mkdir(path, 0o755)

    def _missing(self, directory: bytes) -> list[bytes]:
        """The directory and its parents, as far as they are no directories yet, from the top."""
        missing = []
        while not os.path.isdir(directory):
            self._count(0)
            missing.append(directory)
            directory = os.path.dirname(directory)
        return missing[::-1]

    def _remove(self, parent: bytes, base: bytes) -> None:
        if base == OPAQUE:
            self._empty(parent)
        elif base.removeprefix(WHITEOUT) in {b'', b'.', b'..'}:
            raise LayerError('a whiteout names no file')
        elif not base.startswith(AUFS):
            _delete(os.path.join(parent, base.removeprefix(WHITEOUT)))
        self._parent = b''

    def _empty(self, directory: bytes) -> None:
        """Remove what lower layers put there. The opaque marker may follow this layer's own entries."""
        if directory in self._emptied:
            return
        self._emptied.add(directory)
        for entry in list(os.scandir(directory)):
            if entry.path not in self._made:
                _delete(entry.path)
            elif entry.is_dir(follow_symlinks=False):
                self._empty(entry.path)

    def _make(self, path: bytes, entry: tar.Entry, reader: tar.TarReader) -> None:
        if entry.kind in {tar.CHARACTER, tar.DEVICE} or (
            entry.kind == tar.HARD_LINK and _absolute(entry.link) in self._devices
        ):
            self._devices.add(path)
            self.done.devices += 1
            return
        try:
            self._create(path, entry, reader)
        except FileExistsError:
            _delete(path)
            self._parent = b''
            self._create(path, entry, reader)
        if entry.kind != tar.HARD_LINK:
            self._set_metadata(path, entry)

    def _create(self, path: bytes, entry: tar.Entry, reader: tar.TarReader) -> None:
        """Create the file for an entry. Raises FileExistsError before any of its content is read."""
        match entry.kind:
            case tar.FILE:
                file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
                try:
                    for piece in reader.content():
                        _write(file, piece)
                finally:
                    os.close(file)
            case tar.DIRECTORY:
                if os.path.islink(path) or not os.path.isdir(path):
                    os.mkdir(path)
                self._directories[path] = entry.mtime
            case tar.LINK:
                os.symlink(entry.link, path)
            case tar.HARD_LINK:
                os.link(_absolute(entry.link), path, follow_symlinks=False)
            case tar.FIFO:
                os.mkfifo(path)
            case _:
                raise LayerError(f'the layer has an entry of unknown kind {entry.kind!r}')

    def _set_metadata(self, path: bytes, entry: tar.Entry) -> None:
        """Set the owner first, then the rest, because chown clears set-uid bits and file capabilities."""
        if entry.kind == tar.DIRECTORY:
            with suppress(OSError):  # only a lower layer can have given it one
                os.removexattr(path, OWNER)
        is_owned = self.chown(path, entry.uid, entry.gid) if self.own else not (entry.uid or entry.gid)
        if self.own and not is_owned:
            self.done.unmapped += 1
            if not self.chown(path, entry.uid, -1):
                self.chown(path, -1, entry.gid)
        if entry.kind != tar.LINK:
            os.chmod(path, entry.mode)
        for name, value in entry.xattrs.items():
            if name.startswith(KEPT_XATTRS) and not name.startswith(OVERLAY_XATTRS):
                _set_xattr(path, name, value)
        if not is_owned:
            _set_xattr(path, OWNER.encode(), b'%d:%d' % (entry.uid, entry.gid))
        if entry.kind != tar.DIRECTORY:
            _set_time(path, entry.mtime)


def _absolute(name: bytes) -> bytes:
    return os.path.normpath(b'/' + name).replace(b'//', b'/')


def _write(file: int, data: bytes) -> None:
    view = memoryview(data)
    while view:
        view = view[os.write(file, view) :]


def _set_xattr(path: bytes, name: bytes, value: bytes) -> None:
    """Set an extended attribute. Unsupported ones are skipped, as in other runtimes."""
    try:
        os.setxattr(path, name, value, follow_symlinks=False)
    except OSError as e:
        if e.errno not in {errno.EPERM, errno.ENOTSUP, errno.EINVAL}:
            raise


def _set_time(path: bytes, mtime: float) -> None:
    """The time is clamped to the file system's range."""
    seconds = min(max(mtime, 0.0), 2.0**33)
    os.utime(path, (seconds, seconds), follow_symlinks=False)


def _delete(path: bytes) -> None:
    """Remove a file or a tree, if it exists."""
    if os.path.isdir(path) and not os.path.islink(path):
        shutil.rmtree(path)
    elif os.path.lexists(path):
        os.unlink(path)
