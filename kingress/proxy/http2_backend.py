"""An HTTP/2 connection to a backend, shared by many exchanges. gRPC needs it."""

import asyncio
import re
from collections.abc import Sequence
from typing import cast

from kcore.network.http2 import frames
from kcore.network.http2.connection import Connection
from kcore.network.http2.fields import Fields, check_field
from kcore.network.http2.frames import Code, StreamViolation, Violation
from kcore.network.http2.streams import Limits, Stream
from kingress.proxy.http2 import CREDITS, Grown, Passage, deliver, split
from kingress.proxy.peers import HEAD_BYTES_MAX, Caller
from kingress.routing.messages import HOP_BY_HOP, UNKNOWN_LENGTH, Header, Request, Response

STREAMS_MAX = 100
STREAM_ID_MAX = 1 << 30
LIMITS = Limits(streams=1_000, credits=CREDITS)
"""The HTTP/2 limits toward backends. The number of streams only bounds the cancelled ones that may get late frames."""
_STATUS = re.compile(rb'[1-9]\d\d').fullmatch
_LENGTH = re.compile(rb'\d{1,18}').fullmatch


class BackendStream(Passage):
    """The HTTP/2 stream that carries one request to a backend."""

    incoming: Response

    def __init__(self, stream: Stream, grown: Grown, caller: Caller, scheme: bytes) -> None:
        super().__init__(stream, grown, Response())
        self._caller = caller
        self._scheme = scheme
        self._method = b''
        self._has_head = self.unprocessed = False
        self._due = UNKNOWN_LENGTH
        """The missing bytes of the response's body."""

    def begin(self, request: Request) -> None:
        self._method = request.method
        fields = [
            (b':method', request.method),
            (b':scheme', self._scheme),
            (b':path', request.target),
            (b':authority', request.authority or b'localhost'),
        ]
        if request.wants_trailers:
            fields.append((b'te', b'trailers'))
        self._begin(fields, request)

    def on_fields(self, found: Fields, *, end: bool) -> None:
        """Take an interim response, the response's head, or its trailers. Raises StreamViolation."""
        if self._has_head:
            if not end:
                raise StreamViolation('trailers must end the stream')
            self._stream.receive_end(_checked(found))
            return
        if not found or found[0][0] != b':status' or not _STATUS(found[0][1]):
            raise StreamViolation('the status is invalid')
        response = self.incoming
        status = int(found[0][1])
        if status >= 200:
            response.headers, special = split(_checked(found[1:]), HOP_BY_HOP)
            if len(response.headers) > HEAD_BYTES_MAX or not _LENGTH(special.get(b'content-length', b'0')):
                raise StreamViolation('the headers are too large, or the Content-Length is invalid')
            response.status = status
            response.length = int(special.get(b'content-length', UNKNOWN_LENGTH))
            self._has_head = True
            self._grown[self] = None
            self._due = 0 if self._method == b'HEAD' or status in {204, 304} else response.length
        if end:
            self._stream.receive_end()

    def on_data(self, data: bytes) -> None:
        if not self._has_head or 0 <= self._due < len(data):
            self._stream.reset(Code.PROTOCOL_ERROR)
            return
        if self._due != UNKNOWN_LENGTH:
            self._due -= len(data)
        super().on_data(data)

    def on_end(self, trailers: Sequence[Header]) -> None:
        if not self._has_head or self._due > 0:
            self._stream.reset(Code.PROTOCOL_ERROR)
        else:
            super().on_end(trailers)

    def deliver(self) -> None:
        if self.incoming.ended:
            self.abort()  # if the request is still being sent
        self._caller.on_response(self.incoming)

    def on_lost(self) -> None:
        if not self.incoming.ended:  # a reset may follow a complete response
            self.is_over = True
            self._caller.on_backend_lost('ended the HTTP/2 stream', unprocessed=self.unprocessed)

    def _on_full(self, full: bool) -> None:
        self._caller.on_backend_full(full)

    def _on_sent(self) -> None:
        """Do nothing: the response decides when the stream ends."""


def _checked(fields: Fields) -> Fields:
    for name, value in fields:
        check_field(name, value)
    return fields


class Http2Backend(Connection):
    def __init__(self, *, tls: bool) -> None:
        super().__init__(LIMITS)
        self._scheme = b'https' if tls else b'http'
        self._grown: Grown = {}
        self._highest = -1
        self._streams_max = STREAMS_MAX
        self.idle_s = 0

    @property
    def has_capacity(self) -> bool:
        return not self._is_ending and len(self.streams) < self._streams_max and self._highest < STREAM_ID_MAX

    def open(self, caller: Caller) -> BackendStream:
        """Open a stream. Its request must begin before the next stream is opened."""
        self._highest = self._highest + 2
        self.idle_s = 0
        stream = self.streams[self._highest] = Stream(self._output, self._highest, None, is_received=False)
        return BackendStream(stream, self._grown, caller, self._scheme)

    def tick(self) -> None:
        self.idle_s += not self.streams
        for passage in [*map(_passage, self.streams.values())]:
            passage.tick()

    def close(self) -> None:
        """Give up all streams."""
        if not self._is_closed:
            self._is_ending = self._is_closed = True
            self._output.flush()
            self.transport.close()
            self._lose_streams()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._greet(cast(asyncio.Transport, transport), frames.PREFACE, {frames.ENABLE_PUSH: 0})

    def _parse(self) -> None:
        super()._parse()
        deliver(self._grown)

    def _on_fields(self, number: int, found: Fields, *, end: bool) -> None:
        stream = self._receiving(number)
        if stream:
            _passage(stream).on_fields(found, end=end)

    def _on_settings(self, values: dict[int, int]) -> None:
        super()._on_settings(values)
        self._streams_max = min(STREAMS_MAX, values.get(frames.MAX_CONCURRENT_STREAMS, self._streams_max))

    def _on_control(self, kind: int, flags: int, number: int, payload: bytes) -> None:
        """Note which requests the backend has not acted on (RFC 9113, section 8.7)."""
        if kind == frames.RST_STREAM and number in self.streams:
            _passage(self.streams[number]).unprocessed = int.from_bytes(payload) == Code.REFUSED_STREAM
        elif kind == frames.GOAWAY:
            self._is_ending = True
            last = int.from_bytes(payload[:4]) & frames.ID_MASK
            for later in [n for n in self.streams if n > last]:
                stream = self.streams.get(later)
                if stream:  # the end of one request may cancel its mirror
                    _passage(stream).unprocessed = True
                    stream.lose()
        super()._on_control(kind, flags, number, payload)

    def _on_violation(self, violation: Violation) -> None:
        self.close()

    def _on_ending(self) -> None:
        if not self.streams:
            self.close()


def _passage(stream: Stream) -> BackendStream:
    return cast(BackendStream, stream.receiver)
