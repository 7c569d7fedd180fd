"""The server's side of HTTP/1.1 behind the interface of an HTTP/2 stream, for an application that serves both.

`httptools` parses. aiohttp's server is not used, because its import would stop a store's member for longer than a
heartbeat, and it has no such interface.
"""

import asyncio
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from http import HTTPStatus
from typing import cast

import httptools

from kcore.network.http2.compression import FIELD_BYTES
from kcore.network.http2.connection import HEAD_BYTES_MAX
from kcore.network.http2.fields import Field, Head
from kcore.network.http2.streams import IGNORING_RECEIVER, Block

PATIENCE_S = 30.0
"""The time for a request's headers, and for the rest of a body whose response is complete."""
IDLE_S = 300.0
"""A connection without a request is closed after this long."""
GOODBYE_S = 1.0
"""How long a graceful close waits for the client's part of TLS's shutdown. An idle client never sends it."""
REQUESTS_AT_ONCE = 16
"""Most pipelined requests that begin in one event-loop iteration."""


class _TooLarge(Exception):
    pass


class _Parser:
    """Turns bytes into events: a head with the request's properties, a part of a body, or None for a request's end."""

    def __init__(self) -> None:
        self.events: deque[tuple[Head, bool, bool] | bytes | None] = deque()
        self.is_in_head = False
        self._parser = httptools.HttpRequestParser(self)
        self._path = self._plain_head = b''
        self._headers: list[Field] = []
        self._size = self._fruitless = 0

    def feed(self, data: bytes) -> HTTPStatus | None:
        """Parse received bytes into events. Returns the HTTP status with which to refuse bad input, or None."""
        known = len(self.events)
        try:
            self._parse(memoryview(data))
        except httptools.HttpParserUpgrade:  # CONNECT
            return HTTPStatus.NOT_IMPLEMENTED
        except httptools.HttpParserError as e:
            is_large = isinstance(e.__context__, _TooLarge)
            return HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE if is_large else HTTPStatus.BAD_REQUEST
        self._fruitless = self._fruitless + len(data) if len(self.events) == known else 0  # `httptools` holds them
        return HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE if self._fruitless > HEAD_BYTES_MAX else None

    def _parse(self, data: memoryview) -> None:
        """Parse bytes, ignoring offers to upgrade. Java and curl send them, and `httptools` would stop there."""
        while True:
            try:
                self._parser.feed_data(data)
                return
            except httptools.HttpParserUpgrade as e:
                data = data[e.args[0] :]
            self._parser = httptools.HttpRequestParser(self)
            self._parser.feed_data(self._plain_head)

    def on_message_begin(self) -> None:
        self.is_in_head = True
        self._path = b''
        self._headers = []
        self._size = 0

    def on_url(self, part: bytes) -> None:
        self._path += part
        self._size += len(part)

    def on_header(self, name: bytes, value: bytes) -> None:
        self._size += len(name) + len(value) + FIELD_BYTES  # as HTTP/2 counts, so that both take the same heads
        if self._size > HEAD_BYTES_MAX:
            raise _TooLarge
        self._headers.append((name.lower(), value))

    def on_headers_complete(self) -> None:
        parser = self._parser
        headers = self._headers
        self._headers = []
        self.is_in_head = False
        if parser.should_upgrade():
            lines = b''.join(b'%b: %b\r\n' % header for header in headers if header[0] != b'upgrade')
            self._plain_head = b'%b %b HTTP/1.1\r\n%b\r\n' % (parser.get_method(), self._path, lines)
        else:
            head = Head(parser.get_method(), dict(headers).get(b'host', b''), self._path, headers, None)
            is_modern = parser.get_http_version() == '1.1'
            self.events.append((head, is_modern, is_modern and parser.should_keep_alive()))

    def on_body(self, data: bytes) -> None:
        self.events.append(data)

    def on_message_complete(self) -> None:
        self.events.append(None)


