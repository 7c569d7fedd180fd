"""A gRPC client: concurrent calls on one HTTP/2 connection."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence

from kcore.network.grpc.status import CONTENT_TYPE, PREFIX, Code, Ended, GrpcError, prefixed, status_of
from kcore.network.http2 import fields, frames
from kcore.network.http2.client import ClientConnection
from kcore.network.http2.fields import Field, Fields
from kcore.network.http2.streams import Limits, Stream

WINDOW_BYTES = 4 << 20
"""Unread bytes of one call at which the server has to pause."""
LIMITS = Limits(streams=10_000, window=WINDOW_BYTES, credits=1_000)
"""The HTTP/2 limits of a client. The budget of frames is large, since a server may send many small messages."""
Metadata = Sequence[Field]


class ClientCall:
    """A gRPC call on the client. Its replies are buffered for `read`, unless `on_message` is set."""

    def __init__(self, channel: Channel, stream: Stream) -> None:
        self._channel = channel
        self._stream = stream
        self._buffer = bytearray()
        self._changed: asyncio.Event | None = None
        self.on_message: Callable[[bytes], None] | None = None
        self.end: Exception | None = None
        """Why there will be no more replies: `Ended`, another GrpcError, or ConnectionError."""
        stream.receiver = self

    def send(self, message: bytes, *, last: bool = False) -> None:
        (self._stream.end if last else self._stream.send)(prefixed(message))

    def close_send(self) -> None:
        self._stream.end()

    def cancel(self) -> None:
        """End the call, unless it has ended."""
        self.end = self.end or GrpcError(Code.CANCELLED, 'the call was cancelled')
        self._stream.reset(frames.Code.CANCEL)

    async def read(self, bytes_max: int = 1 << 32) -> bytes:
        """The next message. Raises GrpcError, OSError."""
        while (message := self._take()) is None:
            if self.end is not None:
                raise self.end
            if int.from_bytes(self._buffer[1 : PREFIX.size]) > bytes_max:
                raise GrpcError(Code.RESOURCE_EXHAUSTED, f'grpc: received message larger than max ({bytes_max} bytes)')
            self._stream.throttle(on=False)
            await self._change()
        return message

    async def only(self) -> bytes:
        """The reply of a unary call. Waits for the trailers, so that the stream needs no reset."""
        reply = await self.read()
        while self.end is None:
            await self._change()
        return reply

    def on_data(self, data: bytes) -> None:
        if self.on_message and not self._buffer and int.from_bytes(data[1:5]) == len(data) - PREFIX.size:
            self.on_message(data[PREFIX.size :])  # the usual case
            return
        self._buffer += data
        if self.on_message is not None:
            while (message := self._take()) is not None:
                self.on_message(message)
        elif not self._wake() and len(self._buffer) >= WINDOW_BYTES // 2:
            self._stream.throttle(on=True)

    def on_end(self, trailers: Sequence[Field]) -> None:
        self.end = status_of(trailers)
        self._wake()

    def on_lost(self) -> None:
        self.end = self.end or ConnectionError(self._channel.failure or 'the call ended without a gRPC status')
        self._wake()

    def _take(self) -> bytes | None:
        buffer = self._buffer
        if len(buffer) < PREFIX.size:
            return None
        stop = PREFIX.size + PREFIX.unpack_from(buffer)[1]
        if len(buffer) < stop:
            return None
        message = bytes(buffer[PREFIX.size : stop])
        del buffer[:stop]
        return message

    async def _change(self) -> None:
        self._changed = self._changed or asyncio.Event()
        await self._changed.wait()

    def _wake(self) -> bool:
        """Wake the reader. Returns whether there was one."""
        changed = self._changed
        self._changed = None
        if changed is not None:
            changed.set()
        return changed is not None


class Channel(ClientConnection):
    """The protocol of one connection to a server."""

    def __init__(self, authority: str, *, secure: bool) -> None:
        super().__init__(LIMITS)
        scheme = b'https' if secure else b'http'
        self._pseudo = fields.encode([(b':method', b'POST'), (b':scheme', scheme), (b':authority', authority.encode())])
        self._heads: dict[bytes, bytes] = {}

    def open(self, path: bytes, metadata: Metadata = ()) -> ClientCall:
        """Begin a call, even if the server has no room for it. Raises OSError."""
        stream = self.open_stream()
        if path not in self._heads:
            rest = [(b':path', path), (b'content-type', CONTENT_TYPE), (b'te', b'trailers')]
            self._heads[path] = self._pseudo + fields.encode(rest)
        stream.begin(self._heads[path] + fields.encode(metadata) if metadata else self._heads[path])
        return ClientCall(self, stream)

    @contextlib.asynccontextmanager
    async def call(self, path: bytes, request: bytes, metadata: Metadata, *, unary: bool) -> AsyncIterator[ClientCall]:
        """Send one request. Raises OSError."""
        await self.room()
        call = self.open(path, metadata)
        try:
            call.send(request, last=unary)
            yield call
        finally:
            call.cancel()

    async def unary(self, path: bytes, request: bytes, metadata: Metadata = ()) -> bytes:
        """Make a unary call. Raises GrpcError, OSError."""
        await self.room()
        call = self.open(path, metadata)
        try:
            call.send(request, last=True)
            reply = await call.only()
        finally:
            call.cancel()
        if call.end is not None and not isinstance(call.end, Ended):
            raise call.end
        return reply

    def _on_fields(self, number: int, found: Fields, *, end: bool) -> None:
        stream = self._receiving(number)
        if stream and end:
            stream.receive_end(found)
            stream.reset(frames.Code.CANCEL)  # if we were still sending
