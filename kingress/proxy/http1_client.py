"""An HTTP/1.x connection from a client. Pipelined requests are served one after the other."""

from __future__ import annotations

import asyncio
from collections import deque
from http import HTTPStatus

from httptools import HttpParserError, HttpParserUpgrade, HttpRequestParser

from kingress.proxy import request_line
from kingress.proxy.exchange import IDLE_S, Exchange, Session, Started
from kingress.proxy.http1 import CHUNKED, Http1, chunk, lines, malformed, too_large
from kingress.proxy.peers import HEAD_BYTES_MAX, NOT_FROM_CLIENTS
from kingress.proxy.request_line import TARGET_BYTES_MAX
from kingress.proxy.shortcut import Shortcut
from kingress.routing.messages import UNKNOWN, Malformed, Request, Response, answer

LINGER_S = 5
"""A refused request is read and discarded for this long, since a reset could destroy the response."""
_STATUS_LINES = {status.value: f'HTTP/1.1 {status.value} {status.phrase}\r\n'.encode() for status in HTTPStatus}
_BODILESS = frozenset({101, 204, 304})


class Http1Client(Http1):
    def __init__(self, session: Session, transport: asyncio.Transport) -> None:
        super().__init__(NOT_FROM_CLIENTS)
        self._session, self.transport = session, transport
        self._parser = HttpRequestParser(self)
        self._shortcut = Shortcut(session, transport, self._take_over)
        self._target = self._held = b''
        """`_held` is an unfinished request line, which the parser has not seen."""
        self._line: tuple[bytes, bytes] | None = None
        """The method and target for which the parser got a substitute."""
        self._due = 0
        """Bytes of a body with a length that the parser has not seen."""
        self._incoming: Request | None = None
        """The request whose body is being parsed."""
        self._waiting: deque[Request | Malformed] = deque()
        self._exchange: Exchange | None = None
        self._request = Request()
        """The request that is being answered."""
        self._left_s = IDLE_S
        self._parsing = True
        self._chunked = self._silent = self._last = self._full = self._throttled = self._tunnel = self._over = False

    def on_url(self, piece: bytes) -> None:
        self._target += piece
        if len(self._target) > TARGET_BYTES_MAX:
            raise Malformed(f'the request target exceeds the limit of {TARGET_BYTES_MAX} bytes', 414)

    def on_headers_complete(self) -> None:
        request, parser = Request(), self._parser
        special = self._take_head(request)
        request.target, self._target = self._target, b''
        if self._incoming is not None:  # the head that `_after_upgrade` feeds
            return
        request.method, request.keep_alive = parser.get_method(), parser.should_keep_alive()
        if self._line:
            (request.method, request.target), self._line = self._line, None
        self._due = max(request.length, 0)
        request.authority = special.pop(b'host', b'').rstrip()
        if (version := parser.get_http_version()) != '1.1':
            request.version = version
            if version != '1.0' or b'transfer-encoding' in special:
                raise Malformed(f'this is no valid request in HTTP/{version}')
        elif not request.authority:
            raise Malformed('the Host header is missing')
        elif special:
            request.expects_continue = special.get(b'expect', b'').lower() == b'100-continue'
            request.wants_trailers = b'trailers' in special.get(b'te', b'')
        if parser.should_upgrade():
            request.ended = request.length <= 0 and b'transfer-encoding' not in special
            # After a switch to h2c the client could send requests to the backend past all rules.
            if request.ended and b'h2' not in (protocol := special.get(b'upgrade', b'')).lower():
                request.upgrade = protocol
        self._incoming = request
        self._waiting.append(request)

    def on_message_complete(self) -> None:
        if self._incoming is not None and not self._parser.should_upgrade():
            self._take_end(self._incoming)
            self._incoming, self._due = None, 0

    def data_received(self, data: bytes) -> None:
        if not self._parsing:
            if not self._over:
                self.rest += data
                self._read(False)
            return
        if self._shortcut.started:
            self._shortcut.leave()
        busy = self._exchange or self._waiting or self._full or self._last or self._held
        if not busy and self._between and self._shortcut.send(data):
            self._left_s = IDLE_S
            return
        exchange = self._exchange if self._incoming is self._request else None
        self._unparsed += len(data)
        try:
            self._parse(self._held + data)
            if self._pieces and self._incoming is not None:
                self._take_body(self._incoming)
            if self._unparsed > HEAD_BYTES_MAX:
                raise too_large()
        except (HttpParserError, Malformed) as e:
            self._reject(malformed(e))
        if exchange is not None:
            exchange.on_request_body()
        self._advance()

    def _parse(self, data: bytes) -> None:
        """Feed the parser piece by piece; `request_line` explains why."""
        at, cuts, self._held = 0, 0, b''
        while at < len(data) and self._parsing:
            if self._due:
                piece = data[at : at + self._due]
                at, self._due = at + len(piece), self._due - len(piece)
            elif self._between and data[at] in b'\r\n':
                start, at = at, request_line.after_blanks(data, at)
                piece = data[start:at]
            elif self._between and request_line.is_unfinished(data, at):
                self._held = data[at:]
                return
            else:
                start, at = at, request_line.after_empty_line(data, at)
                if self._incoming is not None:  # empty lines after a chunked body are ignored
                    cuts += 1
                    at = request_line.after_blanks(data, at) if cuts < request_line.CUTS_MAX else len(data)
                piece = data[start:at]
                if self._between:
                    piece, self._line = request_line.substitute(piece)
            try:
                self._parser.feed_data(piece)
            except HttpParserUpgrade as e:
                at -= len(piece) - e.args[0]
                self._after_upgrade(data, at)

    def _take_over(self, data: bytes, started: Started) -> None:
        self._parser.feed_data(data)
        request = self._waiting.pop()
        assert isinstance(request, Request)
        self._request, self._exchange = request, Exchange(self._session, self, request)
        self._exchange.take_over(started)

    def _after_upgrade(self, data: bytes, at: int) -> None:
        """Go on after the head of a request with `Upgrade`, where httptools stops even if a body follows."""
        request, self._parser = self._incoming, HttpRequestParser(self)
        assert request is not None
        if not request.ended:
            framing = CHUNKED if request.length == UNKNOWN else b'Content-Length: %d\r\n' % request.length
            self._parser.feed_data(b'POST / HTTP/1.1\r\n%b\r\n' % framing)
            return
        self._incoming, self._between = None, True
        if request.upgrade:
            self.rest, self._parsing, request.keep_alive = data[at:], False, False

    def _reject(self, error: Malformed) -> None:
        self._parsing = False
        if self._incoming is self._request and self._exchange is not None:
            self._exchange.fail(error.status, str(error))
            return
        if self._incoming is not None:
            self._waiting.pop()
        self._waiting.append(error)

    def _advance(self) -> None:
        """Start the next request if the previous one is answered and the client reads."""
        if self._waiting and self._exchange is None and not self._full:
            request = self._waiting.popleft()
            if isinstance(request, Malformed):
                self._request = Request()
                self.begin(answer(request.status, str(request)))
            else:
                self._request = request
                self._exchange = exchange = Exchange(self._session, self, request)
                exchange.start()
        if self._waiting or not self._reading:
            self.throttle(self._throttled)

    def invite(self) -> None:
        self._write(b'HTTP/1.1 100 Continue\r\n\r\n')

    def begin(self, response: Response) -> None:
        request, status, body, framing = self._request, response.status, response.body, b''
        self._chunked, self._silent = False, status in _BODILESS or request.method == b'HEAD'
        if self._silent:
            body = b''
        if response.length != UNKNOWN:
            framing = b'Content-Length: %d\r\n' % response.length
        elif request.version != '1.1':
            self._last = True
        elif not self._silent:
            framing, body, self._chunked = CHUNKED, chunk(response), True
        if status == 101:
            framing, self._tunnel = b'Connection: Upgrade\r\nUpgrade: %b\r\n' % response.upgrade, True
        elif self._last or not request.keep_alive or not request.ended:
            framing, self._last = framing + b'Connection: close\r\n', True
        elif request.version != '1.1':
            framing += b'Connection: keep-alive\r\n'
        line = _STATUS_LINES.get(status) or b'HTTP/1.1 %d \r\n' % status
        self._write(b''.join((line, lines(response.headers), framing, b'\r\n', body)))
        if response.ended:
            self._answered()

    def send(self, response: Response) -> None:
        if not self._silent:
            self._write(chunk(response) if self._chunked else response.body)
        if response.ended:
            self._answered()

    def _answered(self) -> None:
        self._exchange, self._throttled, self._left_s = None, False, IDLE_S
        if self._last and not self._tunnel:
            self._close(linger=bool(self._waiting) or not self._request.ended)
        elif self._waiting or not self._reading:
            asyncio.get_running_loop().call_soon(self._advance)

    def _close(self, *, linger: bool) -> None:
        self._parsing, self._over = False, True
        self._waiting.clear()
        self._read(True)
        if not linger:
            self.transport.close()
        elif not self.transport.is_closing():
            self._left_s = IDLE_S if self.transport.get_write_buffer_size() else LINGER_S
            if self.transport.can_write_eof():
                self.transport.write_eof()

    def throttle(self, on: bool) -> None:
        self._throttled = on
        self._read(not on and not self._waiting)

    def abort(self) -> None:
        self._waiting.clear()
        self.transport.abort()

    def drain(self) -> None:
        """Close after the present or the next response, or after a moment without a request."""
        self._shortcut.leave()
        self._last = True
        if not self.transport.get_write_buffer_size():
            self._left_s = min(self._left_s, 2)

    def tick(self) -> None:
        if self._left_s < IDLE_S:  # no request has begun since the last tick
            self._shortcut.leave()
        if self._exchange is not None:
            self._exchange.tick()
        elif not self._tunnel:
            self._left_s -= 1
            if self._left_s <= 0:
                self.abort()

    def pause_writing(self) -> None:
        self._full = True
        if self._exchange is not None:
            self._exchange.on_client_full(True)

    def resume_writing(self) -> None:
        self._full = False
        if self._exchange is not None:
            self._exchange.on_client_full(False)
        elif self._waiting:
            asyncio.get_running_loop().call_soon(self._advance)

    def connection_lost(self, exc: Exception | None) -> None:
        self._session.door.connections.discard(self)
        self._waiting.clear()
        self._shortcut.leave()
        del self._parser, self._shortcut  # they refer to this object
        if self._exchange is not None:
            self._exchange.cancel()
