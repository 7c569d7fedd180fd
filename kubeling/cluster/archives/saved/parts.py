"""The parts of a saved cluster's file. Each is a zstd stream. The copier imports this, so it imports little."""

import contextlib
import io
import os
import zlib
from collections.abc import Callable, Iterator
from compression import zstd
from typing import Any, BinaryIO, NamedTuple, cast

READ_BYTES = 1 << 20
THREADS_MAX = 4


class Damaged(Exception):
    """The file is not as `kctl cluster save` writes it. The text says where."""


class Part(NamedTuple):
    at: int
    packed: int
    """The part's length in the file."""
    crc: int
    """The CRC-32 of the part's bytes in the file."""
    room: int
    """The most bytes that the part's content takes when it is unpacked. Readers stop there."""


def write(fd: int, produce: Callable[[BinaryIO], int]) -> Part:
    """Append a part to a file. `produce` writes the content, and returns its `room`. Raises OSError."""
    at = os.lseek(fd, 0, os.SEEK_END)
    sink = _Sink(fd)
    threads = zstd.CompressionParameter.nb_workers
    with zstd.ZstdFile(sink, 'w', options={threads: min(os.cpu_count() or 0, THREADS_MAX, threads.bounds()[1])}) as out:
        room = produce(cast('BinaryIO', out))
    return Part(at, os.lseek(fd, 0, os.SEEK_END) - at, sink.crc, room)


def is_intact(fd: int, part: Part) -> bool:
    """Whether a part has its checksum. Raises OSError."""
    crc = 0
    source = _Source(fd, part)
    while data := source.read(READ_BYTES):
        crc = zlib.crc32(data, crc)
    return crc == part.crc


@contextlib.contextmanager
def reading(fd: int, part: Part) -> Iterator[BinaryIO]:
    """The content of a part. Raises Damaged, OSError."""
    try:
        with zstd.ZstdFile(_Source(fd, part)) as content:
            yield cast('BinaryIO', content)
    except (zstd.ZstdError, EOFError) as e:
        raise Damaged(f'a part cannot be decompressed: {e}') from e


class _Sink(io.RawIOBase):
    def __init__(self, fd: int) -> None:
        self._fd = fd
        self.crc = 0

    def write(self, data: Any) -> int:
        self.crc = zlib.crc32(data, self.crc)
        rest = memoryview(data)
        while rest:
            rest = rest[os.write(self._fd, rest) :]
        return len(data)


class _Source(io.RawIOBase):
    """Reads a part without moving the file's offset, which other processes share."""

    def __init__(self, fd: int, part: Part) -> None:
        self._fd = fd
        self._at = part.at
        self._end = part.at + part.packed

    def read(self, size: int = READ_BYTES) -> bytes:
        data = os.pread(self._fd, min(size, self._end - self._at), self._at)
        self._at += len(data)
        return data
