"""What both sides of HTTP/1.1 share: the callbacks of llhttp's parser, and the framing of bodies.

Framing headers are never forwarded. The proxy writes its own from what it has parsed, so both sides agree on where a
message ends.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from kcore.network.relay import End
from kingress.proxy.peers import HEAD_BYTES_MAX
from kingress.routing.messages import HOP_BY_HOP, Header, Malformed, Message

CHUNKED = b'Transfer-Encoding: chunked\r\n'
_COLON, _CRLF = b': '.join, b'\r\n'.join
_ONCE = frozenset({b'host', b'content-length'})
_OPTIONS = frozenset({b'keep-alive', b'close'})


def lines(headers: Iterable[Header]) -> bytes:
    text = _CRLF(map(_COLON, headers))
    return text + b'\r\n' if text else b''


def chunk(message: Message) -> bytes:
    data = b'%x\r\n%b\r\n' % (len(message.body), message.body) if message.body else b''
    return b'%b0\r\n%b\r\n' % (data, lines(message.trailers)) if message.ended else data


class Http1(asyncio.Protocol):
    transport: asyncio.Transport

    def __init__(self, held_back: frozenset[bytes] = HOP_BY_HOP) -> None:
        self._held_back = held_back
        self._headers: list[Header] = []
        self._special: dict[bytes, bytes] = {}
        """The headers that are held back, by their names in lower case."""
        self._pieces: list[bytes] = []
        self.on_body = self._pieces.append
        self._unparsed = 0
        """Bytes received since the parser last produced a head or body data."""
        self._reading = True
        self._between = True
        """Whether the parser is between two messages."""
        self.rest = b''
        """The bytes received after a message that switches protocols."""

    def on_message_begin(self) -> None:
        self._between = False

    def on_header(self, name: bytes, value: bytes) -> None:
        lower = name.lower()
        if lower not in self._held_back:
            self._headers.append((name, value))
        elif lower not in self._special:
            self._special[lower] = value
        elif lower in _ONCE:
            raise Malformed(f'there are two {name.decode()} headers')
        else:
            self._special[lower] += b',' + value

    def _take_head(self, message: Message) -> dict[bytes, bytes]:
        """Give the parsed headers to the message, and return those that were held back. Raises Malformed."""
        special, message.headers = self._special, self._headers
        self._special, self._headers = {}, []
        if self._unparsed > HEAD_BYTES_MAX and len(lines([*message.headers, *special.items()])) > HEAD_BYTES_MAX:
            raise too_large()
        self._unparsed = 0
        if b'content-length' in special:
            message.length = int(special[b'content-length'])
        if b'transfer-encoding' in special and special[b'transfer-encoding'].strip(b' ').lower() != b'chunked':
            raise Malformed('the only supported Transfer-Encoding is chunked')
        if b'connection' in special and special[b'connection'] not in _OPTIONS:
            message.remove({name.strip() for name in special[b'connection'].lower().split(b',')})
        return special

    def _take_body(self, message: Message) -> None:
        message.body += b''.join(self._pieces)
        self._pieces.clear()
        self._unparsed = 0

    def _take_end(self, message: Message) -> None:
        message.ended = self._between = True
        if self._pieces:
            self._take_body(message)
        if self._headers or self._special:
            message.trailers, self._headers, self._special = self._headers, [], {}

    def _read(self, on: bool) -> None:
        if on != self._reading and not self.transport.is_closing():
            self._reading = on
            (self.transport.resume_reading if on else self.transport.pause_reading)()

    def _write(self, data: bytes) -> None:
        if not self.transport.is_closing():
            self.transport.write(data)


def tunnel(first: object, second: object) -> None:
    """From now on, copy bytes between two connections. Only HTTP/1.1 switches protocols."""
    assert isinstance(first, Http1)
    assert isinstance(second, Http1)
    up, down = _Tunnel(first), _Tunnel(second)
    up.attach(down)
    down.attach(up)
    first._write(second.rest)
    second._write(first.rest)


class _Tunnel(End):
    """One end of an upgraded connection, such as a WebSocket. It takes over the transport of `own`."""

    def __init__(self, own: Http1) -> None:
        super().__init__()
        self._own, self.transport = own, own.transport
        own.transport.set_protocol(self)
        own._read(True)

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._own.connection_lost(exc)


def too_large() -> Malformed:
    return Malformed(f'the headers exceed the limit of {HEAD_BYTES_MAX} bytes', 431)


def malformed(error: Exception) -> Malformed:
    """The Malformed for a parser error. httptools wraps the exceptions of callbacks, so this unwraps them."""
    own = (e for e in (error, error.__context__) if isinstance(e, Malformed))
    return next(own, Malformed(str(error)))
