"""The file of a backup: written without a name until it is verified, and read part by part.

It is a sealed stream (`kubeling.cluster.machines.sealing`) whose first chunk is the head, in JSON.
In format 1 all other chunks are
a snapshot of the store. In format 2 they form parts, and begin with a mark: BEGIN and a JSON object that says what the
part is, any number of DATA, END and a JSON object with the outcome. A part whose outcome has `error` is void.
Format 3 adds the hand-made volumes, and the protecting settings of components.

Irreversible: a draft is removed only if its lock is free.
"""

import contextlib
import errno
import itertools
import os
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO

import orjson

from kcore import __version__, filelocks, presence
from kcore.env import Env
from kcore.env.disk import full_sync
from kcore.meta.objects import Obj
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import sealing

FORMAT = 3
VOLUME_FORMAT = 2
"""The format of a file with one volume, which has nothing that format 3 adds."""
BEGIN = b'B'
DATA = b'D'
END = b'E'
PIECE_BYTES = sealing.CHUNK_BYTES - len(DATA)
DRAFT = '.kubeling-draft-'


class Writer:
    def __init__(self, stream: BinaryIO, head: Obj, passphrase: str) -> None:
        self._stream = stream
        self._sealer = sealing.Sealer(passphrase)
        head = {'format': FORMAT, 'version': __version__} | head
        stream.write(self._sealer.head + self._sealer.seal(orjson.dumps(head)))

    def begin(self, about: Obj) -> None:
        self._stream.write(self._sealer.seal(BEGIN + orjson.dumps(about)))

    def write(self, data: bytes) -> None:
        for at in range(0, len(data), PIECE_BYTES):
            self._stream.write(self._sealer.seal(DATA + data[at : at + PIECE_BYTES]))

    def end(self, outcome: Obj) -> None:
        self._stream.write(self._sealer.seal(END + orjson.dumps(outcome)))

    def close(self) -> None:
        self._stream.write(self._sealer.end())


@contextlib.contextmanager
def writing(path: Path, head: Obj, passphrase: str, env: Env) -> Iterator[Writer]:
    """Write a new backup file during the block. Raises ClusterError, OSError."""
    with drafted(path, passphrase, env) as stream:
        yield (writer := Writer(stream, head, passphrase))
        writer.close()


@contextlib.contextmanager
def drafted(path: Path, passphrase: str, env: Env) -> Iterator[BinaryIO]:
    """Yield the stream of a new backup file, which is verified after the block and replaces no file.

    Raises ClusterError, OSError.
    """

    def require_free() -> None:
        if os.path.lexists(path):
            raise ClusterError(f'{path} exists, and a backup replaces no file.')

    def verify(stream: BinaryIO) -> None:
        try:
            for _ in sealing.chunks(stream, passphrase):
                pass
        except sealing.Unreadable as e:
            raise ClusterError(f'{path} was not kept: read back from the disk, it {e}.') from e
        require_free()

    require_free()
    with new_file(path, env, verify) as stream:
        yield stream


@contextlib.contextmanager
def new_file(path: Path, env: Env, verify: Callable[[BinaryIO], None]) -> Iterator[BinaryIO]:
    """Yield the stream of a new file, which gets its name once `verify` has read it back from the disk.

    Raises OSError.
    """
    _sweep(path.parent, env)
    draft = path.with_name(DRAFT + env.new_uid())
    try:
        with os.fdopen(_create(draft), 'w+b') as stream:
            yield stream
            stream.flush()
            fd = stream.fileno()
            full_sync(fd)
            if sys.platform == 'linux':
                os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
            stream.seek(0)
            verify(stream)
            if not presence.exists(draft):
                os.link(f'/proc/self/fd/{fd}', draft, follow_symlinks=True)
            env.disk.rename(draft, path)
    except OSError as e:
        raise OSError(e.errno, e.strerror, e.filename or str(path)) from e
    finally:
        env.disk.remove(draft)


def _create(draft: Path) -> int:
    """Create the draft without a name, so that even kill -9 leaves nothing. NFS, FAT and macOS need a name."""
    fd = None
    if sys.platform == 'linux':
        try:
            fd = os.open(draft.parent, os.O_RDWR | os.O_TMPFILE, 0o600)
        except OSError as e:
            if e.errno != errno.EOPNOTSUPP:
                raise
    if fd is None:
        fd = os.open(draft, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600)
    filelocks.lock(fd)
    return fd


def _sweep(directory: Path, env: Env) -> None:
    """Remove the drafts of processes that have died."""
    for draft in (directory / name for name in env.disk.listdir(directory) if name.startswith(DRAFT)):
        in_use = contextlib.suppress(BlockingIOError, FileNotFoundError, PermissionError)
        with in_use, filelocks.locked(draft, os.O_RDWR, wait=False):
            draft.unlink()


def identity(path: Path) -> str:
    """The random salt of a backup. Raises OSError."""
    with path.open('rb') as stream:
        return stream.read(len(sealing.MAGIC) + sealing.SALT_BYTES)[len(sealing.MAGIC) :].hex()


@dataclass
class Part:
    about: Obj
    data: Iterator[bytes] = field(default_factory=lambda: iter(()))
    outcome: Obj = field(default_factory=dict)
    """The part's outcome, known once its data have been read."""


@contextlib.contextmanager
def reading(path: Path, passphrase: str) -> Iterator[tuple[Obj, Iterator[Part]]]:
    """Open a backup, and yield its head and an iterator of its parts.

    The file is verified once the parts are exhausted. Raises ClusterError, OSError.
    """
    try:
        with path.open('rb') as stream:
            try:
                chunks = sealing.chunks(stream, passphrase)
                head = _object(next(chunks, b''))
            except sealing.Unreadable:  # in format 1, a passphrase can begin with its file's byte order mark
                stream.seek(0)
                chunks = sealing.chunks(stream, f'\ufeff{passphrase}')
                head = _object(next(chunks, b''))
            version = head.get('format', 1)
            if version not in range(1, FORMAT + 1):
                raise sealing.Unreadable(f'has the format {version} of release {head.get("version")}; use that one')
            yield head, _parts(chunks) if version > 1 else iter([Part({'kind': 'store'}, chunks)])
            for _ in chunks:
                pass
    except sealing.Unreadable as e:
        raise ClusterError(f'{path} {e}.') from e


def contents(path: Path, passphrase: str) -> tuple[Obj, dict[int, Part]]:
    """Verify a file. Returns its head, and the parts that are not void by their positions, without their data."""
    with reading(path, passphrase) as (head, parts):
        found = list(parts)
    return head, {n: part for n, part in enumerate(found) if 'error' not in part.outcome}


def _parts(chunks: Iterator[bytes]) -> Iterator[Part]:
    def content(part: Part) -> Iterator[bytes]:
        for chunk in itertools.chain(chunks, [b'']):
            if not chunk.startswith(DATA):
                part.outcome = _object(chunk, END)
                return
            yield chunk[len(DATA) :]

    for chunk in chunks:
        part = Part(_object(chunk, BEGIN))
        part.data = content(part)
        yield part
        for _ in part.data:
            pass


def _object(chunk: bytes, mark: bytes = b'') -> Obj:
    with contextlib.suppress(ValueError):
        if chunk.startswith(mark) and isinstance(found := orjson.loads(chunk[len(mark) :]), dict):
            return found
    raise sealing.Unreadable('is damaged')
