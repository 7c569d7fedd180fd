"""The volumes of a node that traces or has one user id, whose files have notes in place of real owners.

`knode.runtime.tracer.filesystem.stored` defines the notes. An archive has the owners that containers see, so that it
can be unpacked for either sandbox. An entry whose owner is known also has a note: without one, a user id of 0 may
just mean that the file was written with one id.
"""

import errno
import os
import stat

from knode.localvolumes import trees
from knode.node.linux.userns import UserIdMode
from knode.runtime.shim.contract import UNOWNED_FOR_ROOT, UNOWNED_XATTR
from knode.runtime.tracer.filesystem import stored
from knode.runtime.tracer.filesystem.layers import UNKNOWN_ID, OwnerNote, disk_mode


class Reader:
    """Reads the owners of one volume's entries, in the order of `trees.walk`."""

    def __init__(self, root: str, ids: UserIdMode | None) -> None:
        self._notes = stored.StoredNotes()
        self._has_notes = ids is not None and ids.has_notes
        self._has_real_owners = ids in {UserIdMode.ROOT, UserIdMode.RANGE} and not _awaits_adoption(root)
        self.unowned: set[str] = set()
        """The directories of a volume with notes that have no known owner, or have such a file anywhere below them."""

    def attributes_of(self, entry: trees.Entry) -> trees.Attributes:
        """The attributes of an entry for an archive."""
        found = _without_notes(trees.attributes_of(entry))
        if self._has_real_owners:
            note = OwnerNote(found.uid, found.gid, stat.S_IMODE(found.mode))
        elif self._has_notes:
            note = self.note_of(entry)
        else:
            return found
        if note.uid != UNKNOWN_ID:
            found.extended[stored.ATTRIBUTE] = stored.encode(note)
        return found._replace(uid=max(note.uid, 0), gid=max(note.gid, 0), mode=stat.S_IFMT(found.mode) | note.mode)

    def note_of(self, entry: trees.Entry) -> OwnerNote:
        note = self._notes.read(_path(entry), entry.stat) or stored.without_note(entry.stat)
        if note.uid == UNKNOWN_ID or entry.path in self.unowned:
            self.unowned.add(os.path.dirname(entry.path))
            if entry.is_directory:
                self.unowned.add(entry.path)
        return note


class Writer:
    """Gives the entries of one archive their owners, as notes if the node has such."""

    def __init__(self, ids: UserIdMode | None) -> None:
        self._notes = stored.StoredNotes()
        self._has_notes = ids is not None and ids.has_notes

    def set_attributes(self, new: str, wanted: trees.Attributes) -> bool:
        """Like `trees.set_attributes`."""
        plain = _without_notes(wanted)
        if not self._has_notes:
            return trees.set_attributes(new, plain)
        mode = stat.S_IMODE(wanted.mode)
        note = (
            OwnerNote(wanted.uid, wanted.gid, mode)
            if has_owner(wanted)
            else OwnerNote(UNKNOWN_ID, wanted.gid or UNKNOWN_ID, mode)
        )
        on_disk = stat.S_IFMT(wanted.mode) | disk_mode(wanted.mode)
        trees.set_attributes(new, plain._replace(uid=-1, gid=-1, mode=on_disk))
        found = os.lstat(new)
        if note != stored.without_note(found):
            self._notes.write(os.fsencode(new), found, note)
        return stored.is_special(wanted.mode) or (found.st_dev, found.st_ino) not in self._notes.unstored


def has_owner(attributes: trees.Attributes) -> bool:
    """Whether the owner of an archive's entry is known."""
    return attributes.uid != 0 or stored.ATTRIBUTE in attributes.extended


def _without_notes(attributes: trees.Attributes) -> trees.Attributes:
    kept = {name: value for name, value in attributes.extended.items() if not name.startswith(stored.ATTRIBUTE)}
    return attributes._replace(extended=kept)


def give_to_group(root: str, gid: int, *, always: bool) -> None:
    """Apply `fsGroup` to the notes of a tree, as `trees.give_to_group` does to real owners."""
    notes = stored.StoredNotes()

    def changed(path: bytes, found: os.stat_result) -> OwnerNote | None:
        old = notes.read(path, found) or stored.without_note(found)
        new = OwnerNote(old.uid, gid, stat.S_IMODE(trees.with_group(stat.S_IFMT(found.st_mode) | old.mode)))
        return None if new == old else new

    if not always and not changed(os.fsencode(root), os.stat(root)):
        return
    for entry in trees.walk(root):
        note = changed(_path(entry), entry.stat)
        if note:
            with trees.ignoring(errno.EPERM, errno.EROFS):
                if not stat.S_ISLNK(entry.stat.st_mode):
                    os.chmod(entry.pinned, disk_mode(stat.S_IFMT(entry.stat.st_mode) | note.mode))
                notes.write(_path(entry), os.fstat(entry.fd), note)


def make_real(root: str, mark: str) -> None:
    """Turn the notes of a tree into real owners. Directories with files of unknown owners get the attribute `mark`."""
    reader = Reader(root, UserIdMode.TRACED)
    for entry in trees.walk(root):
        note = reader.note_of(entry)
        if note != stored.without_note(entry.stat):
            with trees.ignoring(errno.EINVAL):  # an id past the range, which no container can have either
                os.chown(entry.pinned, note.uid, note.gid)  # ANYONE is -1, which changes nothing
                if not stat.S_ISLNK(entry.stat.st_mode):
                    os.chmod(entry.pinned, note.mode)
        if entry.path in reader.unowned:
            os.setxattr(entry.pinned, mark, b'')
    # The notes go last: a file can have several names, and an interrupted conversion is repeated.
    for entry in trees.walk(root):
        if not stored.is_special(entry.stat.st_mode):
            for name in stored.attributes(_path(entry)):
                with trees.ignoring(errno.ENODATA):  # another node converts the same store
                    os.removexattr(entry.pinned, name)


def _path(entry: trees.Entry) -> bytes:
    """The path for an entry's note. That of a special file is found through its directory."""
    return os.fsencode(entry.named if stored.is_special(entry.stat.st_mode) else entry.pinned)


def _awaits_adoption(root: str) -> bool:
    names = []
    with trees.ignoring(errno.ENOTSUP):
        names = os.listxattr(root)
    return UNOWNED_XATTR in names or UNOWNED_FOR_ROOT in names
