"""The notes of a volume's files. They lie in extended attributes, so all pods share them and they outlast a crash.

A regular file or a directory carries its own note. Linux allows no such attribute on a link, a pipe or a socket. These
special files belong to the owner of their directory, which carries a note for each exception.

A file without a note was written where files have no owners: by an earlier release, a stand-in, a container with one
user id, or a program of the machine. Nothing tells whose it would be, so it belongs to `UNKNOWN_ID`.
"""

import contextlib
import errno
import functools
import os
import stat
import zlib

from knode.runtime.tracer.filesystem.layers import UNKNOWN_ID, OwnerNote, disk_mode

ATTRIBUTE = 'user.kubeling.note'
"""The attribute of a file's own note, such as `999:999:700`. The names of the other notes begin with it."""
EXCEPTIONS_MAX = 40
"""How many notes of special files a directory carries. On ext4, all attributes of a file share 4 KiB."""
_ID_MAX = (1 << 32) - 2
_NOT_POSSIBLE = frozenset((errno.ENOTSUP, errno.EACCES, errno.EPERM))
"""The errors of a file system without such attributes, and of a file that is closed to this user."""


def is_special(mode: int) -> bool:
    """Whether a file with this `st_mode` cannot carry a note."""
    return not (stat.S_ISREG(mode) or stat.S_ISDIR(mode))


def without_note(found: os.stat_result) -> OwnerNote:
    """The owner and mode of a file that has no note. A file of another user of the machine keeps its real owner."""
    if found.st_uid == os.geteuid():
        return OwnerNote(UNKNOWN_ID, UNKNOWN_ID, stat.S_IMODE(found.st_mode))
    return OwnerNote(found.st_uid, found.st_gid, stat.S_IMODE(found.st_mode))


class StoredNotes:
    """Reads and writes notes. Each method takes a file's path and its status, and raises OSError."""

    def __init__(self) -> None:
        self.unstored: dict[tuple[int, int], OwnerNote] = {}
        """The notes that the file system cannot keep, by device and inode. They last as long as this object."""

    def read(self, path: bytes, found: os.stat_result) -> OwnerNote | None:
        note = self.unstored.get((found.st_dev, found.st_ino))
        if note is None and is_special(found.st_mode):
            directory, name = os.path.split(path)
            note = _get(directory, _attribute_of_entry(name)) or _inherited(directory, found)
        elif note is None:
            note = _get(path, ATTRIBUTE)
        if note and (disk_mode(stat.S_IFMT(found.st_mode) | note.mode) ^ found.st_mode) & 0o777:
            return note._replace(mode=stat.S_IMODE(found.st_mode))  # a program that is not traced has changed the mode
        return note

    def write(self, path: bytes, found: os.stat_result, note: OwnerNote) -> None:
        """Store a note. The caller gives the file the `disk_mode` of it."""
        if is_special(found.st_mode):
            is_stored = _set_special(path, found, note) and found.st_nlink == 1  # its other names are unknown
        else:
            heirs = self._heirs(path, note) if stat.S_ISDIR(found.st_mode) else []
            is_stored = _set(path, ATTRIBUTE, note)
            for heir in heirs:
                self.write(*heir)
        if is_stored:
            self.unstored.pop((found.st_dev, found.st_ino), None)
        else:
            self.unstored[found.st_dev, found.st_ino] = note

    def remove_name(self, path: bytes, found: os.stat_result) -> None:
        """Remove what a directory carries for a name that is gone."""
        if is_special(found.st_mode):
            directory, name = os.path.split(path)
            _remove(directory, _attribute_of_entry(name))

    def _heirs(self, directory: bytes, new: OwnerNote) -> list[tuple[bytes, os.stat_result, OwnerNote]]:
        """The special files that would change their owner along with a directory, and the notes that they have now."""
        old = _get(directory, ATTRIBUTE)
        if old and (old.uid, old.gid) == (new.uid, new.gid):
            return []
        heirs = []
        with contextlib.suppress(PermissionError), os.scandir(directory) as entries:
            for entry in entries:
                if not (entry.is_file(follow_symlinks=False) or entry.is_dir(follow_symlinks=False)):
                    with contextlib.suppress(FileNotFoundError):
                        found = entry.stat(follow_symlinks=False)
                        heirs.append((entry.path, found, self.read(entry.path, found) or without_note(found)))
        return heirs


def give_to_root(path: str | os.PathLike[str], gid: int = 0) -> None:
    """Note a file or directory that the node has made for pods as root's, unless it has a note. Raises OSError."""
    notes = StoredNotes()
    found = os.stat(path)
    if not notes.read(os.fsencode(path), found):
        notes.write(os.fsencode(path), found, OwnerNote(0, gid, stat.S_IMODE(found.st_mode)))


def copy_note(source: bytes, target: bytes) -> None:
    """Give an empty directory the note of another, if that has one. Raises OSError."""
    note = _get(source, ATTRIBUTE)
    if note:
        _set(target, ATTRIBUTE, note)


def attributes(path: bytes) -> list[str]:
    """The names of the notes that a regular file or a directory carries. Raises OSError."""
    try:
        return [name for name in os.listxattr(path) if name.startswith(ATTRIBUTE)]
    except OSError as e:
        if e.errno not in _NOT_POSSIBLE:
            raise
        return []


def _attribute_of_entry(name: bytes) -> str:
    return f'{ATTRIBUTE}.{zlib.crc32(name):08x}'  # the name itself may be too long


def _inherited(directory: bytes, found: os.stat_result) -> OwnerNote | None:
    above = _get(directory, ATTRIBUTE)
    return above._replace(mode=stat.S_IMODE(found.st_mode)) if above else None


def _set_special(path: bytes, found: os.stat_result, note: OwnerNote) -> bool:
    directory, name = os.path.split(path)
    attribute = _attribute_of_entry(name)
    if note == _inherited(directory, found):
        _remove(directory, attribute)
        return True
    present = attributes(directory)
    return (attribute in present or len(present) <= EXCEPTIONS_MAX) and _set(directory, attribute, note)


def encode(note: OwnerNote) -> bytes:
    return b'%d:%d:%o' % note


@functools.lru_cache(256)
def _decode(value: bytes) -> OwnerNote | None:
    """The note in an attribute; None if it is garbled."""
    try:
        uid, gid, mode = value.split(b':')
        note = OwnerNote(int(uid), int(gid), int(mode, 8))
    except ValueError:
        return None
    is_valid = UNKNOWN_ID <= note.uid <= _ID_MAX and UNKNOWN_ID <= note.gid <= _ID_MAX and 0 <= note.mode <= 0o7777
    return note if is_valid else None


def _get(path: bytes, attribute: str) -> OwnerNote | None:
    try:
        return _decode(os.getxattr(path, attribute))
    except OSError as e:
        if e.errno != errno.ENODATA and e.errno not in _NOT_POSSIBLE:
            raise
        return None


def _set(path: bytes, attribute: str, note: OwnerNote) -> bool:
    """Store a note, and return whether that is possible."""
    try:
        os.setxattr(path, attribute, encode(note))
    except OSError as e:
        if e.errno not in _NOT_POSSIBLE:
            raise
        return False
    return True


def _remove(path: bytes, attribute: str) -> None:
    try:
        os.removexattr(path, attribute)
    except OSError as e:
        if e.errno != errno.ENODATA and e.errno not in _NOT_POSSIBLE:
            raise
