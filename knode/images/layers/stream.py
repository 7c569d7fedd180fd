"""Decompresses a tar stream, hashes it and limits its size."""

import hashlib
import re
import zlib
from collections.abc import Callable
from compression import zstd
from typing import IO, Protocol

from knode.images.layers.errors import LayerError

CHUNK_BYTES = 1 << 18
INPUT_BYTES = 1 << 16
MAGIC_BYTES = 4
_GZIP = re.compile(rb'\x1f\x8b\x08')
_ZSTD = re.compile(rb'\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18')
"""Matches the start of a zstd data frame or skippable frame (RFC 8878)."""


class Decompressor(Protocol):
    """Decompresses one gzip member or one zstd frame."""

    @property
    def eof(self) -> bool: ...

    @property
    def unused_data(self) -> bytes: ...

    @property
    def needs_input(self) -> bool: ...

    def decompress(self, data: bytes, max_length: int) -> bytes: ...


class LayerStream:
    """A layer's decompressed stream.

    The first bytes tell the compression, since media types are often wrong about it.
    """

    def __init__(self, packed: IO[bytes], bytes_max: int) -> None:
        """Open a packed layer, and detect its compression.

        bytes_max: limit of the decompressed size.
        """
        self._packed = packed
        self._bytes_max = bytes_max
        self._hash = hashlib.sha256()
        self._input = packed.read(INPUT_BYTES)
        self._magic = _ZSTD if _ZSTD.match(self._input) else _GZIP
        self._new: Callable[[], Decompressor] = zstd.ZstdDecompressor if self._magic is _ZSTD else _Gzip
        self._member: Decompressor | None = None
        self.compressed = bool(self._magic.match(self._input))
        self.position = 0
        """Bytes returned so far."""

    @property
    def diff_id(self) -> str:
        """Digest of the bytes returned so far."""
        return f'sha256:{self._hash.hexdigest()}'

    def read(self) -> bytes:
        """The next chunk, which is empty only at the end. Raises LayerError."""
        data = self._decompress() if self.compressed else self._take()
        self.position += len(data)
        self.check_size(self.position)
        self._hash.update(data)
        return data

    def check_size(self, size: int) -> None:
        """Raises LayerError if the stream may not become that long."""
        if size > self._bytes_max:
            raise LayerError(
                f'the archive unpacks to {size} bytes or more; the limit for its packed size is {self._bytes_max}'
            )

    def _decompress(self) -> bytes:
        while member := self._member or self._next_member():
            packed = self._take() if member.needs_input else b''
            if member.needs_input and not packed:
                raise LayerError('the archive is truncated')
            try:
                data = member.decompress(packed, CHUNK_BYTES)
            except (zlib.error, zstd.ZstdError) as e:
                raise LayerError(f'the archive cannot be decompressed: {e}') from e
            if member.eof:
                self._member = None
                self._input = member.unused_data
            if data:
                return data
        return b''

    def _next_member(self) -> Decompressor | None:
        """Go on to the next member. eStargz and zstd:chunked layers have one per file. Padding may follow the last."""
        if len(self._input) < MAGIC_BYTES:
            self._input += self._packed.read(INPUT_BYTES)
        self._member = self._new() if self._magic.match(self._input) else None
        return self._member

    def _take(self) -> bytes:
        data = self._input
        self._input = b''
        return data or self._packed.read(INPUT_BYTES)


class _Gzip:
    """Adapts `zlib` to `Decompressor`."""

    def __init__(self) -> None:
        self._zlib = zlib.decompressobj(wbits=31)

    @property
    def eof(self) -> bool:
        return self._zlib.eof

    @property
    def unused_data(self) -> bytes:
        return self._zlib.unused_data

    @property
    def needs_input(self) -> bool:
        return not self._zlib.unconsumed_tail

    def decompress(self, data: bytes, max_length: int) -> bytes:
        return self._zlib.decompress(self._zlib.unconsumed_tail or data, max_length)
