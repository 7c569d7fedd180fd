"""The owners and modes that files have in the layers of a container, where they differ from those on disk."""

import functools
import os
import stat
from collections import OrderedDict
from collections.abc import Iterator

from knode.runtime.tracer.filesystem import copies, layers
from knode.runtime.tracer.filesystem.layers import OwnerNote
from knode.runtime.tracer.filesystem.nodes import Tree

Key = tuple[int, int]
"""The device and inode of a file."""
REMOVED_MAX = 1024
"""How many removed files keep their notes. They may still be open, and the tracer does not see a close."""


def key(found: os.stat_result) -> Key:
    return found.st_dev, found.st_ino


class Removals:
    """Drops the notes of removed files from a table, each after `REMOVED_MAX` further removals."""

    def __init__(self, notes: dict[Key, OwnerNote]) -> None:
        self._notes = notes
        self._removed = OrderedDict[Key, None]()

    def add(self, found: os.stat_result) -> None:
        self._removed[key(found)] = None
        if len(self._removed) > REMOVED_MAX:
            oldest, _ = self._removed.popitem(last=False)
            self._notes.pop(oldest, None)

    def update(self, found: os.stat_result) -> None:
        """Record a file that gets a note. It may have the inode of a removed one, or no name yet."""
        if found.st_nlink:
            self._removed.pop(key(found), None)
        else:
            self.add(found)


class Notes:
    """The notes of the files that only one container changes, by inode. A file without one is root's."""

    def __init__(self) -> None:
        self.known: dict[Key, OwnerNote] = {}
        self.removals = Removals(self.known)
        self.origins: dict[Key, Key] = {}
        """For a copy in a writable layer, the file of the image. Programs such as rm notice if an inode changes."""

    def set_origin(self, copy: os.stat_result, original: os.stat_result) -> None:
        self.origins[key(copy)] = key(original)

    def of(self, found: os.stat_result) -> OwnerNote:
        return self.known.get(key(found)) or _of_root(stat.S_IMODE(found.st_mode))

    def set(self, found: os.stat_result, note: OwnerNote) -> None:
        self.removals.update(found)
        if note == (0, 0, layers.disk_mode(stat.S_IFMT(found.st_mode) | note.mode)):
            self.known.pop(key(found), None)
        else:
            self.known[key(found)] = note

    def forget(self, found: os.stat_result) -> None:
        file = key(found)
        self.known.pop(file, None)
        self.origins.pop(file, None)

    def load(self, directory: str) -> None:
        """Read the notes of a directory. Files that a killed tracer could not note get the owner of their parent."""
        listed = layers.read_notes(directory)
        if not listed:
            return
        saved_ns = os.lstat(f'{directory}/{layers.NOTES_FILE}').st_ctime_ns
        for path in _paths(directory):
            found = os.lstat(path)
            note = listed.get(path[len(directory) :])
            if note:
                self.set(found, note)
            elif found.st_ctime_ns > saved_ns:
                parent = self.of(os.lstat(os.path.dirname(path)))
                self.set(found, OwnerNote(parent.uid, parent.gid, stat.S_IMODE(found.st_mode)))

    def save(self, directory: str) -> None:
        keys = ((path[len(directory) :] or '/', key(os.lstat(path))) for path in _paths(directory))
        with copies.same_times(directory):
            layers.write_notes(directory, {path: self.known[file] for path, file in keys if file in self.known})


class NotedTree(Tree):
    """A mount whose files have their notes in a container's `Notes`."""

    def __init__(self, notes: Notes, *, read_only: bool) -> None:
        super().__init__(read_only=read_only)
        self._notes = notes

    def note(self, host: bytes, found: os.stat_result) -> OwnerNote:
        return self._notes.of(found)

    def set_note(self, host: bytes, found: os.stat_result, note: OwnerNote) -> None:
        self._notes.set(found, note)

    def drop_name(self, host: bytes, found: os.stat_result, *, is_last: bool) -> None:
        if is_last and key(found) in self._notes.known:
            self._notes.removals.add(found)


@functools.cache
def _of_root(mode: int) -> OwnerNote:
    return OwnerNote(0, 0, mode)


def _paths(top: str) -> Iterator[str]:
    yield top
    for directory, directories, files in os.walk(top):
        yield from (f'{directory}/{name}' for name in (*directories, *files))
