"""How a call ends, and the prefix of its messages. Pure."""

import struct
from collections.abc import Iterable
from enum import IntEnum
from urllib.parse import quote, unquote

PREFIX = struct.Struct('>BI')
"""What precedes each message: whether it is compressed, and its length."""
PREFIX_BYTES = PREFIX.size
CONTENT_TYPE = b'application/grpc'
_UNESCAPED = bytes(range(0x20, 0x7F)).replace(b'%', b'')


class Code(IntEnum):
    OK = 0
    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    ALREADY_EXISTS = 6
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    ABORTED = 10
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    DATA_LOSS = 15
    UNAUTHENTICATED = 16

    @property
    def text(self) -> str:
        """The name as Go prints it."""
        return {'OK': 'OK', 'CANCELLED': 'Canceled'}.get(self.name, self.name.title().replace('_', ''))


_CODES = {b'%d' % code: code for code in Code}


class GrpcError(Exception):
    def __init__(self, code: Code, text: str) -> None:
        super().__init__(text)
        self.code = code


class Ended(GrpcError):
    """The server has ended the call without an error, so there is no further message."""

    def __init__(self) -> None:
        super().__init__(Code.UNAVAILABLE, 'the call ended')


def prefixed(message: bytes) -> bytes:
    return PREFIX.pack(0, len(message)) + message


def trailers_of(error: GrpcError) -> list[tuple[bytes, bytes]]:
    text = quote(str(error).strip(), _UNESCAPED, errors='replace')
    return [(b'grpc-status', b'%d' % error.code), (b'grpc-message', text.encode())]


def status_of(trailers: Iterable[tuple[bytes, bytes]]) -> Exception:
    found = dict(trailers)
    if b'grpc-status' not in found:
        return ConnectionError('the call ended without a gRPC status')
    code = _CODES.get(found[b'grpc-status'], Code.UNKNOWN)
    return GrpcError(code, unquote(found.get(b'grpc-message', b''))) if code else Ended()
