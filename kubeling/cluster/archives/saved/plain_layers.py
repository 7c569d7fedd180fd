"""Translates the plain layers of the tracing sandbox to and from the form of overlayfs, which a saved cluster has.

So a file that was saved with one sandbox starts with the other too.
"""

import os
import stat
from collections.abc import Iterator

from knode.images.door.marks import (
    CAPABILITY,
    NOTES_FILE,
    OPAQUE_MARKER,
    OPAQUE_XATTR,
    WHITEOUT_PREFIX,
    OwnerNote,
    plain,
    plain_notes,
)
from knode.localvolumes import trees

_WHITEOUT_STATUS = os.stat_result((stat.S_IFCHR, *[0] * 9), {'st_rdev': 0, 'st_atime_ns': 0, 'st_mtime_ns': 0})


class PlainReader:
    """Shows a plain layer to `archive.pack` in the form of overlayfs."""

    def __init__(self, layer: str) -> None:
        self._notes = plain_notes.read_notes(layer)

    def walk(self, layer: str) -> Iterator[trees.Entry]:
        for entry in trees.walk(layer):
            parent, name = os.path.split(entry.path)
            if entry.is_directory or not name.startswith(WHITEOUT_PREFIX):
                yield entry
            elif name not in {NOTES_FILE, OPAQUE_MARKER}:
                yield trees.Entry(f'{parent}/{name.removeprefix(WHITEOUT_PREFIX)}', entry.fd, _WHITEOUT_STATUS)

    def attributes_of(self, entry: trees.Entry) -> trees.Attributes:
        found = trees.attributes_of(entry)
        uid, gid, mode = self._notes.get(_absolute(entry.path), (0, 0, found.mode))
        if plain_notes.CAPABILITY in found.extended:
            found.extended[CAPABILITY] = found.extended.pop(plain_notes.CAPABILITY)
        if entry.is_directory and os.path.lexists(f'{entry.pinned}/{OPAQUE_MARKER}'):
            found.extended[OPAQUE_XATTR] = b'y'
        return found._replace(uid=uid, gid=gid, mode=stat.S_IFMT(found.mode) | mode)


class PlainWriter:
    """Makes a plain layer of the entries that `archive.unpack` reads."""

    def __init__(self) -> None:
        self.notes: dict[str, OwnerNote] = {}

    def note(self, path: str, wanted: trees.Attributes) -> None:
        """Check the path of an entry, and keep its owner and mode. Raises ValueError."""
        if any(name.startswith(WHITEOUT_PREFIX) and name != plain.AUFS_LINKS for name in path.split('/')):
            raise ValueError(f'{path[:100]!r} has the name of a whiteout')
        if not all(isinstance(number, int) and 0 <= number < 1 << 32 for number in (wanted.uid, wanted.gid)):
            raise ValueError(f'{path[:100]!r} has no valid owner')
        note = OwnerNote(wanted.uid, wanted.gid, stat.S_IMODE(wanted.mode))
        if not stat.S_ISCHR(wanted.mode) and plain.is_needed(note, stat.S_IFMT(wanted.mode)):
            self.notes[_absolute(path)] = note

    def make_whiteout(self, new: str) -> None:
        parent, name = os.path.split(new)
        plain.mark(f'{parent}/{WHITEOUT_PREFIX}{name}')

    def set_attributes(self, new: str, wanted: trees.Attributes) -> None:
        extended = dict(wanted.extended)
        if extended.pop(OPAQUE_XATTR, None) and stat.S_ISDIR(wanted.mode):
            plain.mark(f'{new}/{OPAQUE_MARKER}')
        if CAPABILITY in extended:
            extended[plain_notes.CAPABILITY] = extended.pop(CAPABILITY)
        mode = stat.S_IFMT(wanted.mode) | plain_notes.disk_mode(wanted.mode)
        trees.set_attributes(new, wanted._replace(uid=-1, gid=-1, mode=mode, extended=extended))


def _absolute(path: str) -> str:
    return path.removeprefix('.') or '/'
