"""Reads an unpacked layer as if it were its archive, so that it can be unpacked again in the other form.

A node that changes its sandbox keeps its loaded images in this way. They cannot be pulled again.
"""

import os
import stat
from collections.abc import Iterator
from functools import partial

from knode.images.layers import changes, tar
from knode.images.layers.plain import PlainRoot
from knode.images.layers.roots import OWNER, DirectoryRoot, Owner, attribute_names
from knode.images.layers.stream import CHUNK_BYTES
from knode.node.linux.userns import UserIdMode

_KINDS = {stat.S_IFREG: tar.FILE, stat.S_IFDIR: tar.DIRECTORY, stat.S_IFLNK: tar.LINK, stat.S_IFIFO: tar.FIFO}


class UnpackedLayer:
    """The entries of an unpacked layer. They are listed at once, and their content can be read after a chroot."""

    def __init__(self, directory: str, ids: UserIdMode) -> None:
        """List the layer in a directory.

        ids: the kind of user ids with which the layer was unpacked. Raises OSError.
        """
        self._files = PlainRoot([directory]) if ids is UserIdMode.TRACED else DirectoryRoot(directory)
        self._fd = os.open(directory, os.O_PATH)
        self._first_names: dict[int, bytes] = {}
        self._current = b''
        listing = changes.of_plain if ids is UserIdMode.TRACED else changes.of_overlay
        self._entries = [
            _marker(name) if is_marker else self._entry(name) for name, is_marker in changes.walk(directory, listing)
        ]

    def __iter__(self) -> Iterator[tar.TarEntry]:
        for entry in self._entries:
            self._current = entry.name
            yield entry

    def content(self) -> Iterator[bytes]:
        with os.fdopen(os.open(self._current, os.O_RDONLY, dir_fd=self._fd), 'rb') as file:
            yield from iter(partial(file.read, CHUNK_BYTES), b'')

    def _entry(self, name: str) -> tar.TarEntry:
        path = f'/{name}'
        found = self._files.status(path)
        uid, gid = self._owner(path, found)
        kind = _KINDS[stat.S_IFMT(found.st_mode)]
        entry = tar.TarEntry(
            os.fsencode(name), kind, stat.S_IMODE(found.st_mode), uid, gid, found.st_mtime, found.st_size
        )
        entry.xattrs = {os.fsencode(key): value for key, value in self._files.attributes(path).items()}
        if kind == tar.LINK:
            entry.link = os.fsencode(os.readlink(self._files.locate(path)))
        elif kind == tar.FILE and found.st_nlink > 1:
            entry.link = self._first_names.setdefault(found.st_ino, entry.name)
            entry.kind = tar.FILE if entry.link == entry.name else tar.HARD_LINK
        return entry

    def _owner(self, path: str, found: os.stat_result) -> Owner:
        place = self._files.locate(path)
        if OWNER in attribute_names(place):
            uid, gid = os.getxattr(place, OWNER).split(b':')
            return int(uid), int(gid)
        return found.st_uid, found.st_gid


def _marker(name: str) -> tar.TarEntry:
    return tar.TarEntry(os.fsencode(name), tar.FILE, mode=0, uid=0, gid=0, mtime=0, size=0)
