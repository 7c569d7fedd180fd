"""The server's side: each stream of a connection becomes a call. The texts of refusals are those of grpc-go."""

from __future__ import annotations

import asyncio
import re

from kcore.network.grpc.calls import Call, Client, Server
from kcore.network.grpc.status import CONTENT_TYPE, PREFIX, Code, GrpcError, prefixed, trailers_of
from kcore.network.http2 import fields
from kcore.network.http2.fields import Head
from kcore.network.http2.server import ServerConnection
from kcore.network.http2.streams import Limits, Stream

LIMITS = Limits(streams=10_000, credits=10)
"""Go's clients put all their calls on one connection, and may cancel them all at once."""
_HEADERS = fields.encode([(b':status', b'200'), (b'content-type', CONTENT_TYPE)])
_OK = fields.encode([(b'grpc-status', b'0')])
_TIMEOUT = re.compile(rb'(\d{1,8})([HMSmun])').fullmatch
_UNITS = {b'H': 3600, b'M': 60, b'S': 1, b'm': 1e-3, b'u': 1e-6, b'n': 1e-9}


class GrpcConnection(ServerConnection):
    def __init__(self, transport: asyncio.Transport, server: Server) -> None:
        super().__init__(transport, LIMITS)
        self.client = Client(server, transport)

    def on_request(self, stream: Stream, head: Head) -> None:
        metadata = dict(head.headers)
        if head.method != b'POST' or not metadata.get(b'content-type', b'').startswith(CONTENT_TYPE):
            self.on_other_request(stream, head)
            return
        call = GrpcCall(self.client, stream, metadata)
        if b'grpc-timeout' in metadata:
            if found := _TIMEOUT(metadata[b'grpc-timeout']):
                call.expire_in(int(found[1]) * _UNITS[found[2]])
            else:
                call.end(GrpcError(Code.INTERNAL, 'malformed grpc-timeout'))
                return
        call.start(head.path)

    def on_other_request(self, stream: Stream, head: Head) -> None:
        """Answer a request that is not gRPC."""
        stream.begin([(b':status', b'415')], end=True)
        stream.reset()


class GrpcCall(Call):
    _has_begun = False

    def _take(self) -> bytes | None:
        buffer = self._buffer
        if len(buffer) < PREFIX.size or len(buffer) < (stop := PREFIX.size + self._next_size()):
            return None
        message = bytes(buffer[PREFIX.size : stop])
        del buffer[:stop]
        return message

    def _next_size(self) -> int:
        size: int
        is_compressed, size = PREFIX.unpack_from(self._buffer)
        if size > (most := self._client.server.message_bytes_max):
            raise GrpcError(Code.RESOURCE_EXHAUSTED, f'grpc: received message larger than max ({size} vs. {most})')
        if is_compressed:
            name = self.metadata.get(b'grpc-encoding', b'')[:100].decode(errors='replace')
            raise GrpcError(Code.UNIMPLEMENTED, f'grpc: Decompressor is not installed for grpc-encoding "{name}"')
        return size

    def _check_size(self) -> None:
        if len(self._buffer) >= PREFIX.size and len(self._buffer) > PREFIX.size + self._next_size():
            raise GrpcError(Code.INTERNAL, 'grpc: the method takes one request, but the client has sent more')

    def _only(self) -> bytes:
        if (message := self._take()) is None:
            raise GrpcError(Code.INTERNAL, 'unexpected EOF')
        return message

    def _encode(self, message: bytes) -> bytes:
        if not self._has_begun:
            self._has_begun = True
            self._exchange.begin(_HEADERS)
        return prefixed(message)

    def _finish(self, error: GrpcError | None) -> None:
        trailers = _OK if error is None else fields.encode(trailers_of(error))
        if self._has_begun:
            self._exchange.end(b'', trailers)
        else:
            self._exchange.begin(_HEADERS + trailers, end=True)
