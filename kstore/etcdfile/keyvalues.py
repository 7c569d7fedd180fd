"""Encodes etcd's KeyValue for responses, events, hashes and snapshots.

The bytes are those of the protobuf library. It needs half as long again for a row of a response, and twice as long for
a message by itself, because each field is a call.
"""

from functools import lru_cache

from kcore.protobuf import message, varint
from kstore.mvcc.records import Fields

_BITS = 14
"""The bits that two bytes of a varint hold."""
_SHORT = (1 << _BITS) - 1


class _Varints(dict[int, bytes]):
    """The encoding of each number. Those of up to two bytes are kept."""

    def __missing__(self, number: int) -> bytes:
        encoded = varint(number)
        if number <= _SHORT:
            self[number] = encoded
        return encoded


class _Beginnings(dict[int, bytes]):
    """The first two bytes of a longer varint, by its lowest bits."""

    def __missing__(self, bits: int) -> bytes:
        self[bits] = varint(bits | 1 << _BITS)[:2]
        return self[bits]


VARINTS = _Varints({0: b''})
"""A field that is 0 is left out, so 0 has no bytes."""
_BEGINNINGS = _Beginnings()


def encode(fields: Fields) -> bytes:
    key, value, create, mod, version, lease = fields
    return b''.join(
        (
            b'\x0a',
            VARINTS[len(key)],
            key,
            b'\x10' if create else b'',
            _BEGINNINGS[create & _SHORT] + VARINTS[create >> _BITS] if create > _SHORT else VARINTS[create],
            b'\x18' if mod else b'',
            _BEGINNINGS[mod & _SHORT] + VARINTS[mod >> _BITS] if mod > _SHORT else VARINTS[mod],
            b'\x20' if version else b'',
            VARINTS[version],
            b'\x2a' if value else b'',
            VARINTS[len(value)],
            value,
            _lease_field(lease) if lease else b'',
        )
    )


@lru_cache(maxsize=1024)
def _lease_field(lease: int) -> bytes:
    return message((6, lease % (1 << 64)))
