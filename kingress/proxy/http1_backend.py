"""An HTTP/1.1 connection to a backend. It carries one exchange at a time and is reused after a clean end."""

from __future__ import annotations

import asyncio
from typing import cast

from httptools import HttpParserError, HttpParserUpgrade, HttpResponseParser

from kingress.proxy.http1 import CHUNKED, Http1, chunk, lines, malformed, too_large
from kingress.proxy.peers import HEAD_BYTES_MAX, Caller, Express
from kingress.routing.messages import UNKNOWN, Malformed, Request, Response

_WITH_BODY = frozenset({b'POST', b'PUT', b'PATCH'})


class Http1Backend(Http1):
    _request: Request

    def __init__(self) -> None:
        super().__init__()
        self.idle: dict[Http1Backend, int] = {}
        """The unused connections of the endpoint, each with its idle seconds. The pool sets this."""
        self._parser = HttpResponseParser(self)
        self.caller: Caller | None = None
        self.shortcut: Express | None = None
        self._response: Response | None = None
        self._chunked = self._sent = self._reusable = self._until_close = self._full = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast('asyncio.Transport', transport)

    def begin(self, request: Request) -> None:
        self._request, self._response, self._sent, self._chunked = request, None, request.ended, False
        body, framing = request.body, b''
        if request.length != UNKNOWN:
            framing = b'Content-Length: %d\r\n' % request.length
        elif not request.ended or request.trailers:
            framing, body, self._chunked = CHUNKED, chunk(request), True
        elif body or request.method in _WITH_BODY:
            framing = b'Content-Length: %d\r\n' % len(body)
        if request.upgrade:
            framing += b'Connection: Upgrade\r\nUpgrade: %b\r\n' % request.upgrade
        parts = request.method, request.target, request.authority, lines(request.headers), framing, body
        self._write(b'%b %b HTTP/1.1\r\nHost: %b\r\n%b%b\r\n%b' % parts)

    def take_over(self, caller: Caller, request: Request) -> None:
        """Take over a request that the shortcut has sent. It is called instead of `begin`."""
        self.caller, self.shortcut, self._request, self._response, self._sent = caller, None, request, None, True

    def send(self, request: Request) -> None:
        self._sent = request.ended
        self._write(chunk(request) if self._chunked else request.body)

    def throttle(self, on: bool) -> None:
        self._read(not on)

    def abort(self) -> None:
        self.caller = None
        self.idle.pop(self, None)
        self.transport.abort()

    def on_headers_complete(self) -> None:
        if self._response is not None:
            raise Malformed('a second response')
        response = Response()
        special = self._take_head(response)
        response.status = status = self._parser.get_status_code()
        if status < 200:
            if status != 101:
                if status < 100 or (status > 103 and (response.length > 0 or b'transfer-encoding' in special)):
                    raise Malformed(f'status {status} with a body')  # llhttp skips the body only for 100 to 103
                return
            response.upgrade = special.get(b'upgrade', b'')
            if not response.upgrade or not self._request.upgrade:
                raise Malformed('a switch of protocols that was not requested')
            if not self._parser.should_upgrade():  # as in Go's httputil.ReverseProxy
                raise Malformed('a switch of protocols without Connection: upgrade')
        self._response, self._reusable = response, self._parser.should_keep_alive()
        self._until_close = response.length == UNKNOWN and b'transfer-encoding' not in special
        if self._request.method == b'HEAD':  # the parser expects a body, and faulty backends send one
            response.ended, self._reusable = True, False

    def on_message_complete(self) -> None:
        if self._response is not None:
            self._take_end(self._response)

    def data_received(self, data: bytes) -> None:
        if self.shortcut is not None and self.shortcut.answer(data):
            self.shortcut, self.idle[self] = None, 0
            return
        caller = self.caller
        if caller is None:
            self.abort()
            return
        self._unparsed += len(data)
        try:
            self._parser.feed_data(data)
            if self._unparsed > HEAD_BYTES_MAX and not self._pieces:
                raise too_large()
        except HttpParserUpgrade as e:
            self.rest, self._reusable = data[e.args[0] :], False
        except (HttpParserError, Malformed) as e:
            self._reusable = False
            if self._response is None or not self._response.ended:
                self.abort()
                caller.on_backend_lost(f'sent an invalid response ({malformed(e)})')
                return
        response = self._response
        if response is None:
            return
        if response.ended:
            self.caller = None
            if self._reusable and self._sent and self._between and not self._full:
                self.idle[self] = 0
            elif not response.upgrade:
                self.transport.abort()
        elif self._pieces:
            self._take_body(response)
        caller.on_response(response)

    def pause_writing(self) -> None:
        self._on_full(True)

    def resume_writing(self) -> None:
        self._on_full(False)

    def _on_full(self, full: bool) -> None:
        self._full = full
        if self.caller is not None:
            self.caller.on_backend_full(full)

    def eof_received(self) -> None:
        self.idle.pop(self, None)

    def connection_lost(self, exc: Exception | None) -> None:
        self.idle.pop(self, None)
        if self.shortcut is not None:
            self.shortcut.leave()
        del self._parser  # it refers to this object
        caller, self.caller = self.caller, None
        if caller is None:
            return
        if self._response is not None and self._until_close and exc is None:
            self._response.ended = True
            caller.on_response(self._response)
        else:
            caller.on_backend_lost('closed the connection')
