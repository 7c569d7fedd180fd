"""Selects the files that a step reads from a context or a stage, and sums them up for the cache.

Links are resolved as if the source were the root directory, so none leads out of it or to an ignored file.
Source: tonistiigi/fsutil copy/copy.go.
"""

import errno
import hashlib
import os
import posixpath
import stat
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from typing import IO, NamedTuple

from knode.images.door.layers import Owner, Root, failure
from knode.node.linux import kernel
from kubeling.build import credentials
from kubeling.build.errors import BuildError
from kubeling.build.patterns import Patterns, has_wildcard, matcher
from kubeling.build.steps import Files

DATA_DIRECTORY = '.kubeling'
"""The name of a cluster's data directory. It has keys, so it is left out of every context, whatever the patterns."""
ROOT_OWNER = (0, 0)
LINKS_MAX = 255
KNOWN_MAX = 200_000
"""The most files of a context whose digests are cached. Further files are read in every build."""
SETTLED_NS = 2_000_000_000
"""The time for which a file must be unchanged before its digest is cached. Coarse timestamps could hide a write."""


class Item(NamedTuple):
    """One file, link or directory that a step reads."""

    path: str
    """The file's path, relative to the context or stage."""
    name: str
    """The file's path, relative to the picked directory."""
    stat: os.stat_result
    owner: Owner
    link: str
    attributes: dict[str, bytes]


class Pick(NamedTuple):
    """A file, or a directory with its content, that a source pattern has selected."""

    source: Source
    name: str
    items: list[Item]
    """The selected file or directory, followed by its content, with parents before their children."""
    unpack: bool


def signature(found: os.stat_result) -> list[int]:
    """The fields of a file's status that change whenever its content does."""
    return [found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns]


class OpenDirectory(Root):
    """A directory that is read through a descriptor. The caller resolves links, and passes paths without any."""

    def __init__(self, fd: int) -> None:
        self._fd = fd

    def locate(self, path: str) -> str:
        return f'/proc/self/fd/{self._fd}{path}'

    def open(self, path: str) -> int:
        """Open a regular file. This also works after a chroot, and if another process has put a link into the path."""
        resolve = kernel.RESOLVE_BENEATH | kernel.RESOLVE_NO_SYMLINKS
        fd = kernel.open_path(self._fd, path.lstrip('/'), resolve, os.O_RDONLY | os.O_NONBLOCK)
        if fd < 0:
            raise failure(errno.ENOENT, path)
        return fd


