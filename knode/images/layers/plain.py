"""Reads and writes a stack of plain layers, the form that the tracing sandbox runs. It needs no privilege.

This does in user space what overlayfs does for the other form.
`knode.runtime.tracer.filesystem.layers` defines the form.
"""

import errno
import os
import shutil
import stat
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache

from knode.images.layers import tree
from knode.images.layers.roots import CAPABILITY, DirectoryRoot, Owner, attribute_names, failure
from knode.runtime.tracer.filesystem import layers
from knode.runtime.tracer.filesystem.layers import OPAQUE_MARKER, WHITEOUT_PREFIX, OwnerNote

AUFS_LINKS = '.wh..wh.plnk'
"""The directory in which layers that were made with aufs keep the targets of hard links."""
_STATUS_FIELDS = ('st_mtime', 'st_atime_ns', 'st_mtime_ns', 'st_ctime_ns', 'st_blocks', 'st_rdev')


@dataclass(slots=True)
class _File:
    """A file of any type that the stack shows."""

    kind: int
    layers: list[str]
    """The layers that contribute to it, topmost first. Only a directory can have several."""
    is_lower_name: bool = True
    """Whether a lower layer has this name, so that its removal takes a whiteout."""
    note: OwnerNote | None = None
    """Its owner and mode, once it is in the upper layer."""
    inode: _File | None = None
    """For a hard link of the upper layer, the first name, which keeps the note of all."""

    @property
    def noted(self) -> _File:
        return self.inode or self


class PlainRoot(DirectoryRoot):
    """The merged view of plain layers. Changes go to an upper layer, which is complete after `finish`."""

    def __init__(self, lower: Sequence[str], upper: str = '') -> None:
        """Open a stack of layers.

        lower: the layers, topmost first.
        upper: an empty directory; without one the view is only for reading.
        """
        super().__init__(upper)
        self._notes = cache(layers.read_notes)
        self._root = _File(stat.S_IFDIR, [upper, *lower] if upper else [*lower])
        self._listings: dict[str, dict[str, _File]] = {}
        """The content of each directory that has been read, by its resolved path."""

    def locate(self, path: str) -> str:
        resolved, file = self._existing(path)
        return file.layers[0] + resolved

    def status(self, path: str) -> os.stat_result:
        resolved, file = self._existing(path)
        found = os.lstat(file.layers[0] + resolved)
        uid, gid, mode = self._note(resolved, file)
        fields = (file.kind | mode, *found[1:4], uid, gid, *found[6:])
        return os.stat_result(fields, {name: getattr(found, name) for name in _STATUS_FIELDS})

    def names(self, directory: str) -> list[str]:
        return list(self._listing(self._resolve_parents(f'{directory}/.')))

    def attributes(self, path: str) -> dict[str, bytes]:
        found = super().attributes(path)
        if layers.CAPABILITY in found:
            found[CAPABILITY] = found.pop(layers.CAPABILITY)
        return dict(sorted(found.items()))

    def create[T](self, path: str, make: Callable[[str], T]) -> T:
        resolved = self._resolve_parents(path)
        parent, _, name = resolved.rpartition('/')
        if self._find(resolved):
            raise failure(errno.EEXIST, path)
        if name.startswith(WHITEOUT_PREFIX) and name != AUFS_LINKS:
            raise OSError(
                errno.EINVAL, f'in an image, names that begin with {WHITEOUT_PREFIX} mark removed files', path
            )
        above = self._note(parent, self._copy_up(parent))
        place = self._directory + resolved
        made = make(place)
        mode = os.lstat(place).st_mode
        whiteout = f'{self._directory}{parent}/{WHITEOUT_PREFIX}{name}'
        was_removed = os.access(whiteout, os.F_OK)
        if was_removed:
            os.unlink(whiteout)
            if stat.S_ISDIR(mode):
                mark(f'{place}/{OPAQUE_MARKER}')
        note = OwnerNote(0, above.gid if above.mode & stat.S_ISGID else 0, stat.S_IMODE(mode))
        self._listing(parent)[name] = _File(stat.S_IFMT(mode), [self._directory], was_removed, note)
        return made

    def link(self, existing: str, path: str) -> None:
        super().link(existing, path)
        _, created = self._existing(path)
        created.inode = self._existing(existing)[1].noted

    def delete(self, path: str) -> None:
        if not self.kind(path):
            return
        resolved, file = self._existing(path)
        parent, _, name = resolved.rpartition('/')
        self._copy_up(parent)
        if file.layers[0] == self._directory:
            remove = tree.remove if file.kind == stat.S_IFDIR else os.unlink
            remove(self._directory + resolved)
        if file.is_lower_name:
            mark(f'{self._directory}{parent}/{WHITEOUT_PREFIX}{name}')
        del self._listing(parent)[name]
        forgotten = [resolved]
        while forgotten:
            directory = forgotten.pop()
            forgotten += (f'{directory}/{inner}' for inner in self._listings.pop(directory, ()))

    @contextmanager
    def replacing(self, path: str) -> Iterator[str]:
        self.delete(path)  # an unfinished layer is thrown away anyway
        yield path

    def set_owner(self, path: str, owner: Owner) -> bool:
        resolved = self._resolve_parents(path)
        file = self._copy_up(resolved)
        file.noted.note = OwnerNote(*owner, self._note(resolved, file).mode)
        if file.inode and layers.CAPABILITY in attribute_names(self._directory + resolved):
            # chown clears a file's capabilities. Only a hard link can have some before it gets its owner.
            os.removexattr(self._directory + resolved, layers.CAPABILITY)
        return True

    def set_mode(self, path: str, mode: int) -> None:
        resolved = self._resolve_parents(path)
        file = self._copy_up(resolved)
        uid, gid, _ = self._note(resolved, file)
        file.noted.note = OwnerNote(uid, gid, stat.S_IMODE(mode))
        os.chmod(self._directory + resolved, layers.disk_mode(file.kind | mode))

    def set_attribute(self, path: str, name: str, value: bytes) -> None:
        super().set_attribute(path, layers.CAPABILITY if name == CAPABILITY else name, value)

    def finish(self) -> None:
        notes = {}
        for directory, listing in [('', {'': self._root}), *self._listings.items()]:
            for name, file in listing.items():
                note = file.noted.note
                if note and is_needed(note, file.kind):
                    notes[f'{directory}/{name}'] = note
        layers.write_notes(self._directory, notes)

    def _writable(self, path: str) -> str:
        resolved = self._resolve_parents(path)
        self._copy_up(resolved)
        return self._directory + resolved

    def _resolve_parents(self, path: str) -> str:
        parent, _, name = (self._top + path).rpartition('/')
        if parent in self._listings and name not in {'', '.', '..'}:  # nearly always
            return self._top + path
        return super()._resolve_parents(path)

    def _look_up(self, resolved: str) -> tuple[int, str]:
        file = self._find(resolved)
        return (file.kind, file.layers[0]) if file else (0, '')

    def _existing(self, path: str) -> tuple[str, _File]:
        resolved = self._resolve_parents(path)
        file = self._find(resolved)
        if file is None:
            raise failure(errno.ENOENT, path)
        return resolved, file

    def _find(self, resolved: str) -> _File | None:
        parent, _, name = resolved.rpartition('/')
        return self._listing(parent).get(name) if resolved else self._root

    def _listing(self, resolved: str) -> dict[str, _File]:
        if resolved not in self._listings:
            directory = self._find(resolved)
            if directory is None or directory.kind != stat.S_IFDIR:
                return {}
            self._listings[resolved] = _merge(directory.layers, resolved)
        return self._listings[resolved]

    def _note(self, resolved: str, file: _File) -> OwnerNote:
        layer = file.layers[0]
        noted = file.noted.note or self._notes(layer).get(resolved or '/')
        return noted or OwnerNote(0, 0, stat.S_IMODE(os.lstat(layer + resolved).st_mode))

    def _copy_up(self, resolved: str) -> _File:
        """Bring a file and its parents into the upper layer, with all times unchanged."""
        assert self._directory, 'the view is only for reading'
        file = self._find(resolved)
        if file is None:
            raise failure(errno.ENOENT, resolved)
        if file.layers[0] != self._directory:
            parent = resolved.rpartition('/')[0]
            self._copy_up(parent)
            before = os.stat(self._directory + parent)
            _copy(file.layers[0] + resolved, self._directory + resolved, file.kind)
            os.utime(self._directory + parent, ns=(before.st_atime_ns, before.st_mtime_ns))
            file.note = self._note(resolved, file)
            file.layers.insert(0, self._directory)
        return file


