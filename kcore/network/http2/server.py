"""One connection of a server: it checks each request, and hands it to a subclass."""

import asyncio
from abc import abstractmethod
from collections.abc import Callable

import structlog

from kcore.network.http2 import fields, frames
from kcore.network.http2.connection import Connection
from kcore.network.http2.fields import Fields, Head
from kcore.network.http2.frames import PREFACE, Code, StreamViolation, Violation, frame
from kcore.network.http2.streams import Limits, Stream

log = structlog.get_logger('kcore.http2')

DEFAULT = Limits()
DRAIN_PATIENCE_S = 1.0
"""How long a draining connection waits for its client: to answer a ping, and after the last stream to close."""
_DRAIN_PING = b'draining'


class ServerConnection(Connection):
    def __init__(self, transport: asyncio.Transport, limits: Limits = DEFAULT) -> None:
        """Becomes the protocol of a transport from which nothing has been read."""
        super().__init__(limits, PREFACE)
        self._last: tuple[Fields, Head] | None = None
        """The last request's headers, which the next one often repeats."""
        self._drain_timer: asyncio.TimerHandle | None = None
        """None until `close_gracefully` is called."""
        transport.set_protocol(self)
        self._greet(transport, b'', {frames.MAX_CONCURRENT_STREAMS: limits.streams})

    @abstractmethod
    def on_request(self, stream: Stream, head: Head) -> None:
        """Set the stream's receiver, or raise StreamViolation. Requests may share a head, so do not change it."""

    def close(self, code: Code = Code.NO_ERROR, why: str = '') -> None:
        """Take no more requests. Without an error, open streams may finish."""
        if code or not self._is_ending:
            self._is_ending = True
            self._send_goaway(self._accepted, code, why)
        if (code or not self.streams) and not self._is_closed:
            self._is_closed = True
            self._output.flush()
            self.transport.close()
            self._lose_streams()

    def close_gracefully(self) -> None:
        """Send the client away, and close once its requests are answered, also those that are still on their way.

        The first GOAWAY refuses no stream. A ping follows, and its answer shows that the client has seen the GOAWAY.
        Only the second one names the last stream (RFC 9113, 6.8).
        """
        if self._is_ending:
            self.on_last_request()
        elif self._drain_timer is None:
            self._send_goaway(frames.ID_MASK)
            self._output.add(frame(frames.PING, 0, 0, _DRAIN_PING))
            self._wait_for_client(self._refuse_further_requests)

    def on_last_request(self) -> None:
        """Called once `close_gracefully` takes no further request. A subclass then ends its endless streams."""

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        if self._drain_timer is not None:
            self._drain_timer.cancel()

    def _send_goaway(self, last_stream: int, code: Code = Code.NO_ERROR, why: str = '') -> None:
        self._output.add(frame(frames.GOAWAY, 0, 0, last_stream.to_bytes(4) + code.to_bytes(4) + why.encode()))

    def _wait_for_client(self, otherwise: Callable[[], None]) -> None:
        if self._drain_timer is not None:
            self._drain_timer.cancel()
        self._drain_timer = self._loop.call_later(DRAIN_PATIENCE_S, otherwise)

    def _refuse_further_requests(self) -> None:
        if not self._is_ending:
            self._is_ending = True
            self._send_goaway(self._accepted)
            self._on_ending()
            self.on_last_request()

    def _on_control(self, kind: int, flags: int, number: int, payload: bytes) -> None:
        if self._drain_timer is not None and kind == frames.PING and flags & frames.ACK and payload == _DRAIN_PING:
            self._refuse_further_requests()
        else:
            super()._on_control(kind, flags, number, payload)

    def _on_violation(self, violation: Violation) -> None:
        log.info('connection was closed', why=str(violation), peer=str(self.transport.get_extra_info('peername')))
        self.close(violation.code, str(violation))

    def _on_ending(self) -> None:
        if self._drain_timer is None:
            self.close()
        elif self._is_ending and not self.streams:
            # The client should close first. A frame of its own that met a closed socket would cause a TCP reset, and
            # it could lose the last responses.
            self._wait_for_client(self._close_first)

    def _close_first(self) -> None:
        self.close()
        self._wait_for_client(self.transport.abort)  # an idle client never does its part of TLS's shutdown

    def _on_fields(self, number: int, found: Fields, *, end: bool) -> None:
        if number > self._highest and number % 2:
            self._open(number, found, is_whole=end)
        else:
            stream = self._receiving(number)
            if stream:
                if not end:
                    raise StreamViolation('trailers must end the stream')
                for name, value in found:
                    fields.check_field(name, value)
                stream.receive_end(list(found))

    def _open(self, number: int, found: Fields, *, is_whole: bool) -> None:
        self._highest = number
        if self._is_ending or len(self.streams) >= self._output.limits.streams:
            raise StreamViolation('there is no room', Code.REFUSED_STREAM)
        if self._last is None:
            self._last = found, fields.request_head(found)
        elif self._last[0] is not found:
            self._last = found, fields.next_head(found, *self._last)
        head = self._last[1]
        if is_whole and head.length:
            raise StreamViolation('the body is shorter than its Content-Length')
        self._accepted = number
        stream = self.streams[number] = Stream(self._output, number, head.length, is_received=is_whole)
        self.on_request(stream, head)