class Source:
    """A build context or the files of a stage, from which steps pick files."""

    def __init__(self, root: Root, ignored: Sequence[str] = (), *, is_stage: bool = False) -> None:
        """Offer the files of a root, except those that match the `ignored` patterns.

        is_stage: the files keep their owners. The files of a context belong to root.
        """
        self._root = root
        self._ignored = Patterns(ignored)
        self._is_stage = is_stage

    def open(self, item: Item) -> IO[bytes]:
        """Open a regular file. Raises BuildError, OSError."""
        try:
            return os.fdopen(self._root.open(f'/{item.path}'), 'rb')
        except FileNotFoundError:
            raise BuildError(f'{item.path} was removed during the build') from None

    def pick(self, files: Files) -> list[Pick]:
        """Select the files that match a source pattern. Raises BuildError, OSError.

        A wildcard may find none, but the folder before it must exist. Source: fsutil, copy/copy.go (resolveWildcards).
        """
        excluded = Patterns(files.exclude)
        pattern = _clean(files.pattern)
        several = files.wildcards and has_wildcard(pattern)
        try:
            if files.parents:
                return [self._with_parents(files, excluded)]
            if several:
                folder = '/'.join(takewhile(lambda part: not has_wildcard(part), pattern.split('/')))
                if not self.resolve(folder):
                    raise self._missing(folder)
                paths = (path for path in self._glob(pattern) if not excluded.matches(posixpath.basename(path)))
                found = [(path, self.resolve(path) or self._resolve_parent(path)) for path in paths]
            else:
                found = [(pattern, self.resolve(pattern))]
            picks = [
                Pick(self, posixpath.basename(name), items, files.unpack)
                for name, path in found
                if path and (items := self._walk(path, excluded.matches, excluded.excepts_below))
            ]
        except OSError as e:
            e.filename = str(e.filename).removeprefix(self._root.locate('/')).removesuffix('/.')
            raise
        if not picks and not several:
            raise self._missing(files.pattern)
        return picks

    def _missing(self, name: str) -> BuildError:
        if self._is_stage:
            return BuildError(f'{name} does not exist in the stage or image')
        path = _clean(name)
        if DATA_DIRECTORY in path.split('/'):
            return BuildError(
                f'{name} is excluded from the context, because {DATA_DIRECTORY} has the keys of a cluster'
            )
        if self._ignored.matches(path):
            return BuildError(f'{name} is excluded from the context by .dockerignore')
        if name.startswith('../') or os.path.islink(self._root.locate(f'/{path}')):
            return BuildError(f'{name} leads to no file inside the context')
        return BuildError(f'{name} does not exist in the context')

    def resolve(self, path: str) -> str:
        """The path without links, `.` for the root; empty if it does not exist or is ignored."""
        done = list[str]()
        waiting = path.split('/')[::-1]
        links = 0
        while waiting:
            name = waiting.pop()
            if name in {'', '.', '..'}:
                if name == '..' and done:
                    done.pop()
                continue
            here = '/'.join([*done, name])
            found = self._look(here)
            if not found:
                return ''
            if not stat.S_ISLNK(found.st_mode):
                done.append(name)
            elif links == LINKS_MAX:
                return ''
            else:
                links += 1
                target = os.readlink(self._root.locate(f'/{here}'))
                done = [] if target.startswith('/') else done
                waiting += target.split('/')[::-1]
        return '/'.join(done) or '.'

    def _resolve_parent(self, path: str) -> str:
        directory, name = posixpath.split(path)
        parent = self.resolve(directory)
        return posixpath.normpath(f'{parent}/{name}') if parent else ''

    def _look(self, path: str) -> os.stat_result | None:
        """A file's status; None if it does not exist, or is ignored with all that is in it."""
        if not self._is_stage and posixpath.basename(path) == DATA_DIRECTORY:
            return None
        ignored = self._ignored.matches(path)
        if ignored and not self._ignored.excepts_below(path):
            return None
        try:
            found = self._root.status(f'/{path}')
        except FileNotFoundError, NotADirectoryError:
            return None
        except PermissionError:
            if ignored:
                return None
            raise
        return None if stat.S_ISSOCK(found.st_mode) or (ignored and not stat.S_ISDIR(found.st_mode)) else found

    def _names_in(self, directory: str) -> list[str]:
        """The names in a directory, in order. An ignored one that cannot be read is not searched for exceptions."""
        try:
            return sorted(self._root.names(f'/{directory}'))
        except PermissionError:
            if directory != '.' and self._ignored.matches(directory):
                return []
            raise

    def _glob(self, pattern: str) -> list[str]:
        paths = ['']
        for part in pattern.split('/'):
            fits = matcher(part.replace('**', '*'))
            folders = [(path, real) for path in paths if (real := self.resolve(path)) and self._is_directory(real)]
            paths = [
                posixpath.join(path, name)
                for path, real in folders
                for name in self._names_in(real)
                if fits(name) and self._look(posixpath.normpath(f'{real}/{name}'))
            ]
        return paths

    def _is_directory(self, path: str) -> bool:
        return stat.S_ISDIR(self._root.status(f'/{path}').st_mode)

    def _with_parents(self, files: Files, excluded: Patterns) -> Pick:
        """Select files for `COPY --parents`, with their paths below the root or below a `/./` in the pattern."""
        before, pivot, after = files.pattern.partition('/./')
        top = self.resolve(_clean(before)) if pivot else '.'
        pattern = _clean(after if pivot else before)
        others = Patterns(['**', f'!{pattern}'] if pattern else [])

        def unwanted(name: str) -> bool:
            return others.matches(name) or excluded.matches(name)

        items = self._walk(top, unwanted, lambda name: others.excepts_below(name) or not others.matches(name))
        if not items or (len(items) == 1 and pattern and not has_wildcard(pattern)):
            raise self._missing(files.pattern)
        return Pick(self, '', items, unpack=False)

    def _walk(self, top: str, unwanted: Callable[[str], bool], search: Callable[[str], bool]) -> list[Item]:
        """List a file, or a directory with its content.

        An unwanted or ignored directory is searched if `search` says so, and listed only if something in it is.
        """
        if not top:
            return []
        items = list[Item]()
        pending = list[Item]()
        waiting = [(top, '', self._root.status(f'/{top}'))]
        while waiting:
            path, name, found = waiting.pop()
            item = self._item(path, name, found)
            skipped = bool(name) and unwanted(name)
            pending = [parent for parent in pending if not parent.name or name.startswith(f'{parent.name}/')]
            pending.append(item)
            is_directory = stat.S_ISDIR(found.st_mode)
            if not skipped and not (is_directory and path != '.' and self._ignored.matches(path)):
                items += pending
                pending = []
            if is_directory and (not skipped or search(name)):
                for base in reversed(self._names_in(path)):
                    below = base if path == '.' else f'{path}/{base}'
                    inner = self._look(below)
                    if inner:
                        waiting.append((below, f'{name}/{base}' if name else base, inner))
        return items

    def _item(self, path: str, name: str, found: os.stat_result) -> Item:
        owner = (found.st_uid, found.st_gid) if self._is_stage else ROOT_OWNER
        link = os.readlink(self._root.locate(f'/{path}')) if stat.S_ISLNK(found.st_mode) else ''
        return Item(path, name, found, owner, link, self._root.attributes(f'/{path}'))


