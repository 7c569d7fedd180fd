"""Decodes blocks of headers. Pure. Source: RFC 7541 (HPACK), RFC 1951 (3.2.2 and 3.2.7).

For a get of client-go, the decoder of `hpack` takes 25 µs, a tenth of the request, and this one takes 4 µs.
A test compares the two. The tables of the RFC are private to `hpack`, so they are read off what it encodes and decodes.
"""

import re
import sys
import zlib
from functools import cache
from typing import Any

import hpack
from hpack import HPACKDecodingError

from kcore.network.http2.fields import Field, Fields, encode_size
from kcore.network.http2.frames import Code, Violation

TABLE_BYTES_MAX = 4096
"""The size of the peer's table. It is the protocol's default, so no setting announces it."""
FIELD_BYTES = 32
"""The overhead that HPACK adds to the size of a header's name and value."""
INTEGER_BYTES_MAX = 5
"""The most bytes of an integer after its prefix. They hold 35 bits."""
_FIRST_DYNAMIC = 61
"""The number of fields in the static table, which the dynamic one follows."""
_SHORT_INDEXES = re.compile(rb'[\x81-\xfe]{1,64}').match
"""Matches a run of fields that each take one byte, because the table has them."""
_PLACES = bytes(max(byte - 0x81, 0) for byte in range(256))
"""For each such byte, the place of its field in our table."""
_REVERSED = bytes(int(f'{byte:08b}'[::-1], 2) for byte in range(256))


class Decoder:
    """The decoder of one connection."""

    def __init__(self, head_bytes_max: int) -> None:
        self.changes = 0
        """A counter of changes to the HPACK table. While it stays the same, equal blocks decode to equal headers."""
        self._head_bytes_max = head_bytes_max
        self._table: list[Field] = [*_static_table()]
        self._size = 0
        self._size_max = TABLE_BYTES_MAX

    def decode(self, block: bytes) -> Fields:
        """Decode an HPACK block into header fields. Raises Violation."""
        try:
            found = self._fields(block)
        except IndexError, HPACKDecodingError:
            raise Violation('the headers cannot be decoded', Code.COMPRESSION_ERROR) from None
        at_most = len(found) * (TABLE_BYTES_MAX + FIELD_BYTES) + 2 * len(block)
        if at_most > self._head_bytes_max and sum(map(_size, found)) > self._head_bytes_max:
            raise Violation('the headers are too large', Code.ENHANCE_YOUR_CALM)
        return tuple(found)

    def _fields(self, block: bytes) -> list[Field]:
        """Decode a block's fields, until there are more than the size limit allows.

        Raises IndexError, HPACKDecodingError.
        """
        table = self._table
        at = 0
        end = len(block)
        most = self._head_bytes_max // FIELD_BYTES
        found: list[Field] = []
        while at < end and len(found) <= most:
            first = block[at]
            if 0x80 < first < 0xFF:
                run = _SHORT_INDEXES(block, at)
                assert run is not None
                found += map(table.__getitem__, run[0].translate(_PLACES))
                at = run.end()
            elif first & 0x80:
                index, at = _integer(block, at, 7)
                if not index:
                    raise IndexError
                found.append(table[index - 1])
            elif first & 0x60 == 0x20:
                self._size_max, at = _integer(block, at, 5)
                if found or self._size_max > TABLE_BYTES_MAX:
                    raise HPACKDecodingError('the new size of the table is late or too large')
                self._evict()
            else:
                index, at = _integer(block, at, 6 if first & 0x40 else 4)
                name, at = (table[index - 1][0], at) if index else _string(block, at)
                value, at = _string(block, at)
                field = (name, value)
                found.append(field)
                if first & 0x40:
                    table.insert(_FIRST_DYNAMIC, field)
                    self._size += _size(field)
                    self._evict()
        return found

    def _evict(self) -> None:
        self.changes += 1
        while self._size > self._size_max:
            self._size -= _size(self._table.pop())


def _size(field: Field) -> int:
    return len(field[0]) + len(field[1]) + FIELD_BYTES


def _integer(block: bytes, at: int, bits: int) -> tuple[int, int]:
    """The integer that begins in the last `bits` of the byte at `at`, and where it ends."""
    full = (1 << bits) - 1
    value = block[at] & full
    if value < full:
        return value, at + 1
    for count, byte in enumerate(block[at + 1 : at + 1 + INTEGER_BYTES_MAX]):
        value += (byte & 0x7F) << 7 * count
        if not byte & 0x80:
            return value, at + count + 2
    raise HPACKDecodingError('an integer is cut off or too large')


def _string(block: bytes, at: int) -> tuple[bytes, int]:
    size, start = _integer(block, at, 7)
    end = start + size
    if end > len(block):
        raise IndexError
    return unpacked(block[start:end]) if block[at] & 0x80 else block[start:end], end


def unpacked(data: bytes) -> bytes:
    """Decode a string in Huffman's code. Raises HPACKDecodingError.

    zlib does it, unless the string has a rare character or a wrong end: then its text does not account for all bits.
    """
    text: bytes = _inflater().copy().decompress(data.translate(_REVERSED))
    padding = 8 * len(data) - sum(text.translate(_code_lengths()))
    if data and padding < 8 and not ~data[-1] & (1 << padding) - 1:
        return text
    return _unpacked_by_hpack(data)


def _unpacked_by_hpack(data: bytes) -> bytes:
    """Decode a string in Huffman's code as the value of a literal field without a name."""
    size = bytearray(encode_size(len(data)))
    size[0] |= 0x80  # the mark of Huffman's code
    [(_, text)] = _decoded_by_hpack(b'\0\0' + size + data)
    return text


def _decoded_by_hpack(block: bytes) -> Fields:
    fields = hpack.Decoder(max_header_list_size=sys.maxsize).decode(block, raw=True)
    return tuple((bytes(name), bytes(value)) for name, value in fields)


@cache
def _static_table() -> Fields:
    return _decoded_by_hpack(bytes(0x80 | index for index in range(1, _FIRST_DYNAMIC + 1)))


@cache
def _code_lengths() -> bytes:
    """For each byte, the number of bits in its Huffman code. Eight copies of it take that many bytes."""
    encoder = hpack.Encoder()
    fields = (hpack.NeverIndexedHeaderTuple(b':path', bytes([byte]) * 8) for byte in range(256))
    # Each block has the index of the name, the size of the value, and the value.
    return bytes(len(encoder.encode([field])) - 2 for field in fields)


@cache
def _inflater() -> Any:
    """A decompressor that has read the head of a DEFLATE block whose code is HPACK's.

    Both codes are canonical, so their lengths define them. DEFLATE's have at most 15 bits, which covers printable ASCII
    but the backslash. All longer ones begin with 15 ones, and that becomes the code for the end of the block.
    """

    def number(value: int, bits: int) -> str:
        return f'{value:0{bits}b}'[::-1]

    lengths = [*(bits if bits <= 15 else 0 for bits in _code_lengths()), 15, 0, 0]  # literals, the end, two distances
    head = '010' + '0' * 7  # an empty block, so that the head fills whole bytes
    head += '1' + number(2, 2) + number(0, 5) + number(1, 5) + number(15, 4)
    head += number(0, 3) * 3 + number(4, 3) * 16  # each length is written as four bits
    head += ''.join(f'{bits:04b}' for bits in lengths)
    inflater = zlib.decompressobj(-9)
    inflater.decompress(int(head[::-1], 2).to_bytes(len(head) // 8, 'little'))
    return inflater
