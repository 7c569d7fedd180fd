"""Applies the entries of a layer's archive to a root directory that shows the layers below.

Source: containerd's archive/tar.go, the OCI layer format.
"""

import os
import stat
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

from knode.images.layers import tar
from knode.images.layers.errors import LayerError
from knode.images.layers.roots import OWNER, Owner, Root, is_image_attribute
from knode.node.linux import host
from knode.runtime.tracer.filesystem.layers import OPAQUE_MARKER, WHITEOUT_PREFIX

AUFS = '.wh..wh.'
BLOCK_BYTES = 4096


class Entries(Protocol):
    """The entries of a layer, in the order of its archive."""

    def __iter__(self) -> Iterator[tar.TarEntry]: ...

    def content(self) -> Iterator[bytes]:
        """The content of the current entry, in chunks."""


@dataclass(slots=True)
class Applied:
    """Statistics of an unpacked layer."""

    entries: int = 0
    bytes: int = 0
    """Approximate disk usage."""
    devices: int = 0
    """The number of device nodes, which are skipped. The runtime provides /dev."""
    unmapped: int = 0
    """The number of entries whose user or group this node has no id for; root takes its place."""


@dataclass(slots=True)
class Applier:
    """Writes the entries of one archive into a root directory."""

    root: Root
    entries_max: int
    set_owner: Callable[[str, Owner], bool] | None = None
    """Replaces `Root.set_owner`, for a caller that chooses other owners."""
    done: Applied = field(default_factory=Applied)
    _made: set[str] = field(default_factory=set)
    """Paths of this layer, with their parents."""
    _emptied: set[str] = field(default_factory=set)
    _devices: set[str] = field(default_factory=set)
    _directories: dict[str, float] = field(default_factory=dict)
    """The directories' modification times. They are set last, because every new entry changes them."""
    _parent: str = ''
    """The most recent parent directory, which is known to exist."""

    def apply(self, reader: Entries) -> Applied:
        """Apply all entries of a layer. Raises LayerError, OSError."""
        for entry in reader:
            self._count(entry.size)
            path = _absolute(entry.name)
            parent, base = os.path.split(path)
            if not base and entry.kind != tar.DIRECTORY:
                raise LayerError('an entry replaces the root directory')
            if parent != self._parent:
                self._make_parents(parent)
            if base.startswith(WHITEOUT_PREFIX):
                self._remove(parent, base)
            else:
                self._made.add(path)
                self._make(path, entry, reader)
        for path, mtime in self._directories.items():
            if self.root.kind(path) == stat.S_IFDIR:
                self.root.set_time(path, _nanoseconds(mtime))
        return self.done

    def _count(self, size: int) -> None:
        self.done.entries += 1
        self.done.bytes += BLOCK_BYTES + size // BLOCK_BYTES * BLOCK_BYTES
        if self.done.entries > self.entries_max:
            raise LayerError(f'the layer has more than {self.entries_max} entries, the limit for its packed size')

    def _make_parents(self, directory: str) -> None:
        """Create missing parent directories. They count as entries even if the archive does not list them."""
        self._parent = path = directory
        while path not in self._made:
            self._made.add(path)
            path = os.path.dirname(path)
        missing = self._missing(directory)
        if missing and self.root.kind(missing[0]) == stat.S_IFLNK:  # it leads to a directory that is yet to be made
            missing = self._missing(self.root.resolve(directory))
        for path in missing:
            self.root.create(path, partial(os.mkdir, mode=0o755))

    def _missing(self, directory: str) -> list[str]:
        """List the parts of a path that are no directories yet, from the top."""
        missing = []
        while not self.root.leads_to_directory(directory):
            self._count(0)
            missing.append(directory)
            directory = os.path.dirname(directory)
        return missing[::-1]

    def _remove(self, parent: str, base: str) -> None:
        if base == OPAQUE_MARKER:
            self._empty(parent)
        elif base.removeprefix(WHITEOUT_PREFIX) in {'', '.', '..'}:
            raise LayerError('a whiteout names no file')
        elif not base.startswith(AUFS):
            self.root.delete(os.path.join(parent, base.removeprefix(WHITEOUT_PREFIX)))
        self._parent = ''

    def _empty(self, directory: str) -> None:
        """Remove the files of lower layers from a directory. The opaque marker may follow this layer's own entries."""
        if directory in self._emptied:
            return
        self._emptied.add(directory)
        for name in self.root.names(directory):
            path = os.path.join(directory, name)
            if path not in self._made:
                self.root.delete(path)
            elif self.root.kind(path) == stat.S_IFDIR:
                self._empty(path)

    def _make(self, path: str, entry: tar.TarEntry, reader: Entries) -> None:
        links_to_device = entry.kind == tar.HARD_LINK and _absolute(entry.link) in self._devices
        if entry.kind in {tar.CHARACTER, tar.DEVICE} or links_to_device:
            self._devices.add(path)
            self.done.devices += 1
            return
        try:
            self._create(path, entry, reader)
        except FileExistsError:
            self.root.delete(path)
            self._parent = ''
            self._create(path, entry, reader)
        self._set_metadata(path, entry)

    def _create(self, path: str, entry: tar.TarEntry, reader: Entries) -> None:
        """Create the file for an entry. Raises FileExistsError before any of its content is read."""
        match entry.kind:
            case tar.FILE:
                file = self.root.create(path, open_new)
                try:
                    for piece in reader.content():
                        host.write_all(file, piece)
                finally:
                    os.close(file)
            case tar.DIRECTORY:
                if self.root.kind(path) != stat.S_IFDIR:
                    self.root.create(path, os.mkdir)
                self._directories[path] = entry.mtime
            case tar.LINK:
                self.root.create(path, partial(os.symlink, os.fsdecode(entry.link)))
            case tar.HARD_LINK:
                self.root.link(_absolute(entry.link), path)
            case tar.FIFO:
                self.root.create(path, os.mkfifo)
            case _:
                raise LayerError(f'the layer has an entry of unknown kind {entry.kind!r}')

    def _set_metadata(self, path: str, entry: tar.TarEntry) -> None:
        """Give a file its owner, attributes, mode and time. The owner comes first, since chown clears set-uid bits.

        As in containerd, those of a hard link replace the file's.
        """
        set_owner = self.set_owner or self.root.set_owner
        if not set_owner(path, (entry.uid, entry.gid)):
            self.done.unmapped += 1
        for key, value in entry.xattrs.items():
            name = os.fsdecode(key)
            if is_image_attribute(name) and name != OWNER:
                self.root.set_attribute(path, name, value)
        is_link = self.root.kind(path) == stat.S_IFLNK if entry.kind == tar.HARD_LINK else entry.kind == tar.LINK
        if not is_link:
            self.root.set_mode(path, entry.mode)
        if entry.kind != tar.DIRECTORY:
            self.root.set_time(path, _nanoseconds(entry.mtime))


def open_new(path: str, mode: int = 0o600) -> int:
    """Create a regular file, and return a descriptor for writing. Raises FileExistsError, also for a link."""
    return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)


def _absolute(name: bytes) -> str:
    return os.path.normpath('/' + os.fsdecode(name)).replace('//', '/')


def _nanoseconds(mtime: float) -> int:
    """Convert an entry's time, and clamp it to the range of file systems."""
    seconds, fraction = divmod(min(max(mtime, 0.0), 2.0**33), 1)
    return int(seconds) * 10**9 + int(fraction * 10**9)