def _clean(path: str) -> str:
    """The path relative to the root, above which `..` does not lead."""
    return posixpath.normpath(f'/{path}').lstrip('/')


@dataclass(slots=True)
class Digests:
    """The digests of a source's files. Those of an earlier build are reused while a file's signature is the same."""

    known: dict[str, list[object]] = field(default_factory=dict)
    now_ns: int = 0
    changed: bool = False
    recognised: dict[str, str] = field(default_factory=dict)
    """A description of each file with keys or Secrets that the last `of_picks` has read, by path."""

    def of_picks(self, picks: Sequence[Pick]) -> str:
        """The digest of all that a copy depends on. Times are left out. Raises BuildError, OSError."""
        self.recognised = {}
        summed = hashlib.sha256()
        for fact in self._facts(picks):
            summed.update(ascii(fact).encode())
        return summed.hexdigest()

    def saved(self) -> dict[str, list[object]]:
        """The digests to store for the next build: at most KNOWN_MAX, of the files that were read last."""
        self.changed = False
        return dict(list(self.known.items())[-KNOWN_MAX:])

    def _facts(self, picks: Sequence[Pick]) -> Iterator[object]:
        for pick in picks:
            yield pick.name, pick.unpack
            first_names: dict[tuple[int, int], str] = {}
            for item in pick.items:
                content = item.link
                first_name = item.name
                if stat.S_ISREG(item.stat.st_mode):
                    content = self._of_file(pick.source, item)
                    if item.stat.st_nlink > 1:
                        first_name = first_names.setdefault((item.stat.st_dev, item.stat.st_ino), item.name)
                yield item.name, first_name, item.stat.st_mode, item.owner, item.attributes, content

    def _of_file(self, source: Source, item: Item) -> str:
        known = self.known.get(item.path)
        if not known or known[2:] != signature(item.stat):
            known = [*_read(source, item), *signature(item.stat)]
            if item.stat.st_ctime_ns < self.now_ns - SETTLED_NS:
                self.known[item.path] = known
                self.changed = True
        digest, kind = known[:2]
        if kind:
            self.recognised[item.path] = str(kind)
        return str(digest)


def _read(source: Source, item: Item) -> tuple[str, str]:
    """The digest of a file, and what `credentials` takes it for."""
    with source.open(item) as file:
        head = file.read(credentials.HEAD_BYTES)
        summed = hashlib.sha256(head)
        while chunk := file.read(credentials.HEAD_BYTES):
            summed.update(chunk)
    return summed.hexdigest(), credentials.recognise(item.path, head)
