"""An HTTP/1.x connection from a client. Pipelined requests are served one after the other."""

import asyncio
from http import HTTPStatus

from kingress.proxy.exchange import Exchange
from kingress.proxy.http1 import CHUNKED, Http1, chunk
from kingress.proxy.parser import RequestParser
from kingress.proxy.session import IDLE_S, Session
from kingress.routing.messages import UNKNOWN_LENGTH, Malformed, Request, Response, answer

LINGER_S = 5
"""A refused request is read and discarded for this long, since a reset could destroy the response."""
_STATUS_LINES = {status.value: f'HTTP/1.1 {status.value} {status.phrase}\r\n'.encode() for status in HTTPStatus}
_BODILESS = frozenset({101, 204, 304})


class Http1Client(Http1):
    def __init__(self, session: Session, transport: asyncio.Transport) -> None:
        super().__init__(session.listener.pool.outbox)
        self._session = session
        self.transport = transport
        self._parser = RequestParser()
        self._exchange: Exchange | None = None
        self._request = Request()
        """The request that is being answered."""
        self._left_s = IDLE_S
        self._chunked = self._silent = self._last = self._full = self._tunnel = self._over = False

    def data_received(self, data: bytes) -> None:
        if self._over:
            return
        if self._exchange is not None:
            if self._request.ended:
                self._keep(data)
            else:
                self._on_body(self._exchange, data)
        elif self.rest or self._full:
            self.rest += data
            self._read(False)
        else:
            self._on_head(data)

    def _on_head(self, data: bytes) -> None:
        try:
            request = self._parser.request(data)
        except Malformed as e:
            self._request = Request()
            self.begin(answer(e.status, str(e)))
            return
        if request is not None:
            self._request = request
            if request.ended and self._parser.rest:
                self._keep(self._parser.rest)
            self._exchange = exchange = Exchange(self._session, self, request)
            exchange.start()

    def _on_body(self, exchange: Exchange, data: bytes) -> None:
        try:
            self._parser.body(self._request, data)
        except Malformed as e:
            exchange.refuse(e)
            return
        if self._request.ended:
            self._keep(self._parser.rest)
        exchange.on_request_body()

    def _keep(self, data: bytes) -> None:
        """Buffer the bytes after a request until it is answered. Some clients send an empty line after a body."""
        self.rest += data if self.rest or self._request.upgrade else data.lstrip(b'\r\n')
        if self.rest:
            self._read(False)

    def _advance(self) -> None:
        """Go on to the next request if the previous one is answered and the client reads."""
        if self._exchange is None and not self._full and not self._over:
            data = self.rest
            self.rest = b''
            self._read(True)
            self._on_head(data)

    def invite(self) -> None:
        self._write(b'HTTP/1.1 100 Continue\r\n\r\n')

    def begin(self, response: Response) -> None:
        request = self._request
        status = response.status
        body = response.body
        framing = b''
        self._chunked = False
        self._silent = status in _BODILESS or request.method == b'HEAD'
        if self._silent:
            body = b''
        if response.length != UNKNOWN_LENGTH:
            framing = b'Content-Length: %d\r\n' % response.length
        elif request.is_http10:
            self._last = True
        elif not self._silent:
            framing = CHUNKED
            body = chunk(response)
            self._chunked = True
        if status == 101:
            framing = b'Connection: Upgrade\r\nUpgrade: %b\r\n' % response.upgrade
            self._tunnel = True
        elif self._last or not request.ended or not self._parser.keep_alive:
            framing = framing + b'Connection: close\r\n'
            self._last = True
        elif request.is_http10:
            framing += b'Connection: keep-alive\r\n'
        line = _STATUS_LINES.get(status) or b'HTTP/1.1 %d \r\n' % status
        self._write(b''.join((line, response.headers, framing, b'\r\n', body)))
        if response.ended:
            self._answered()

    def send(self, response: Response) -> None:
        if not self._silent:
            self._write(chunk(response) if self._chunked else response.body)
        if response.ended:
            self._answered()

    def _answered(self) -> None:
        self._exchange = None
        self._left_s = IDLE_S
        if self._tunnel:
            self._over = True
        elif self._last:
            self._close(linger=bool(self.rest) or not self._request.ended)
        elif not self._reading:
            asyncio.get_running_loop().call_soon(self._advance)

    def _close(self, *, linger: bool) -> None:
        self._over = True
        self.flush()
        self._read(True)
        if not linger:
            self.transport.close()
        elif not self.transport.is_closing():
            self._left_s = IDLE_S if self.transport.get_write_buffer_size() else LINGER_S
            if self.transport.can_write_eof():
                self.transport.write_eof()

    def throttle(self, on: bool) -> None:
        self._read(not on and not self.rest)

    def abort(self) -> None:
        self._over = True
        self.flush()
        self.transport.abort()

    def drain(self) -> None:
        """Close after the present or the next response, or after a moment without a request."""
        self._last = True
        if not self.transport.get_write_buffer_size():
            self._left_s = min(self._left_s, 2)

    def tick(self) -> None:
        if self._exchange is not None:
            self._exchange.tick()
        elif self._tunnel:
            self.silent_s += 1
            if 0 < self.silent_s_max < self.silent_s:
                self.abort()
        else:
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
        elif not self._reading:
            asyncio.get_running_loop().call_soon(self._advance)

    def eof_received(self) -> None:
        self.flush()

    def connection_lost(self, exc: Exception | None) -> None:
        self._session.listener.connections.discard(self)
        self._parser.close()
        self._over = True
        if self._exchange is not None:
            self._exchange.cancel()
