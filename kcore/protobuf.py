"""The wire format of Protocol Buffers, without schemas. Source: protobuf.dev/programming-guides/encoding."""

from typing import Any

_VARINT_BYTES_MAX = 10
VARINT = 0
FIXED64 = 1
BYTES = 2
FIXED32 = 5


class ProtobufError(ValueError):
    """The bytes are not the expected message."""


def varint(value: int) -> bytes:
    if value <= 0x7F:
        return value.to_bytes()
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def message(*values: tuple[int, int | bytes]) -> bytes:
    """A protobuf message of (number, integer or bytes) fields; zeros and empty bytes are left out."""
    out = []
    for number, value in values:
        if isinstance(value, int):
            if value:
                out.append(varint(number << 3) + varint(value))
        elif value:
            out.append(varint(number << 3 | 2) + varint(len(value)) + value)
    return b''.join(out)


def fields(data: bytes) -> list[tuple[int, int, Any]]:
    """(number, wire type, value) of every field; varints as unsigned int, the rest as bytes."""
    found: list[tuple[int, int, Any]] = []
    at = 0
    end = len(data)
    while at < end:
        tag = data[at]
        if tag & 0x87 == BYTES and at + 1 < end:
            size = data[at + 1]
            if size < 0x80 and at + 2 + size <= end:
                at += 2 + size  # the usual field: its tag and its length have one byte each
                found.append((tag >> 3, BYTES, data[at - size : at]))
                continue
        tag, value, at = read_field(data, at)
        found.append((tag >> 3, tag & 7, value))
    return found


def read_field(data: bytes, at: int) -> tuple[int, Any, int]:
    """The tag and the value of the field at `at`, and where the next field begins."""
    tag, at = read_varint(data, at)
    wire = tag & 7
    if wire == VARINT:
        number, at = read_varint(data, at)
        return tag, number, at
    if wire == BYTES:
        size, at = read_varint(data, at)
    elif wire in {FIXED64, FIXED32}:
        size = 8 if wire == FIXED64 else 4
    else:
        raise ProtobufError(f'wire type {wire} is not understood')
    if at + size > len(data):
        raise ProtobufError('unexpected EOF')
    return tag, data[at : at + size], at + size


def read_varint(data: bytes, at: int) -> tuple[int, int]:
    if at < len(data) and data[at] < 0x80:
        return data[at], at + 1
    value = shift = 0
    for byte in data[at : at + _VARINT_BYTES_MAX]:
        value |= (byte & 0x7F) << shift
        at += 1
        if byte < 0x80:
            return value & 0xFFFF_FFFF_FFFF_FFFF, at
        shift += 7
    raise ProtobufError('unexpected EOF')


def by_number(data: bytes) -> dict[int, Any]:
    """The last value of each field."""
    return {number: value for number, _, value in fields(data)}
