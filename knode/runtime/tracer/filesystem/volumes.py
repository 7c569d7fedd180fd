"""The mounts that several containers share, and the owners of their files."""

import os
import re
import stat

from knode.runtime.tracer.filesystem.layers import UNKNOWN_ID, OwnerNote
from knode.runtime.tracer.filesystem.nodes import Tree
from knode.runtime.tracer.filesystem.notes import Removals, key
from knode.runtime.tracer.filesystem.stored import StoredNotes, without_note
from knode.runtime.tracer.settings import Mount

_VERSION = re.compile(rb'^/\.\.[^/]+')
"""The directory in which a projected volume has one version of its files."""
_OPEN_DIRECTORY = stat.S_IFDIR | 0o777


class VolumeNotes(StoredNotes):
    """The notes of all volumes of a pod."""

    def __init__(self) -> None:
        super().__init__()
        self.removals = Removals(self.unstored)


class Volume(Tree):
    """A mount whose files carry their notes. `Mount` says who owns those that have none."""

    def __init__(self, mount: Mount, notes: VolumeNotes, top: os.stat_result) -> None:
        super().__init__(read_only=mount.read_only)
        self.has_data = mount.has_data
        self.has_devices = mount.is_device
        self._notes = notes
        self._top = key(top)
        self._source = os.fsencode(mount.source)
        self._group = mount.group
        self._users = {os.fsencode(path): uid for path, uid in mount.users}

    def note(self, host: bytes, found: os.stat_result) -> OwnerNote:
        mode = found.st_mode
        if stat.S_ISCHR(mode) or stat.S_ISBLK(mode):
            # One that is not open to all is a terminal or an allocated device, which the container's user gets.
            return OwnerNote(0, 0, stat.S_IMODE(mode)) if mode & stat.S_IWOTH else super().note(host, found)
        if self.has_data:
            return self._of_data(host, found)
        stored = None if self.read_only else self._notes.read(host, found)
        return stored or self._of_node(host, mode)

    def _of_data(self, host: bytes, found: os.stat_result) -> OwnerNote:
        note = self._notes.read(host, found) or without_note(found)
        if note.uid == UNKNOWN_ID and key(found) == self._top and found.st_mode & ~0o7000 == _OPEN_DIRECTORY:
            # The top is as the node has made it, and no pod needs to own it in order to use it.
            return OwnerNote(0, (self._group or 0) if note.gid == UNKNOWN_ID else note.gid, note.mode)
        return note

    def _of_node(self, host: bytes, mode: int) -> OwnerNote:
        """The note of a file that the node has written. Source: pkg/volume/volume_linux.go."""
        uid = self._users.get(_VERSION.sub(b'', host.removeprefix(self._source)), 0) if self._users else 0
        if self._group is None:
            return OwnerNote(uid, 0, stat.S_IMODE(mode))
        for_group = stat.S_ISGID | 0o550 if stat.S_ISDIR(mode) else 0o440
        return OwnerNote(uid, self._group, stat.S_IMODE(mode) | for_group)

    def set_note(self, host: bytes, found: os.stat_result, note: OwnerNote) -> None:
        self._notes.removals.update(found)
        if note != without_note(found) or self._notes.read(host, found):
            self._notes.write(host, found, note)

    def drop_name(self, host: bytes, found: os.stat_result, *, is_last: bool) -> None:
        self._notes.remove_name(host, found)
        if is_last:
            self._notes.removals.add(found)
