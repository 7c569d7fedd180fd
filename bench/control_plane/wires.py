"""The load generator's connections: HTTP/1.1 and HTTP/2, with as little work for a request as possible.

No response header is decoded. The caller judges an answer by its body.
"""

import functools
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple, Protocol

import httptools
from hpack.hpack import encode_integer
from hpack.huffman_constants import REQUEST_CODES, REQUEST_CODES_LENGTH
from hpack.table import HeaderTable

from kcore.network.http2 import frames
from kcore.network.http2.fields import Field
from kcore.network.http2.frames import frame

JSON = b'application/json'
PROTOBUF = b'application/vnd.kubernetes.protobuf'


class WrongAnswer(Exception):
    """A server did not do the work that was asked."""


class Wire(NamedTuple):
    """An encoding and a version of HTTP."""

    name: str
    media: bytes
    http2: bool


JSON_1 = Wire('json-http1', JSON, False)
JSON_2 = Wire('json-http2', JSON, True)
PROTOBUF_1 = Wire('protobuf-http1', PROTOBUF, False)
PROTOBUF_2 = Wire('protobuf-http2', PROTOBUF, True)


class Call(NamedTuple):
    method: bytes
    path: bytes
    mark: bytes = b''
    """Bytes that the right answer contains, and that neither an error nor the unchanged object does."""
    body: bytes = b''
    media: bytes = b''
    size_min: int = 0
    """The least size of the right answer."""


class Receiver(Protocol):
    """Takes one response. WrongAnswer ends the measurement."""

    def on_head(self) -> None: ...

    def on_data(self, data: bytes) -> None: ...

    def on_end(self) -> None: ...


class Connection(Protocol):
    """A version of HTTP, without I/O. It is made with its `write`, the host, and the headers of every request."""

    def send(self, call: Call, receiver: Receiver) -> None: ...

    def read(self, data: bytes) -> None:
        """Process bytes that the server has sent. Raises WrongAnswer."""


class Http1:
    """Carries one request at a time."""

    def __init__(self, write: Callable[[bytes], None], host: bytes, fields: Sequence[Field]) -> None:
        self._write = write
        self._head = b''.join(b'%b: %b\r\n' % field for field in ((b'host', host), *fields))
        self._parser = httptools.HttpResponseParser(self)

    def send(self, call: Call, receiver: Receiver) -> None:
        self._receiver = receiver
        sized = b'content-type: %b\r\ncontent-length: %d\r\n' % (call.media, len(call.body)) if call.body else b''
        self._write(b'%b %b HTTP/1.1\r\n%b%b\r\n%b' % (call.method, call.path, self._head, sized, call.body))

    def read(self, data: bytes) -> None:
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserError as error:
            raise WrongAnswer(str(error.__context__ or error)) from error

    def on_headers_complete(self) -> None:
        self._receiver.on_head()

    def on_body(self, data: bytes) -> None:
        self._receiver.on_data(data)

    def on_message_complete(self) -> None:
        self._receiver.on_end()


_STATIC = {field: n for n, field in enumerate(HeaderTable.STATIC_TABLE, 1)}
_NAMES = {name: n for (name, _), n in _STATIC.items()}
_BITS = [f'{code:0{length}b}' for code, length in zip(REQUEST_CODES, REQUEST_CODES_LENGTH, strict=True)]


def _integer(value: int, bits: int, flag: int) -> bytes:
    encoded = encode_integer(value, bits)
    encoded[0] |= flag
    return bytes(encoded)


_INDEXED = [_integer(n, 7, 0x80) for n in range(256)]


@functools.lru_cache(maxsize=8192)
def _literal(field: Field) -> bytes:
    bits = ''.join(map(_BITS.__getitem__, field[1]))
    bits += '1' * (-len(bits) % 8)
    size = len(bits) // 8
    return _integer(_NAMES[field[0]], 6, 0x40) + _integer(size, 7, 0x80) + int(bits, 2).to_bytes(size)


