"""Puts picked files into a root directory, usually the image. No link in it can lead outside.

Source: tonistiigi/fsutil copy/copy.go; BuildKit's solver/llbsolver/file.
"""

import os
import re
import shutil
import stat
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cached_property, partial
from importlib import import_module
from types import ModuleType
from typing import IO, NamedTuple

from knode.images.door.layers import (
    CHUNK_BYTES,
    Applier,
    LayerError,
    LayerStream,
    Owner,
    Root,
    TarEntry,
    TarReader,
    limits,
    open_new,
)
from knode.runtime.door.commands import accounts
from kubeling.build import modes
from kubeling.build.errors import BuildError
from kubeling.build.forks import forked
from kubeling.build.layers import sparse_warning
from kubeling.build.sources import ROOT_OWNER, Item, Pick, signature
from kubeling.build.steps import Copy

ID_MAX = (1 << 32) - 2
_MODULES = {'bz2': re.compile(rb'BZh[1-9]1AY&SY'), 'lzma': re.compile(rb'\xfd7zXZ\0')}
"""The compressions that archives of ADD may have besides those of layers, by their first bytes."""


class _Archive(TarReader):
    """Reads an archive of ADD, without the entry for the directory that it is unpacked into."""

    def __iter__(self) -> Iterator[TarEntry]:
        return (entry for entry in super().__iter__() if os.path.normpath(b'/' + entry.name).strip(b'/'))


