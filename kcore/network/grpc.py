"""gRPC calls on one HTTP/2 connection. Source: grpc/doc/PROTOCOL-HTTP2.md.

`grpcio` is not used because it starts threads, which a supervisor that forks cannot have.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from typing import cast
from urllib.parse import unquote

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.exceptions import ProtocolError
from h2.settings import SettingCodes

CANCELLED, UNKNOWN, DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED, UNIMPLEMENTED, UNAVAILABLE = 1, 2, 4, 8, 12, 14
CODE_NAMES = (
    'OK', 'Canceled', 'Unknown', 'InvalidArgument', 'DeadlineExceeded', 'NotFound', 'AlreadyExists', 'PermissionDenied',
    'ResourceExhausted', 'FailedPrecondition', 'Aborted', 'OutOfRange', 'Unimplemented', 'Internal', 'Unavailable',
    'DataLoss', 'Unauthenticated',
)  # fmt: skip
_CODES = {b'%d' % code: code for code in range(len(CODE_NAMES))}
WINDOW_BYTES = 4 << 20
"""Unread bytes of one call at which the server has to pause."""
Metadata = Sequence[tuple[bytes, bytes]]
_CONFIG = H2Configuration(
    validate_outbound_headers=False, normalize_outbound_headers=False,
    validate_inbound_headers=False, normalize_inbound_headers=False,
)  # fmt: skip


class GrpcError(Exception):
    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code


class Call:
    """The replies of one call."""

    def __init__(self, channel: Channel, stream: int) -> None:
        self._channel, self._stream = channel, stream
        self._buffer = bytearray()
        self._unacknowledged = 0
        self._changed = asyncio.Event()
        self.end: Exception | None = None

    def feed(self, data: bytes, size: int) -> None:
        self._buffer += data
        self._unacknowledged += size
        self._changed.set()

    def finish(self, end: Exception) -> None:
        self.end = self.end or end
        self._changed.set()

    async def read(self, bytes_max: int = 1 << 32) -> bytes:
        """The next message. Raises GrpcError, OSError."""
        buffer = self._buffer
        while len(buffer) < (stop := 5 + int.from_bytes(buffer[1:5])):
            if self.end is not None:
                raise self.end
            if stop - 5 > bytes_max:
                raise GrpcError(RESOURCE_EXHAUSTED, f'grpc: received message larger than max ({bytes_max} bytes)')
            if self._unacknowledged >= WINDOW_BYTES // 2:
                self._channel.acknowledge(self._unacknowledged, self._stream)
                self._unacknowledged = 0
            self._changed.clear()
            await self._changed.wait()
        reply = bytes(buffer[5:stop])
        del buffer[:stop]
        return reply

    async def only(self) -> bytes:
        """The reply of a unary call. Waits for the trailers, so that the stream needs no reset."""
        reply = await self.read()
        while self.end is None:
            self._changed.clear()
            await self._changed.wait()
        return reply


class Channel(asyncio.Protocol):
    _transport: asyncio.Transport

    def __init__(self, authority: str, *, secure: bool) -> None:
        self._head = (
            (b':method', b'POST'),
            (b':scheme', b'https' if secure else b'http'),
            (b':authority', authority.encode()),
        )
        self._h2 = H2Connection(_CONFIG)
        self._calls: dict[int, Call] = {}
        self._room = asyncio.Event()
        """Set when a sender may be able to continue."""
        self._unacknowledged = 0
        self._flushing = False
        self.failure = ''

    async def ready(self) -> None:
        """Wait for the server's settings. Raises OSError."""
        await self._room.wait()
        self._check()

    def close(self, reason: str) -> None:
        self.failure = self.failure or reason
        self._transport.abort()
        self._room.set()
        for call in self._calls.values():
            call.finish(ConnectionError(self.failure))

    @contextlib.asynccontextmanager
    async def call(self, path: bytes, request: bytes, metadata: Metadata, *, unary: bool) -> AsyncIterator[Call]:
        """Send one request. Raises OSError."""
        self._check()
        while len(self._calls) >= self._h2.remote_settings.max_concurrent_streams:
            await self._wait()
        headers = [*self._head, (b':path', path), (b'content-type', b'application/grpc'), (b'te', b'trailers')]
        try:
            stream = self._h2.get_next_available_stream_id()
            self._h2.send_headers(stream, [*headers, *metadata])
        except ProtocolError as e:  # the stream ids are used up
            raise ConnectionError(str(e)) from e
        call = self._calls[stream] = Call(self, stream)
        try:
            await self._send(stream, b'\0' + len(request).to_bytes(4) + request, last=unary)
            yield call
        finally:
            del self._calls[stream]
            self._room.set()
            if not self.failure and stream in self._h2.streams and not self._h2.streams[stream].closed:
                self._h2.reset_stream(stream)
                self._flush_soon()

    def acknowledge(self, size: int, stream: int | None = None) -> None:
        self._h2.increment_flow_control_window(size, stream)
        self._flush_soon()

    async def _send(self, stream: int, data: bytes, *, last: bool) -> None:
        at = 0
        while at < len(data) and self._calls[stream].end is None:
            self._flush_soon()
            room = min(self._h2.local_flow_control_window(stream), self._h2.max_outbound_frame_size)
            if room > 0:
                self._h2.send_data(stream, data[at : at + room], end_stream=last and at + room >= len(data))
                at += room
            else:
                await self._wait()

    async def _wait(self) -> None:
        self._room.clear()
        await self.ready()

    def _check(self) -> None:
        if self.failure:
            raise ConnectionError(self.failure)

    def _flush_soon(self) -> None:
        if not self._flushing:
            self._flushing = True
            asyncio.get_running_loop().call_soon(self._flush)

    def _flush(self) -> None:
        self._flushing = False
        if (data := self._h2.data_to_send()) and not self._transport.is_closing():
            self._transport.write(data)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._h2.initiate_connection()
        self._h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: WINDOW_BYTES})
        self.acknowledge(WINDOW_BYTES)

    def connection_lost(self, exc: Exception | None) -> None:
        self.close('the connection was closed')

    def data_received(self, data: bytes) -> None:
        try:
            for event in self._h2.receive_data(data):
                self._handle(event)
            if self._unacknowledged >= WINDOW_BYTES // 2:
                self.acknowledge(self._unacknowledged)
                self._unacknowledged = 0
        except ProtocolError:
            self.close('the reply is not HTTP/2')
        self._flush_soon()

    def _handle(self, event: events.Event) -> None:
        call = self._calls.get(getattr(event, 'stream_id', 0))
        match event:
            case events.DataReceived():
                self._unacknowledged += event.flow_controlled_length
                if call:
                    call.feed(event.data, event.flow_controlled_length)
                return
            case events.ResponseReceived() | events.TrailersReceived() if call and event.stream_ended:
                trailers = dict(event.headers)
                text = unquote(trailers.get(b'grpc-message', b'the call ended'))
                call.finish(GrpcError(_CODES.get(trailers.get(b'grpc-status', b'0'), UNKNOWN) or UNAVAILABLE, text))
            case events.StreamReset() | events.StreamEnded() if call:
                call.finish(ConnectionError('the call ended without a gRPC status'))
            case events.ConnectionTerminated():
                self.close('the server is shutting down')
        self._room.set()