class Compressor:
    """HPACK as Go's client uses it: every field enters the table, so changing paths push the token out again.

    The package `hpack` would take longer for a request than the rest of the generator. Source: RFC 7541.
    """

    def __init__(self) -> None:
        self._numbers: dict[Field, int] = {}
        self._table = deque[Field]()
        self._added = 0
        self._room = HeaderTable.DEFAULT_SIZE

    def encode(self, fields: Iterable[Field]) -> bytes:
        parts = []
        for field in fields:
            number = self._numbers.get(field)
            if number:
                parts.append(_INDEXED[len(_STATIC) + 1 + self._added - number])
            elif number := _STATIC.get(field):
                parts.append(_INDEXED[number])
            else:
                parts.append(_literal(field))
                self._add(field)
        return b''.join(parts)

    def _add(self, field: Field) -> None:
        self._numbers[field] = self._added = self._added + 1
        self._table.append(field)
        self._room -= len(field[0]) + len(field[1]) + 32
        while self._room < 0:
            name, value = oldest = self._table.popleft()
            del self._numbers[oldest]
            self._room += len(name) + len(value) + 32


class Http2:
    """Carries up to STREAMS requests at a time. Their bodies together are far below any server's window."""

    STREAMS = 100
    """kube-apiserver's limit, at which client-go opens another connection."""
    _WINDOW = 2**30

    def __init__(self, write: Callable[[bytes], None], host: bytes, fields: Sequence[Field]) -> None:
        self._write = write
        self._host = host
        self._fields = fields
        self._compressor = Compressor()
        self._receivers: dict[int, Receiver] = {}
        self._next = 1
        self._received = 0
        self._rest = b''
        """The start of a frame other than DATA, or of a frame's header."""
        self._data = (0, 0, 0)
        """The missing bytes, the flags and the stream of a DATA frame that has arrived in part."""
        self._out: list[bytes] | None = None
        """While input is read: the frames to write after it."""
        settings = {frames.ENABLE_PUSH: 0, frames.INITIAL_WINDOW_SIZE: self._WINDOW, frames.MAX_FRAME_SIZE: 2**20}
        more = frame(frames.WINDOW_UPDATE, 0, 0, self._WINDOW.to_bytes(4))
        write(frames.PREFACE + frames.settings(settings) + more)

    def send(self, call: Call, receiver: Receiver) -> None:
        number = self._next
        body = call.body
        self._next += 2
        self._receivers[number] = receiver
        fields = [(b':authority', self._host), (b':method', call.method), (b':path', call.path), (b':scheme', b'https')]
        fields += self._fields
        if body:
            fields += (b'content-type', call.media), (b'content-length', b'%d' % len(body))
        data = frames.header_frames(number, self._compressor.encode(fields), end=not body)
        if body:
            data += frame(frames.DATA, frames.END_STREAM, number, body)
        if self._out is None:
            self._write(data)
        else:
            self._out.append(data)

    def read(self, data: bytes) -> None:
        self._out = out = []
        self._received += len(data)
        data = self._rest + data
        at = 0
        end = len(data)
        if self._data[0]:
            at = self._take(data, 0, *self._data)
        while at + 9 <= end:
            word, flags, number = frames.HEAD.unpack_from(data, at)
            size = word >> 8
            kind = word & 0xFF
            if kind == frames.DATA:
                at = self._take(data, at + 9, size, flags, number)
            elif at + 9 + size <= end:
                at += 9 + size
                self._control(kind, flags, number, data[at - size : at])
            else:
                break
        self._rest = data[at:]
        self._out = None
        if self._received > self._WINDOW // 2:
            out.append(frame(frames.WINDOW_UPDATE, 0, 0, self._received.to_bytes(4)))
            self._received = 0
        if out:
            self._write(b''.join(out))

    def _take(self, data: bytes, at: int, size: int, flags: int, number: int) -> int:
        """Pass on what has arrived of a DATA frame, and return where it ends in `data`."""
        part = data[at : at + size]
        self._data = size - len(part), flags, number
        self._receivers[number].on_data(part)
        if flags & frames.END_STREAM and len(part) == size:
            self._receivers.pop(number).on_end()
        return at + len(part)

    def _control(self, kind: int, flags: int, number: int, payload: bytes) -> None:
        if kind == frames.HEADERS:
            self._receivers[number].on_head()
            if flags & frames.END_STREAM:
                self._receivers.pop(number).on_end()
        elif kind in (frames.SETTINGS, frames.PING) and not flags & frames.ACK:
            self._out.append(frame(kind, frames.ACK, 0, payload if kind == frames.PING else b''))
        elif kind == frames.GOAWAY or (kind == frames.RST_STREAM and number in self._receivers):
            raise WrongAnswer(f'the server ended a stream or a connection of HTTP/2: {payload!r}')
