"""The server's side: each stream of a connection becomes a call. The texts of refusals are those of grpc-go."""

import asyncio
import struct
import zlib
from abc import abstractmethod
from collections.abc import Sequence

from kcore.network.grpc.calls import Call, ClientState, GrpcServer, Share
from kcore.network.grpc.pings import Pings
from kcore.network.grpc.status import CONTENT_TYPE, PREFIX, PREFIX_BYTES, Code, GrpcError, prefixed, trailers_of
from kcore.network.http2 import fields, frames
from kcore.network.http2.fields import Head
from kcore.network.http2.frames import DATA, END_STREAM, FRAME_BYTES_MAX, StreamViolation
from kcore.network.http2.server import ServerConnection
from kcore.network.http2.streams import Limits, Stream

CREDITS = 10
"""The factor on HTTP/2's usual budget of control frames. Go's clients may cancel thousands of calls at once."""
JOINED_BYTES_MAX = 1024 * 1024
"""The size up to which the pieces of a reply are joined before they are sent."""
_GZIP = 16 + zlib.MAX_WBITS
_HEADERS = fields.encode([(b':status', b'200'), (b'content-type', CONTENT_TYPE)])
_OK = fields.encode([(b'grpc-status', b'0')])
_CODE_OK = Code.OK
_BODY_HEAD = struct.Struct('>IBIBI')
"""The header of a DATA frame, and the prefix of the message with which the frame begins."""
_BODY_HEAD_BYTES = _BODY_HEAD.size
_MESSAGE_IN_FRAME_MAX = FRAME_BYTES_MAX - PREFIX_BYTES


class GrpcConnection(ServerConnection):
    def __init__(self, transport: asyncio.Transport, server: GrpcServer, streams_max: int) -> None:
        super().__init__(transport, Limits(streams_max, credits=CREDITS))
        self.client = ClientState(server, transport)
        self._share = Share(server.streams)
        self._output.put_off = server.outbox.add
        self._pings = Pings(server, self._output)
        self._head: Head | None = None
        """The head of the last call, which the next one often shares."""
        self._metadata: dict[bytes, bytes] = {}

    def data_received(self, data: bytes) -> None:
        self._pings.heard_at = self._loop.time()
        ServerConnection.data_received(self, data)  # `super` is slow, here and in `_forget`

    def connection_lost(self, exc: Exception | None) -> None:
        self._pings.close()
        super().connection_lost(exc)

    def on_last_request(self) -> None:
        self.client.begin_draining()

    def _on_reset(self, number: int) -> None:
        """Ignore the reset of a stream that the client has yet to open, as grpc-go does. It still costs credit.

        RFC 9113 makes it an error of the connection. But gRPC's C core sent it for a call that was cancelled before
        its headers had left (grpc/grpc#38758).
        """
        if number <= self._highest or not number % 2:
            super()._on_reset(number)

    def _on_ping(self, payload: bytes) -> None:
        self._pings.answer(payload)

    def _on_window(self, number: int, size: int) -> None:
        super()._on_window(number, size)
        self._pings.hurry()

    def on_request(self, stream: Stream, head: Head) -> None:
        self._share.set(len(self.streams))
        if self._share.is_spent:
            raise StreamViolation('the server has too many calls', frames.Code.REFUSED_STREAM)
        if head is not self._head:
            metadata = dict(head.headers)
            if head.method != b'POST' or not metadata.get(b'content-type', b'').startswith(CONTENT_TYPE):
                self.on_other_request(stream, head)
                return
            self._head = head
            self._metadata = metadata
        GrpcCall(self.client, stream, self._metadata).start(head.path)

    @abstractmethod
    def on_other_request(self, stream: Stream, head: Head) -> None:
        """Serve a request that is not gRPC."""

    def _read_body(self, number: int, data: bytes, at: int) -> int:
        """Pass the usual request of a unary call to its handler: one plain message in one frame after the headers.

        This refuses nothing. All other input goes the long way, through the stream and the call's buffer.
        """
        start = at + _BODY_HEAD_BYTES
        stream = self.streams.get(number)
        if stream is None or stream.due is not None or start > len(data):
            return at
        first, flags, of_stream, is_compressed, size = _BODY_HEAD.unpack_from(data, at)
        frame_bytes = PREFIX_BYTES + size
        if first != frame_bytes << 8 | DATA or flags != END_STREAM or of_stream != number or is_compressed:
            return at
        end: int = start + size
        server = self.client.server
        if end > len(data) or size > _MESSAGE_IN_FRAME_MAX or size > server.message_bytes_max:
            return at
        call = stream.receiver
        if not isinstance(call, GrpcCall) or call.streams_requests or not call.writable:
            return at
        self._count_data(frame_bytes)
        server.bytes_received += frame_bytes
        stream.is_received = True
        try:
            call.on_message(data[start:end])
        except Exception as e:
            call.end(e)
        return end

    def _forget(self, stream: Stream) -> None:
        ServerConnection._forget(self, stream)
        self._share.set(len(self.streams))


