"""An HTTP/2 connection from a client, with or without TLS."""

import asyncio
from typing import cast

from kcore.network.http2.fields import Head
from kcore.network.http2.frames import Code, StreamViolation, Violation
from kcore.network.http2.server import ServerConnection
from kcore.network.http2.streams import Limits, Stream
from kingress.proxy.exchange import Exchange
from kingress.proxy.http2 import CREDITS, Grown, Passage, deliver, split
from kingress.proxy.peers import HEAD_BYTES_MAX, NOT_FROM_CLIENTS, too_large
from kingress.proxy.session import IDLE_S, Session
from kingress.routing.messages import UNKNOWN_LENGTH, Request, Response, lines_of

RESETS_PER_S_MAX = 500
"""A client that resets streams faster is cut off (rapid reset, CVE-2023-44487). Refused streams count too."""
LIMITS = Limits(credits=CREDITS)
_APART = NOT_FROM_CLIENTS | {b'cookie', b'x-request-id'}


def _request(head: Head) -> Request:
    """Build a request from the header fields of a stream. Raises StreamViolation."""
    request = Request()
    request.is_http2 = True
    request.method, request.authority, request.target, fields, length = head
    request.headers, special = split(fields, _APART)
    request.length = UNKNOWN_LENGTH if length is None else length
    if special:
        if b'host' in special:
            request.authority = request.authority or special[b'host']
            if request.authority != special[b'host']:
                raise StreamViolation('the Host header differs from the authority')
        if b'cookie' in special:
            request.headers += lines_of([(b'cookie', special[b'cookie'])])
        if b'expect' in special:
            request.expects_continue = special[b'expect'].lower() == b'100-continue'
        request.id = special.get(b'x-request-id', b'')
        request.wants_trailers = b'te' in special
    if not request.authority:
        raise StreamViolation('the authority is missing')
    return request


class ClientStream(Passage):
    """The HTTP/2 stream that carries one request of a client."""

    incoming: Request

    def __init__(self, connection: Http2Client, stream: Stream, request: Request) -> None:
        super().__init__(stream, connection.grown, request)
        self._connection = connection
        self._exchange: Exchange | None = None

    def deliver(self) -> None:
        if self._exchange is not None:
            self._exchange.on_request_body()
            return
        request = self.incoming
        self._exchange = exchange = Exchange(self._connection.session, self, request)
        if len(request.target) + len(request.headers) + len(request.id) > HEAD_BYTES_MAX:
            exchange.refuse(too_large())
        else:
            exchange.start()

    def invite(self) -> None:
        self._stream.begin([(b':status', b'100')])

    def begin(self, response: Response) -> None:
        if self.incoming.method == b'HEAD':
            response.body = b''
        self._begin([(b':status', b'%d' % response.status)], response)

    def _on_sent(self) -> None:
        self.is_over = True
        self._exchange = None
        if not self._stream.is_closed:
            self.abort(Code.NO_ERROR)

    def on_lost(self) -> None:
        self._connection.resets += 1
        self.is_over = True
        exchange = self._exchange
        self._exchange = None
        if exchange is not None:
            exchange.cancel()

    def _on_full(self, full: bool) -> None:
        if self._exchange is not None:
            self._exchange.on_client_full(full)

    def tick(self) -> None:
        super().tick()
        if self._exchange is not None:
            self._exchange.tick()


class Http2Client(ServerConnection):
    def __init__(self, session: Session, transport: asyncio.Transport) -> None:
        super().__init__(transport, LIMITS)
        self.session = session
        self.grown: Grown = {}
        self.resets = self._idle_s = 0

    def on_request(self, stream: Stream, head: Head) -> None:
        request = _request(head)
        request.ended = stream.is_received
        self._idle_s = 0
        self.grown[ClientStream(self, stream, request)] = None

    def _parse(self) -> None:
        super()._parse()
        if self.resets > RESETS_PER_S_MAX and not self._is_closed:
            self.close(Code.ENHANCE_YOUR_CALM, 'too many streams were reset')
        deliver(self.grown)

    def _refuse(self, number: int, code: Code) -> None:
        stream = self.streams.get(number)
        self.resets += stream is None or not isinstance(stream.receiver, ClientStream)  # `on_lost` counts the others
        super()._refuse(number, code)

    def _on_violation(self, violation: Violation) -> None:
        """Close the connection after a protocol error. Nothing is logged, because any client could fill the log."""
        self.close(violation.code, str(violation))

    def drain(self) -> None:
        self.close()

    def abort(self) -> None:
        self.transport.abort()

    def tick(self) -> None:
        self.resets = 0
        self._idle_s = 0 if self.streams else self._idle_s + 1
        for passage in [stream.receiver for stream in self.streams.values()]:
            cast(ClientStream, passage).tick()
        if self._idle_s >= IDLE_S:
            (self.abort if self._is_ending else self.drain)()

    def connection_lost(self, exc: Exception | None) -> None:
        self.session.listener.connections.discard(self)
        super().connection_lost(exc)
