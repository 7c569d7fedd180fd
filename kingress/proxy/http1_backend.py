"""An HTTP/1.1 connection to a backend. It carries one exchange at a time and is reused after a clean end."""

import asyncio
from typing import cast

from kcore.network.endings import InputEnding
from kingress.proxy.http1 import CHUNKED, Http1, Outbox, chunk
from kingress.proxy.parser import ResponseParser
from kingress.proxy.peers import Caller
from kingress.routing.messages import UNKNOWN_LENGTH, Malformed, Request, Response

_WITH_BODY = frozenset({b'POST', b'PUT', b'PATCH'})


class Http1Backend(Http1):
    _request: Request

    def __init__(self, outbox: Outbox) -> None:
        super().__init__(outbox)
        self.idle: dict[Http1Backend, int] = {}
        """The unused connections of the endpoint, each with its idle seconds. The pool sets this."""
        self._parser = ResponseParser()
        self.caller: Caller | None = None
        self._response: Response | None = None
        self._chunked = self._sent = self._full = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast('asyncio.Transport', transport)
        self._ending = InputEnding(transport)

    def begin(self, request: Request) -> None:
        self._request = request
        self._response = None
        self._sent = request.ended
        self._chunked = False
        body = request.body
        framing = b''
        if request.length != UNKNOWN_LENGTH:
            framing = b'Content-Length: %d\r\n' % request.length
        elif not request.ended or request.trailers:
            framing = CHUNKED
            body = chunk(request)
            self._chunked = True
        elif body or request.method in _WITH_BODY:
            framing = b'Content-Length: %d\r\n' % len(body)
        if request.upgrade:
            framing += b'Connection: Upgrade\r\nUpgrade: %b\r\n' % request.upgrade
        parts = request.method, request.target, request.authority, request.headers, framing, body
        self._write(b'%b %b HTTP/1.1\r\nHost: %b\r\n%b%b\r\n%b' % parts)

    def send(self, request: Request) -> None:
        self._sent = request.ended
        self._write(chunk(request) if self._chunked else request.body)

    def throttle(self, on: bool) -> None:
        self._read(not on)

    def abort(self) -> None:
        self.caller = None
        self.idle.pop(self, None)
        self.transport.abort()

    def data_received(self, data: bytes) -> None:
        caller = self.caller
        parser = self._parser
        response = self._response
        if caller is None:
            self.abort()
            return
        try:
            if response is not None:
                parser.body(response, data)
            else:
                response = parser.response(data, self._request)
                if response is None:
                    return
        except Malformed as e:
            self.abort()
            caller.on_backend_lost(f'sent an invalid response ({e})')
            return
        if not response.ended:
            self._response = response
        elif parser.keep_alive and self._sent and not self._full and not parser.rest.strip(b'\r\n'):
            self.caller = None
            self.idle[self] = 0
        elif response.upgrade:
            self.caller = None
            self.rest = parser.rest
        else:
            self.abort()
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
        if self.caller is not None:
            self._ending.on_eof()
            self.transport.abort()  # closing would wait until the backend has read the rest of the request

    def connection_lost(self, exc: Exception | None) -> None:
        if self.caller is not None and (rest := self._ending.on_lost(exc)):
            self.data_received(rest)  # such as a refusal of the upload whose write has failed
        self.idle.pop(self, None)
        self._parser.close()
        caller = self.caller
        self.caller = None
        if caller is None:
            return
        if self._response is not None and self._parser.until_close and not self._ending.is_cut:
            self._response.ended = True
            caller.on_response(self._response)
        else:
            caller.on_backend_lost('closed the connection')