class Copier:
    """Copies the files of one step. Methods raise BuildError, LayerError and OSError."""

    def __init__(self, step: Copy, open_root: Callable[[], Root]) -> None:
        """Load the decompressors that the step may need, and open its destination.

        open_root: returns the destination. It may chroot, so it is called after all imports.
        """
        self._step = step
        self._first_names: dict[tuple[int, int], str] = {}
        """Where each file with several names was copied to."""
        self.stale = False
        """Whether a file has changed since it was picked."""
        self.warnings: list[str] = []
        self._modules: dict[str, ModuleType] = {}
        if any(getattr(source, 'unpack', False) for source in step.sources):  # nothing can be imported later
            for name in _MODULES:
                with suppress(ImportError):  # Python can be built without them
                    self._modules[name] = import_module(name)
        self._damage = (EOFError, getattr(self._modules.get('lzma'), 'LZMAError', EOFError))
        self.root = open_root()

    @cached_property
    def _owner(self) -> Owner | None:
        """The owner that the step asks for.

        As in BuildKit, a number without a group is the group too, an unknown user is root, and an unknown group is that
        of the user.
        """
        if not self._step.chown:
            return None
        user, _, group = self._step.chown.partition(':')
        uid, gid = self._account(user, f'{user}:', 'user') or ROOT_OWNER
        if group:
            gid = (self._account(group, f'0:{group}', 'group') or (uid, gid))[1]
        return uid, gid

    def _account(self, name: str, query: str, kind: str) -> Owner | None:
        """The ids that the image has for a name or a number; None, with a warning, if it does not know the name."""
        if name in {'', 'root'}:
            return ROOT_OWNER
        if name.isdecimal():
            if len(name) > len(str(ID_MAX)) or int(name) > ID_MAX:
                raise BuildError(f'the {kind} {name[:80]} is past the largest id, {ID_MAX}')
            return int(name), int(name)
        try:
            account = accounts.resolve(query, self._locate)
        except LookupError:
            instead = 'root' if kind == 'user' else "the user's group"
            self.warnings.append(f'the image has no {kind} {name[:80]} yet, so the files belong to {instead}.')
            return None
        return account.uid, account.gid

    def _locate(self, path: str) -> str:
        """The real path of a regular file of the image; empty if there is none."""
        resolved = self.root.resolve(path)
        return self.root.locate(resolved) if self.root.kind(resolved) == stat.S_IFREG else ''

    def copy_top(self, pick: Pick) -> None:
        """Give the destination the owner, mode and attributes of a picked directory, which `copy` leaves out."""
        top = pick.items[0]
        if stat.S_ISDIR(top.stat.st_mode) and top.path != '.':
            self._put(pick, top, self._step.destination)

    def copy(self, picks: list[Pick]) -> None:
        destination = self._step.destination
        if not self._step.sources:
            self._make_directories(destination)
        for pick in picks:
            top = pick.items[0]
            target = self.root.resolve(destination)
            self._first_names.clear()
            if stat.S_ISDIR(top.stat.st_mode):
                self._copy_directory(pick, target)
            elif not (pick.unpack and stat.S_ISREG(top.stat.st_mode) and self._unpack(pick, target)):
                if destination.endswith('/') or self.root.leads_to_directory(target):
                    target = os.path.join(target, pick.name)
                self._make_directories(os.path.dirname(target))
                self._put(pick, top, target)

    def _make_directories(self, path: str, mode: int = 0o755) -> None:
        """Create what is missing of a path. As with mkdir(2), a set-gid directory passes on its group and that bit."""
        missing = []
        path = self.root.resolve(path)
        while not self.root.kind(path):
            missing.append(path)
            path = os.path.dirname(path)
        if not self.root.leads_to_directory(path):
            raise BuildError(f'{path} is not a directory in the image')
        parent = self.root.status(path)
        set_gid = parent.st_mode & stat.S_ISGID
        group = parent.st_gid if set_gid else 0
        for made in reversed(missing):
            self.root.create(made, os.mkdir)
            set_owner(self.root, made, self._owner or (0, group))
            self.root.set_mode(made, set_gid | (mode if made == missing[0] else 0o755))

    def _copy_directory(self, pick: Pick, target: str) -> None:
        self._make_directories(target, modes.changed(stat.S_IFDIR | 0o755, self._step.chmod))
        for item in pick.items[1:]:
            self._put(pick, item, os.path.join(target, item.name))
        for item in pick.items:  # last, because each new entry changes the time
            if stat.S_ISDIR(item.stat.st_mode):
                self.root.set_time(os.path.join(target, item.name, '.'), item.stat.st_mtime_ns)

    def _put(self, pick: Pick, item: Item, path: str) -> None:
        mode = item.stat.st_mode
        if stat.S_ISDIR(mode):
            if self.root.kind(path) == stat.S_IFLNK and self.root.leads_to_directory(
                path
            ):  # such as /lib, which leads to /usr/lib
                return
            if not self.root.leads_to_directory(path):
                if self.root.kind(path):
                    raise BuildError(f'the directory {item.path} cannot replace the file {path}')
                self.root.create(path, os.mkdir)
        elif not self._create(pick, item, path):
            return
        set_owner(self.root, path, self._owner or item.owner)
        for name, value in item.attributes.items():
            self.root.set_attribute(path, name, value)
        if not stat.S_ISLNK(mode):
            self.root.set_mode(path, modes.changed(mode, self._step.chmod))
        self.root.set_time(path, item.stat.st_mtime_ns)

    def _create(self, pick: Pick, item: Item, path: str) -> bool:
        """Create any file but a directory. Returns False for a hard link and a device, which get no metadata."""
        if stat.S_ISCHR(item.stat.st_mode) or stat.S_ISBLK(item.stat.st_mode):
            return False
        first = self._first_name(item, path)
        if not self.root.kind(path):
            self._make(pick, item, path, first)
        elif self.root.kind(path) == stat.S_IFDIR:
            raise BuildError(f'the file {item.path} cannot replace the directory {path}')
        else:  # in a directory of --output it is the user's earlier file
            with self.root.replacing(path) as draft:
                self._make(pick, item, draft, first)
        return not first

    def _first_name(self, item: Item, path: str) -> str:
        """The place to which a file with several names has already been copied; empty if there is none."""
        found = item.stat
        if not stat.S_ISREG(found.st_mode) or found.st_nlink == 1:
            return ''
        first = self._first_names.setdefault((found.st_dev, found.st_ino), path)
        return '' if first == path else first

    def _make(self, pick: Pick, item: Item, path: str, first_name: str) -> None:
        found = item.stat
        if stat.S_ISLNK(found.st_mode):
            self.root.create(path, partial(os.symlink, item.link))
        elif stat.S_ISFIFO(found.st_mode):
            self.root.create(path, os.mkfifo)
        elif first_name:
            self.root.link(first_name, path)
        else:
            created = self.root.create(path, partial(open_new, mode=found.st_mode & 0o777 | stat.S_IWUSR))
            with os.fdopen(created, 'wb') as copy, pick.source.open(item) as source:
                shutil.copyfileobj(source, copy, CHUNK_BYTES)
                self.stale |= signature(os.fstat(source.fileno())) != signature(found)
            self.warnings += sparse_warning(item.path, found)

    def _unpack(self, pick: Pick, target: str) -> bool:
        """Unpack a file into a directory, which none of its entries can leave. Returns False if it is no archive."""
        [item] = pick.items
        with pick.source.open(item) as file:
            try:
                if next(TarReader.__iter__(self._reader(file, item)), None) is None:
                    return False
            except (LayerError, OSError, *self._damage):
                return False
            self._make_directories(target)
            chosen = self._owner

            def set_chosen_owner(path: str, owner: Owner) -> bool:
                set_owner(self.root, path, chosen or owner)
                return True

            applier = Applier(self.root, limits.entries_max(item.stat.st_size), set_chosen_owner)
            try:
                with self.root.narrowed(target):
                    applier.apply(self._reader(file, item))
            except self._damage as e:
                raise BuildError(f'{item.path} cannot be decompressed: {e}') from e
            self.stale |= signature(os.fstat(file.fileno())) != signature(item.stat)
        return True

    def _reader(self, file: IO[bytes], item: Item) -> TarReader:
        file.seek(0)
        start = os.pread(file.fileno(), 10, 0)
        name = next((name for name, magic in _MODULES.items() if magic.match(start)), '')
        if name:
            if name not in self._modules:
                raise BuildError(f'{item.path} cannot be unpacked, because this Python has no module {name}')
            file = self._modules[name].open(file)
        return _Archive(LayerStream(file, limits.bytes_max(item.stat.st_size)))


class StepResult(NamedTuple):
    """The outcome of a step, besides its files."""

    stale: bool
    """Whether a file has changed between its digest and its use."""
    warnings: list[str]


def copy_into(open_root: Callable[[], Root], picks: list[Pick], step: Copy, *, with_top: bool = False) -> StepResult:
    """Copy files in a child process, in which `open_root` may change the root directory.

    with_top:  the destination gets the owner and the mode of the directory that is picked.
    """

    def copy() -> StepResult:
        copier = Copier(step, open_root)
        copier.copy(picks)
        if with_top:
            copier.copy_top(picks[0])
        copier.root.finish()
        return StepResult(copier.stale, copier.warnings)

    return StepResult(*forked(copy))


def set_owner(root: Root, path: str, owner: Owner, shown: str = '') -> None:
    """Give a file its owner. Raises BuildError if the user's range lacks an id. shown: the path for that message."""
    if not root.set_owner(path, owner):
        raise BuildError(f'the owner {owner[0]}:{owner[1]} of {shown or path} is outside your range in /etc/subuid')
