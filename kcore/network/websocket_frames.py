"""The frames of a WebSocket, as a client sends and receives them. Pure.

Source: RFC 6455, section 5.
"""

from functools import cache
from typing import NamedTuple

CONTINUATION, TEXT, BINARY, CLOSE, PING, PONG = 0, 1, 2, 8, 9, 10
KEY_BYTES = 4
_FINAL = _MASKED = 0x80
_SIZE_BYTES = {126: 2, 127: 8}
"""The sizes that stand for a longer field, and the bytes of that field."""


class Frame(NamedTuple):
    opcode: int
    is_final: bool
    payload: bytes


def sizes_of(data: bytes | bytearray) -> tuple[int, int] | None:
    """The sizes of the head and the payload of the server's frame with which the data begin; None if the head is cut.

    A server's frames have no mask.
    """
    if len(data) < 2:
        return None
    size = data[1] & ~_MASKED
    head = 2 + _SIZE_BYTES.get(size, 0)
    if len(data) < head:
        return None
    return head, int.from_bytes(data[2:head]) if size in _SIZE_BYTES else size


def take(received: bytearray) -> Frame | None:
    """Remove the first frame from a server's bytes; None if it is incomplete."""
    sizes = sizes_of(received)
    if sizes is None or len(received) < (end := sum(sizes)):
        return None
    frame = Frame(received[0] & 0x0F, bool(received[0] & _FINAL), bytes(memoryview(received)[sizes[0] : end]))
    del received[:end]
    return frame


def from_client(opcode: int, payload: bytes, key: bytes) -> bytes:
    """A whole message as one frame. key: KEY_BYTES random bytes, which mask the payload."""
    size = len(payload)
    if size < 126:
        length = bytes([_MASKED | size])
    else:
        mark = 126 if size < 1 << 16 else 127
        length = bytes([_MASKED | mark]) + size.to_bytes(_SIZE_BYTES[mark])
    masked = bytearray(payload)
    for at, byte in enumerate(key):
        masked[at::KEY_BYTES] = masked[at::KEY_BYTES].translate(_xor_table(byte))
    return b''.join((bytes([_FINAL | opcode]), length, key, masked))


@cache
def _xor_table(byte: int) -> bytes:
    return bytes(byte ^ other for other in range(256))
