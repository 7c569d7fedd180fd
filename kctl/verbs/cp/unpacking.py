"""Unpacks the tar stream of a container, which is not trusted, below one local path.

Only folders and plain files are made. Below the target no symbolic link is followed, also none that was there before.
A file gets its name when it is complete, so a cut stream leaves no short file, and keeps the older one.
"""

import errno
import json
import os
import posixpath
import shutil
import stat
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import IO, cast

from kclient.blocking.errors import CommandError
from kctl.verbs.lib.session import warn

Parts = tuple[str, ...]
"""A path below the target. The target itself has no parts."""
READ_BYTES_MAX = 1 << 20
"""The size limit of a long name or an extended header, which `tarfile` reads whole. Files are read in less."""
_EXTENSIONS = (
    tarfile.GNUTYPE_LONGNAME,
    tarfile.GNUTYPE_LONGLINK,
    tarfile.XHDTYPE,
    tarfile.XGLTYPE,
    tarfile.SOLARIS_XHDTYPE,
)
CORRUPTED = 'tar contents corrupted'


class CutArchive(CommandError):
    """The stream has ended before the archive's end."""


class _Stream:
    """A pipe as the file of `tarfile`, whose own streams take a cut or damaged header for the archive's end."""

    def __init__(self, pipe: IO[bytes]) -> None:
        self._pipe = pipe
        self._position = 0
        self.last_read = b''

    def read(self, size: int) -> bytes:
        if not 0 <= size <= READ_BYTES_MAX:
            raise CommandError(CORRUPTED)
        self.last_read = self._pipe.read(size)
        if len(self.last_read) < size:
            raise CutArchive('the archive from the container ended early, so the copy is incomplete')
        self._position += size
        return self.last_read

    def tell(self) -> int:
        return self._position

    def seek(self, position: int) -> None:
        if position < self._position:
            raise CommandError(CORRUPTED)
        while self._position < position:
            self.read(min(position - self._position, READ_BYTES_MAX))


class _Entry(tarfile.TarInfo):
    def _proc_member(self, archive: tarfile.TarFile) -> tarfile.TarInfo:
        """Refuse an extension that is too large. This is `tarfile`'s hook for subclasses."""
        if self.type in _EXTENSIONS and self.size > READ_BYTES_MAX:
            raise CommandError(CORRUPTED)
        return cast('tarfile.TarInfo', super()._proc_member(archive))  # type: ignore[misc]


def unpack(pipe: IO[bytes], source: str, target: str) -> None:
    """Read the output of `tar cf - SOURCE` to its end, and write SOURCE as `target`. Raises CommandError."""
    stream = _Stream(pipe)
    copy = _Copy(source, target)
    try:
        with tarfile.TarFile(fileobj=cast(IO[bytes], stream), tarinfo=_Entry) as archive:
            for entry in archive:
                copy.add(archive, entry)
    except tarfile.TarError, ValueError:  # ValueError: a name with a zero byte, or a number that is none
        raise CommandError(CORRUPTED) from None
    if stream.last_read != bytes(tarfile.BLOCKSIZE):
        raise CommandError(CORRUPTED)
    while pipe.read(READ_BYTES_MAX):  # the padding
        pass


def _parts(path: str) -> Parts:
    return tuple(part for part in path.split('/') if part not in ('', '.'))


def _quoted(name: str) -> str:
    """A name from the container, without characters that a terminal would act on."""
    return json.dumps(name, ensure_ascii=not name.isprintable())