class Http1Connection(asyncio.Protocol, ABC):
    transport: asyncio.Transport

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._parser = _Parser()
        self._current: Http1Exchange | None = None
        self._refusal: HTTPStatus | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._patience_s = 0.0
        self._is_paused = self._is_draining = self.is_full = False

    @abstractmethod
    def on_request(self, exchange: Http1Exchange, head: Head) -> None:
        """Handle a new request. A subclass sets the exchange's receiver and sends the response."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self._allow(PATIENCE_S)

    def connection_lost(self, exc: Exception | None) -> None:
        self._allow(0)
        self._is_draining = False
        self._parser.events.clear()
        exchange = self._current
        if exchange is not None:
            self._current = None
            exchange.lose()

    def data_received(self, data: bytes) -> None:
        self._refusal = self._refusal or self._parser.feed(data)
        self._advance()

    def pause_writing(self) -> None:
        self.is_full = True

    def resume_writing(self) -> None:
        self.is_full = False
        self.advance_soon()

    def close_gracefully(self) -> None:
        """Close the connection after the request that has begun to arrive, or at once if there is none."""
        self._is_draining = True
        if self._current is not None:
            self._current.keeps_alive = False
        self.advance_soon()

    def advance_soon(self) -> None:
        self._loop.call_soon(self._advance)

    def _advance(self) -> None:
        """Pass the parser's events on, as far as the current exchange lets them."""
        events = self._parser.events
        begun = 0
        while not self.transport.is_closing():
            current = self._current
            if current is not None and current.settle():
                self._current = None
                if not current.keeps_alive:
                    self.transport.close()
            elif not events:
                break
            elif isinstance(events[0], tuple):
                head = events[0]
                if current is not None or self.is_full:
                    break
                begun = begun + 1
                if begun > REQUESTS_AT_ONCE:
                    self.advance_soon()
                    break
                events.popleft()
                self._begin(*head)
            else:
                event = events[0]
                events.popleft()
                if current is not None and not current.is_received:
                    current.receive(event)
        if not self.transport.is_closing():
            self._wait()
        if self._is_draining and self.transport.is_closing():
            self._allow(GOODBYE_S)

    def _begin(self, head: Head, is_modern: bool, keeps_alive: bool) -> None:
        self._allow(0)
        if is_modern and dict(head.headers).get(b'expect', b'').lower() == b'100-continue':
            self.transport.write(b'HTTP/1.1 100 Continue\r\n\r\n')
        self._current = Http1Exchange(self, may_chunk=is_modern, keeps_alive=keeps_alive and not self._is_draining)
        self.on_request(self._current, head)

    def _wait(self) -> None:
        """Refuse bad input once earlier requests are done. Otherwise pause or resume reading, and set the timeout."""
        current = self._current
        events = self._parser.events
        if self._refusal and not events and (current is None or not current.is_received):
            if current is None or not current.has_begun:
                text = f'{self._refusal.value} {self._refusal.phrase}'.encode()
                self.transport.write(b'HTTP/1.1 %b\r\nconnection: close\r\n\r\n%b' % (text, text))
            self.transport.close()
            return
        if self._is_draining and current is None and not (events or self._parser.is_in_head):
            self.transport.close()
            return
        if self._is_paused != (bool(events) or (current is not None and current.is_throttled)):
            self._is_paused = not self._is_paused
            (self.transport.pause_reading if self._is_paused else self.transport.resume_reading)()
        if current is None:
            self._allow(PATIENCE_S if self._parser.is_in_head else IDLE_S)
        else:
            self._allow(PATIENCE_S if current.is_answered and not current.is_received else 0)

    def _allow(self, seconds: float) -> None:
        """Abort the connection after this long in its present state; never with 0."""
        if seconds != self._patience_s:
            if self._timer is not None:
                self._timer.cancel()
            self._patience_s = seconds
            self._timer = self._loop.call_later(seconds, self.transport.abort) if seconds else None


class Http1Exchange:
    """One HTTP/1.1 request and its response. Headers are not encoded in advance, and trailers are dropped."""

    def __init__(self, connection: Http1Connection, *, may_chunk: bool, keeps_alive: bool) -> None:
        self._connection = connection
        self._is_chunked = may_chunk
        self.keeps_alive = keeps_alive
        self.receiver = IGNORING_RECEIVER
        self.is_received = self.is_closed = self.is_answered = self.is_throttled = self.has_begun = False
        self.unsent = 0
        self.on_drained: Callable[[], None] | None = None
        self._head = b''
        """The response's head, which leaves with the first part of the body."""

    def begin(self, headers: Block, *, end: bool = False) -> None:
        assert not isinstance(headers, bytes)
        (_, status), *lines = headers
        self.has_begun = True
        self._is_chunked &= b'content-length' not in dict(lines)
        if self._is_chunked:
            lines.append((b'transfer-encoding', b'chunked'))
        if not self.keeps_alive:
            lines.append((b'connection', b'close'))
        phrase = HTTPStatus(int(status)).phrase.encode()
        self._head = b'HTTP/1.1 %b %b\r\n%b\r\n' % (status, phrase, b''.join(b'%b: %b\r\n' % line for line in lines))
        if end:
            self.end()

    def send(self, data: bytes) -> None:
        if data:
            self._write(b'%x\r\n%b\r\n' % (len(data), data) if self._is_chunked else data)

    def end(self, data: bytes = b'', trailers: Block = ()) -> None:
        self.send(data)
        self._write(b'0\r\n\r\n' if self._is_chunked else b'')
        self.is_answered = True
        self.is_throttled = False
        self._connection.advance_soon()

    def reset(self) -> None:
        """Abort the connection, unless the response is complete: then the rest of the request is discarded."""
        if not (self.is_answered or self.is_closed):
            self._connection.transport.abort()

    def throttle(self, *, on: bool) -> None:
        self.is_throttled = on
        self._connection.advance_soon()

    def receive(self, data: bytes | None) -> None:
        if data is None:
            self.is_received = True
            self.receiver.on_end(())
        else:
            self.receiver.on_data(data)

    def settle(self) -> bool:
        """Report that the output has drained, if it has. Returns whether the exchange is over."""
        if self.unsent and not self._connection.is_full:
            self.unsent = 0
            if self.on_drained is not None:
                self.on_drained()
        if self.is_received and self.is_answered and not self.unsent:
            self._close()
        return self.is_closed

    def lose(self) -> None:
        receiver = self.receiver
        self._close()
        receiver.on_lost()

    def _close(self) -> None:
        self.is_closed = True
        self.unsent = 0
        self.receiver = IGNORING_RECEIVER
        self.on_drained = None

    def _write(self, data: bytes) -> None:
        connection = self._connection
        data = self._head + data
        self._head = b''
        if data and not (self.is_closed or self.is_answered or connection.transport.is_closing()):
            connection.transport.write(data)
            if connection.is_full:
                self.unsent += len(data)
