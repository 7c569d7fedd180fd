"""The door's connections."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from kcore.env import Env
from kcore.etcd import errors
from kcore.network.grpc.calls import Server
from kcore.network.grpc.server import GrpcConnection
from kstore.door import failures, services
from kstore.door.core import Door
from kstore.door.dispatch import MESSAGE_BYTES_MAX, Dispatcher
from kstore.member.member import Member

TLS_BUFFER_BYTES = 64 * 1024


class Front:
    def __init__(self, member: Member, env: Env) -> None:
        self._door = Door(member, env)
        dispatcher = Dispatcher(self._door, services.handlers(self._door))
        self.server = Server(dispatcher.serve, failures.status_of, errors.REQUEST_TOO_MANY_REQUESTS, MESSAGE_BYTES_MAX)
        self.connections: dict[_Http2, Callable[[Exception | None], None]] = {}

    def accept(self, transport: asyncio.Transport, first: bytes, on_lost: Callable[[Exception | None], None]) -> None:
        if transport.get_extra_info('sslcontext') is not None:
            transport.set_write_buffer_limits(TLS_BUFFER_BYTES)  # at 0, TLS reports even an empty buffer as full
        connection = _Http2(transport, self)
        self.connections[connection] = on_lost
        connection.data_received(first)

    def close(self) -> None:
        for connection in tuple(self.connections):
            connection.transport.abort()
            connection.connection_lost(None)
        self._door.close()


class _Http2(GrpcConnection):
    def __init__(self, transport: asyncio.Transport, front: Front) -> None:
        super().__init__(transport, front.server)
        self._front = front

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        if on_lost := self._front.connections.pop(self, None):
            on_lost(exc)