class _Copy:
    """The local copy of one source."""

    def __init__(self, source: str, target: str) -> None:
        self._prefix = tuple(part for part in _parts(posixpath.normpath(source)) if part != '..')  # as tar names it
        self._target = target
        self._written: set[Parts] = set()

    def add(self, archive: tarfile.TarFile, entry: tarfile.TarInfo) -> None:
        parts = self._below_source(entry.name)
        shown = _quoted(os.path.join(self._target, *parts))
        try:
            if '..' in parts:
                warn(f'warning: file {shown} is outside target destination, skipping')
            elif entry.issym():
                warn(f'warning: skipping symlink: {shown} -> {_quoted(entry.linkname)}')
            elif entry.isdir():
                os.close(self._open_folder(parts))
            elif entry.islnk():
                with self._open_written(self._below_source(entry.linkname)) as content:
                    self._write(parts, content)
            elif entry.isreg() and (data := archive.extractfile(entry)):
                self._write(parts, data)
            else:
                warn(f'warning: skipping special file: {shown}')
        except OSError as e:
            raise CommandError(f'cannot write {shown}: {e.strerror}') from None

    def _below_source(self, name: str) -> Parts:
        parts = _parts(name)
        if parts[: len(self._prefix)] != self._prefix:
            raise CommandError(CORRUPTED)
        return parts[len(self._prefix) :]

    def _open_folder(self, parts: Parts) -> int:
        """Make a folder and those above it, and return its descriptor."""
        os.makedirs(self._target, 0o755, exist_ok=True)
        folder = os.open(self._target, os.O_RDONLY | os.O_DIRECTORY)
        for part in parts:
            with _closed(folder) as parent:
                if not _mode_of(part, parent):
                    os.mkdir(part, 0o755, dir_fd=parent)
                folder = os.open(part, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
        return folder

    def _open_written(self, parts: Parts) -> IO[bytes]:
        """The file that a hard link stands for. It must have come in this archive."""
        if not parts or parts not in self._written:
            raise CommandError(CORRUPTED)
        with _closed(self._open_folder(parts[:-1])) as folder:
            return os.fdopen(os.open(parts[-1], os.O_RDONLY | os.O_NOFOLLOW, dir_fd=folder), 'rb')

    def _write(self, parts: Parts, content: IO[bytes]) -> None:
        if parts:
            with _closed(self._open_folder(parts[:-1])) as folder:
                _replace(parts[-1], folder, content)
            self._written.add(parts)
        elif os.path.islink(self._target) or (os.path.exists(self._target) and not os.path.isfile(self._target)):
            # The user has named it, and may mean /dev/stdout or a pipe, which must not be replaced.
            with os.fdopen(os.open(self._target, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o666), 'wb') as file:
                shutil.copyfileobj(content, file)
        else:
            parent, name = os.path.split(self._target)
            os.makedirs(parent or '.', 0o755, exist_ok=True)
            with _closed(os.open(parent or '.', os.O_RDONLY | os.O_DIRECTORY)) as folder:
                _replace(name, folder, content)


@contextmanager
def _closed(descriptor: int) -> Iterator[int]:
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _mode_of(name: str, folder: int) -> int:
    """The type and permissions of what has this name; 0 if it is free. Raises OSError for a symbolic link."""
    try:
        mode = os.lstat(name, dir_fd=folder).st_mode
    except FileNotFoundError:
        return 0
    if stat.S_ISLNK(mode):
        raise OSError(errno.ELOOP, f'{_quoted(name)} is a symbolic link, which may lead out of the target')
    return mode


def _replace(name: str, folder: int, content: IO[bytes]) -> None:
    """Write a file under another name, and rename it. It keeps the permissions of the one that it replaces."""
    before = _mode_of(name, folder)
    if before and not stat.S_ISREG(before):
        raise OSError(errno.EEXIST, 'it exists, and is no plain file')
    if before and not os.access(name, os.W_OK, dir_fd=folder):
        raise OSError(errno.EACCES, os.strerror(errno.EACCES))
    unfinished = f'.kctl-cp-{os.getpid()}'
    permissions = before & 0o777 if before else 0o666
    descriptor = os.open(unfinished, os.O_WRONLY | os.O_CREAT | os.O_EXCL, permissions, dir_fd=folder)
    try:
        with os.fdopen(descriptor, 'wb') as file:
            if before:
                os.fchmod(descriptor, permissions)  # without the umask
            shutil.copyfileobj(content, file)
        os.rename(unfinished, name, src_dir_fd=folder, dst_dir_fd=folder)
    except BaseException:
        with suppress(OSError):  # the first error is the one to report
            os.unlink(unfinished, dir_fd=folder)
        raise
