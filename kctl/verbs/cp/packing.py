"""Makes the tar stream of a local file or folder, piece by piece."""

import grp
import os
import pwd
import stat
import tarfile
from collections.abc import Iterator
from contextlib import suppress

from kclient.blocking.errors import CommandError
from kctl.verbs.lib.streams import CHUNK


class Packer:
    """The archive of `path`, which has the given name in it. A symbolic link stays a link."""

    def __init__(self, path: str, name: str) -> None:
        self.is_complete = False
        """Whether all entries have been read."""
        self.failure: CommandError | None = None
        """Why the archive has ended early. It is not raised, so that `tar` can write the files before it."""
        self._pieces = self._archive(path, name)

    def read(self) -> bytes:
        """The next bytes, or nothing at the end. Small files share one piece."""
        gathered = bytearray()
        try:
            while len(gathered) < CHUNK and (piece := next(self._pieces, b'')):
                gathered += piece
        except OSError as e:
            self.failure = CommandError(f'{e.filename or "cannot read a file"}: {e.strerror}')
        except CommandError as e:
            self.failure = e
        return bytes(gathered)

    def _archive(self, path: str, name: str) -> Iterator[bytes]:
        size = 0
        for piece in filter(None, _entries(path, name)):
            size += len(piece)
            yield piece
        self.is_complete = True
        end = 2 * tarfile.BLOCKSIZE
        yield bytes(end + -(size + end) % tarfile.RECORDSIZE)  # GNU tar reads whole records


def _entries(path: str, name: str) -> Iterator[bytes]:
    status = os.lstat(path)
    if stat.S_ISREG(status.st_mode):
        yield from _file(path, name, status)
    elif stat.S_ISLNK(status.st_mode):
        yield _header(name, status, tarfile.SYMTYPE, os.readlink(path))
    elif not stat.S_ISDIR(status.st_mode):
        raise CommandError(f'{path} is no file, folder or symbolic link')
    elif children := sorted(os.listdir(path)):
        # As with kubectl, it has no entry of its own, so a folder that exists keeps its owner and its permissions.
        for child in children:
            yield from _entries(os.path.join(path, child), f'{name}/{child}')
    else:
        yield _header(name, status, tarfile.DIRTYPE)


def _file(path: str, name: str, status: os.stat_result) -> Iterator[bytes]:
    with os.fdopen(os.open(path, os.O_RDONLY), 'rb') as file:  # a file that cannot be read must not get a header
        yield _header(name, status, tarfile.REGTYPE)
        left = status.st_size
        while left and (piece := file.read(min(left, CHUNK))):
            left -= len(piece)
            yield piece
        if left or file.read(1):
            raise CommandError(f'{path} changed its size while it was copied')
    yield bytes(-status.st_size % tarfile.BLOCKSIZE)


def _header(name: str, status: os.stat_result, kind: bytes, link: str = '') -> bytes:
    entry = tarfile.TarInfo(name)
    entry.type = kind
    entry.linkname = link
    entry.size = status.st_size if kind == tarfile.REGTYPE else 0
    entry.mode = stat.S_IMODE(status.st_mode)
    entry.mtime = int(status.st_mtime)
    entry.uid = status.st_uid
    entry.gid = status.st_gid
    with suppress(KeyError):  # an id without a name
        entry.uname = pwd.getpwuid(status.st_uid).pw_name
    with suppress(KeyError):
        entry.gname = grp.getgrgid(status.st_gid).gr_name
    return entry.tobuf(tarfile.GNU_FORMAT)