def is_needed(note: OwnerNote, kind: int) -> bool:
    """Whether a note says more than the file on disk does."""
    return note != (0, 0, layers.disk_mode(kind | note.mode))


def mark(path: str) -> None:
    """Create the empty file of a whiteout or an opaque marker."""
    os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644))


def _merge(stack: Sequence[str], directory: str) -> dict[str, _File]:
    """List a directory through the layers that have it."""
    listing: dict[str, _File] = {}
    hidden: set[str] = set()
    for layer in stack:
        with os.scandir(layer + directory) as found:
            entries = list(found)
        markers = {entry.name for entry in entries if entry.name.startswith(WHITEOUT_PREFIX)}
        for entry in entries:
            if entry.name in hidden or entry.name in markers:
                continue
            kind = _kind(entry)
            if entry.name not in listing:
                listing[entry.name] = _File(kind, [layer])
            elif kind == stat.S_IFDIR:
                listing[entry.name].layers.append(layer)
            if kind != stat.S_IFDIR:
                hidden.add(entry.name)
        if OPAQUE_MARKER in markers:
            break
        hidden.update(name.removeprefix(WHITEOUT_PREFIX) for name in markers)
    return listing


def _kind(entry: os.DirEntry[str]) -> int:
    if entry.is_file(follow_symlinks=False):  # known without a system call
        return stat.S_IFREG
    return stat.S_IFMT(entry.stat(follow_symlinks=False).st_mode)


def _copy(source: str, target: str, kind: int) -> None:
    if kind == stat.S_IFDIR:
        os.mkdir(target)
    elif kind == stat.S_IFIFO:
        os.mkfifo(target)
    else:
        shutil.copyfile(source, target, follow_symlinks=False)
    shutil.copystat(source, target, follow_symlinks=False)
