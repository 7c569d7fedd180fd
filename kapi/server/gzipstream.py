"""A streamed response in gzip that the client can read after each write. Source: RFC 1951 and 1952.

Each write is compressed on its own, so an idle watch holds no compressor. The stream is still one gzip member, because
some clients stop reading after the first.
"""

import struct
import zlib
from collections.abc import Mapping

from kcore.env import Env
from kcore.network.streamed import Streamed

STORED_BYTES_MAX = 16 * 1024
"""A write up to this size, such as the event of one object, is sent without compression."""
_HEADER = b'\x1f\x8b\x08\0\0\0\0\0\0\xff'
_SYNC = b'\0\0\0\xff\xff'
"""An empty deflate block that makes the client's decompressor release its output."""
_LAST = b'\x01\0\0\xff\xff'
"""An empty deflate block that ends the stream."""


class GzipStream(Streamed):
    def __init__(self, env: Env, headers: Mapping[str, str]) -> None:
        super().__init__(headers={**headers, 'Content-Encoding': 'gzip', 'Vary': 'Accept-Encoding'})
        self._disk = env.disk
        self._unsent = _HEADER
        self._checksum = 0
        self._size = 0

    async def write(self, data: bytes | bytearray | memoryview) -> None:
        if len(data) > STORED_BYTES_MAX:
            blocks = await self._disk.offload(_deflated, data)
        else:
            blocks = b''.join((struct.pack('<BHH', 0, len(data), len(data) ^ 0xFFFF), data, _SYNC))
        header = self._unsent
        self._unsent = b''
        self._checksum = zlib.crc32(data, self._checksum)
        self._size = self._size + len(data)
        await super().write(header + blocks)

    async def write_eof(self, data: bytes = b'') -> None:
        if data:
            await self.write(data)
        await super().write_eof(self._unsent + _LAST + struct.pack('<II', self._checksum, self._size & 0xFFFFFFFF))


def _deflated(data: bytes) -> bytes:
    compressor = zlib.compressobj(zlib.Z_BEST_SPEED, zlib.DEFLATED, -zlib.MAX_WBITS)
    return compressor.compress(data) + compressor.flush(zlib.Z_SYNC_FLUSH)
