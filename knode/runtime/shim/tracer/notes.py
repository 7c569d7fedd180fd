"""The owners and modes that files have for a pod, where they differ from those on disk."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator

from knode.runtime.shim.tracer import layers
from knode.runtime.shim.tracer.layers import Note

Key = tuple[int, int]
"""The device and inode of a file."""


def key(found: os.stat_result) -> Key:
    return found.st_dev, found.st_ino


class Notes:
    def __init__(self) -> None:
        self.known: dict[Key, Note] = {}
        self.origins: dict[Key, Key] = {}
        """For a copy in a writable layer, the file of the image. Programs such as rm notice if an inode changes."""

    def of(self, found: os.stat_result) -> Note:
        return self.known.get(key(found)) or Note(0, 0, stat.S_IMODE(found.st_mode))

    def set(self, found: os.stat_result, note: Note) -> None:
        if note == (0, 0, layers.disk_mode(stat.S_IFMT(found.st_mode) | note.mode)):
            self.known.pop(key(found), None)
        else:
            self.known[key(found)] = note

    def forget(self, found: os.stat_result) -> None:
        self.known.pop(key(found), None)
        self.origins.pop(key(found), None)

    def load(self, directory: str) -> None:
        """Take the notes out of a directory for which `save` has written them."""
        listed = layers.read_notes(directory)
        for path, note in listed.items():
            if os.path.lexists(directory + path):
                self.set(os.lstat(directory + path), note)
        if listed:
            os.unlink(f'{directory}/{layers.NOTES}')

    def save(self, directory: str) -> None:
        keys = ((path[len(directory) :] or '/', key(os.lstat(path))) for path in _paths(directory))
        layers.write_notes(directory, {path: self.known[file] for path, file in keys if file in self.known})


def _paths(top: str) -> Iterator[str]:
    yield top
    for directory, directories, files in os.walk(top):
        yield from (f'{directory}/{name}' for name in (*directories, *files))
