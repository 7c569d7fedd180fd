"""The frames of HTTP/2 and its errors. Pure."""

import struct
from enum import IntEnum

PREFACE = b'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'
DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS, PUSH_PROMISE, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = range(10)
END_STREAM = 0x1
ACK = 0x1
END_HEADERS = 0x4
PADDED = 0x8
HAS_PRIORITY = 0x20
ENABLE_PUSH, MAX_CONCURRENT_STREAMS, INITIAL_WINDOW_SIZE, MAX_FRAME_SIZE, MAX_HEADER_LIST_SIZE = range(2, 7)
FRAME_BYTES_MAX = 16_384
"""The largest frame payload that we accept. Every peer accepts this size too."""
FIRST_WINDOW = 65_535
WINDOW_MAX = 2**31 - 1
ID_MASK = 2**31 - 1
SETTINGS_MAX = 100
"""Most entries in one SETTINGS frame."""
HEAD = struct.Struct('>IBI')
"""The frame header: length and type, flags, stream."""
HEAD_BYTES = HEAD.size
pack_head = HEAD.pack
unpack_head = HEAD.unpack_from
_SETTING = struct.Struct('>HI')
_SIZES = {PRIORITY: 5, RST_STREAM: 4, PING: 8, WINDOW_UPDATE: 4}
_OF_CONNECTION = frozenset({SETTINGS, PING, GOAWAY})
_OF_STREAM = frozenset({DATA, HEADERS, PRIORITY, RST_STREAM, CONTINUATION})


class Code(IntEnum):
    NO_ERROR = 0
    PROTOCOL_ERROR = 1
    INTERNAL_ERROR = 2
    FLOW_CONTROL_ERROR = 3
    STREAM_CLOSED = 5
    FRAME_SIZE_ERROR = 6
    REFUSED_STREAM = 7
    CANCEL = 8
    COMPRESSION_ERROR = 9
    ENHANCE_YOUR_CALM = 11


class Violation(Exception):
    """The peer broke a rule or passed a limit, which ends the connection."""

    def __init__(self, why: str, code: Code = Code.PROTOCOL_ERROR) -> None:
        super().__init__(why)
        self.code = code


class StreamViolation(Violation):
    """A violation that ends only one stream."""


def frame(kind: int, flags: int, number: int, payload: bytes | memoryview = b'') -> bytes:
    return pack_head(len(payload) << 8 | kind, flags, number) + payload


def check(kind: int, number: int, size: int) -> None:
    """Check a frame's header against the rules that need no state. Raises Violation."""
    if kind in (_OF_CONNECTION if number else _OF_STREAM) or kind == PUSH_PROMISE:
        raise Violation(f'a frame of type {kind} cannot be on stream {number}')
    if size != _SIZES.get(kind, size) or (kind == SETTINGS and size % _SETTING.size) or (kind == GOAWAY and size < 8):
        raise Violation(f'a frame of type {kind} cannot have {size} bytes', Code.FRAME_SIZE_ERROR)


def unpadded(flags: int, payload: bytes) -> bytes:
    """A frame's payload without its padding. Raises Violation."""
    if not flags & PADDED:
        return payload
    if not payload or payload[0] >= len(payload):
        raise Violation('the padding is longer than its frame')
    return payload[1 : len(payload) - payload[0]]


def settings(values: dict[int, int]) -> bytes:
    return frame(SETTINGS, 0, 0, b''.join(_SETTING.pack(*pair) for pair in values.items()))


def read_settings(payload: bytes) -> dict[int, int]:
    """Parse the payload of a SETTINGS frame. Raises Violation."""
    if len(payload) > SETTINGS_MAX * _SETTING.size:
        raise Violation('a frame has too many settings', Code.ENHANCE_YOUR_CALM)
    pairs = list(_SETTING.iter_unpack(payload))
    for name, value in pairs:
        if name == INITIAL_WINDOW_SIZE and value > WINDOW_MAX:
            raise Violation('the initial window is too large', Code.FLOW_CONTROL_ERROR)
        if (name == ENABLE_PUSH and value > 1) or (name == MAX_FRAME_SIZE and not FRAME_BYTES_MAX <= value < 2**24):
            raise Violation(f'setting {name} cannot be {value}')
    return dict(pairs)


def data_frames(flags: int, number: int, data: bytes | memoryview, size_max: int) -> bytes:
    """DATA frames with payloads of at most `size_max` bytes. The last one gets the flags."""
    if len(data) <= size_max:
        return frame(DATA, flags, number, data)
    rest = memoryview(data)
    parts: list[bytes | memoryview] = []
    while len(rest) > size_max:
        parts += pack_head(size_max << 8 | DATA, 0, number), rest[:size_max]
        rest = rest[size_max:]
    return b''.join((*parts, pack_head(len(rest) << 8 | DATA, flags, number), rest))


def header_frames(number: int, block: bytes, *, end: bool) -> bytes:
    kind = HEADERS
    flags = END_STREAM if end else 0
    out = b''
    while len(block) > FRAME_BYTES_MAX:
        out += frame(kind, flags, number, block[:FRAME_BYTES_MAX])
        kind = CONTINUATION
        flags = 0
        block = block[FRAME_BYTES_MAX:]
    return out + frame(kind, flags | END_HEADERS, number, block)