class GrpcCall(Call):
    _exchange: Stream
    _has_begun = False

    def send_all(self, messages: Sequence[bytes]) -> None:
        """Send the messages as one piece of the body, and copy each only once."""
        if messages and not self.is_closed:
            self._begin()
            parts: list[bytes] = []
            for message in messages:
                parts += PREFIX.pack(0, len(message)), message
            self._write(b''.join(parts))

    def reply(self, message: bytes) -> None:
        """Answer the call. The usual reply is short, and leaves in one piece with its headers and trailers."""
        stream = self._exchange
        size = PREFIX_BYTES + len(message)
        is_short = size <= FRAME_BYTES_MAX and stream.has_room(size)
        if self.is_closed or self._has_begun or not (is_short and stream.is_received):
            super().reply(message)
            return
        stream.respond(_HEADERS, prefixed(message), _OK)
        self.client.server.bytes_sent += size
        self.code = _CODE_OK
        self._close()

    def reply_parts(self, parts: Sequence[bytes]) -> None:
        size = sum(map(len, parts))
        if size <= JOINED_BYTES_MAX:
            self.reply(b''.join(parts))
        elif not self.is_closed:
            self._begin()
            self._write(PREFIX.pack(0, size), *parts)
            self.end()

    def _take(self) -> bytes | None:
        buffer = self._buffer
        if len(buffer) < PREFIX_BYTES:
            return None
        stop = PREFIX_BYTES + self._next_size()
        if len(buffer) < stop:
            return None
        is_compressed = buffer[0]
        message = bytes(buffer[PREFIX_BYTES:stop])
        del buffer[:stop]
        return self._decompressed(message) if is_compressed else message

    def _decompressed(self, message: bytes) -> bytes:
        most = self.client.server.message_bytes_max
        reader = zlib.decompressobj(_GZIP)
        try:
            plain = reader.decompress(message, most + 1)
        except zlib.error as e:
            raise GrpcError(Code.INTERNAL, f'grpc: failed to decompress the received message: {e}') from None
        if len(plain) > most:
            text = f'grpc: received message after decompression larger than max {most}'
            raise GrpcError(Code.RESOURCE_EXHAUSTED, text)
        if not reader.eof or reader.unused_data:
            raise GrpcError(Code.INTERNAL, 'grpc: failed to decompress the received message: it is not one whole gzip')
        return plain

    def _next_size(self) -> int:
        size: int
        is_compressed, size = PREFIX.unpack_from(self._buffer)
        self.client.server.check_size(size)
        if is_compressed and self.metadata.get(b'grpc-encoding') != b'gzip':
            name = self.metadata.get(b'grpc-encoding', b'')[:100].decode(errors='replace')
            raise GrpcError(Code.UNIMPLEMENTED, f'grpc: Decompressor is not installed for grpc-encoding "{name}"')
        return int(size)

    def _check_size(self) -> None:
        if len(self._buffer) >= PREFIX_BYTES and len(self._buffer) > PREFIX_BYTES + self._next_size():
            raise GrpcError(Code.INTERNAL, 'grpc: the method takes one request, but the client has sent more')

    def _only(self) -> bytes:
        message = self._take()
        if message is None:
            raise GrpcError(Code.INTERNAL, 'unexpected EOF')
        return message

    def _encode(self, message: bytes) -> bytes:
        self._begin()
        return prefixed(message)

    def _begin(self) -> None:
        if not self._has_begun:
            self._has_begun = True
            self._exchange.begin(_HEADERS)

    def _finish(self, error: GrpcError | None) -> None:
        trailers = _OK if error is None else fields.encode(trailers_of(error))
        if self._has_begun:
            self._exchange.end(b'', trailers)
        else:
            self._exchange.begin(_HEADERS + trailers, end=True)
