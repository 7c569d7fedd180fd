"""Header fields: the rules for those of a request, and the encoding of ours. Pure. Source: RFC 9113 (8), RFC 7541."""

import re
from collections.abc import Container, Iterable
from functools import lru_cache
from typing import NamedTuple

from kcore.network.http2.frames import StreamViolation

Field = tuple[bytes, bytes]
Fields = tuple[Field, ...]
OF_CONNECTION = frozenset({b'connection', b'keep-alive', b'proxy-connection', b'transfer-encoding', b'upgrade'})
"""Headers that HTTP/2 forbids."""
NO_TABLE = b'\x20'
"""The HPACK table size update that begins our first block. At size 0, the client's setting does not matter."""
RESIZES_THRICE = re.compile(rb'(?:[\x20-\x3e]|\x3f[\x80-\xff]*[\x00-\x7f]){3}').match
"""Matches a block with three table size updates. Two are enough, but the decoder would work through any number."""
_PSEUDO = frozenset({b':method', b':scheme', b':authority', b':path'})
_PARSED = _PSEUDO | {b'content-length'}
_NAME = re.compile(rb"[-!#$%&'*+.^_`|~0-9a-z]+").fullmatch
_METHOD = re.compile(rb"[-!#$%&'*+.^_`|~0-9a-zA-Z]+").fullmatch
_PATH = re.compile(rb'/[^\x00-\x20\x7f]*|\*').fullmatch
_CONTROL = re.compile(rb'[\x00-\x08\x0a-\x1f\x7f]').search


class Head(NamedTuple):
    method: bytes
    authority: bytes
    path: bytes
    headers: list[Field]
    length: int | None


def request_head(fields: Iterable[Field], checked: Container[Field] = ()) -> Head:
    """Check and parse a request's headers. CONNECT is not served, so a path is required. Raises StreamViolation.

    `checked` are headers that are known to be valid.
    """
    pseudo: dict[bytes, bytes] = {}
    headers: list[Field] = []
    length = None
    for field in fields:
        name, value = field
        if name in _PSEUDO and not headers and name not in pseudo and not _CONTROL(value):
            pseudo[name] = value
            continue
        if field not in checked:
            check_field(name, value)
        if name == b'content-length':
            if length is not None or not value.isdigit() or len(value) > 18:
                raise StreamViolation('the Content-Length is invalid')
            length = int(value)
        headers.append(field)
    method = pseudo.get(b':method', b'')
    path = pseudo.get(b':path', b'')
    if not (_METHOD(method) and _PATH(path) and pseudo.get(b':scheme')):
        raise StreamViolation('the method, the scheme or the path is invalid')
    return Head(method, pseudo.get(b':authority', b''), path, headers, length)


def next_head(fields: Fields, last_fields: Fields, last: Head) -> Head:
    """`request_head` for the request after `last`, which was parsed from `last_fields`. Raises StreamViolation.

    Often only the plain headers differ. Go's gRPC clients change one with each deadline.
    """
    pseudo = len(last_fields) - len(last.headers)
    if last.length is None and fields[:pseudo] == last_fields[:pseudo]:
        headers = list(fields[pseudo:])
        new = set(headers).difference(last.headers)
        if _PARSED.isdisjoint(dict(new)):
            for name, value in new:
                check_field(name, value)
            return Head(last.method, last.authority, last.path, headers, None)
    return request_head(fields, set(last.headers))


def final_status(fields: Fields) -> int:
    """The status in a response's headers; 0 if it is only informational. Raises StreamViolation."""
    name, status = fields[0] if fields else (b'', b'')
    if name != b':status' or len(status) != 3 or not status.isdigit():
        raise StreamViolation('the status is invalid')
    return 0 if status.startswith(b'1') else int(status)


def check_field(name: bytes, value: bytes) -> None:
    """Check a header's name and value. Raises StreamViolation."""
    if not _NAME(name) or _CONTROL(value) or name in OF_CONNECTION or (name == b'te' and value != b'trailers'):
        raise StreamViolation('a header is invalid')


def encode(fields: Iterable[Field]) -> bytes:
    """Encode headers as plain literals.

    Compression would cost more CPU than the rest of a response, to save 200 bytes.
    """
    out: list[bytes] = []
    for name, value in fields:
        out += b'\0', encode_size(len(name)), name, encode_size(len(value)), value
    return b''.join(out)


@lru_cache(256)
def encode_size(size: int) -> bytes:
    """The size of a string, as an integer with a prefix of seven bits. Source: RFC 7541, 5.1."""
    if size < 0x7F:
        return bytes([size])
    encoded = [0x7F]
    rest = size - 0x7F
    while rest > 0x7F:
        encoded.append(0x80 | rest & 0x7F)
        rest >>= 7
    return bytes([*encoded, rest])
