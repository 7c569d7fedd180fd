"""What both sides of HTTP/1.1 share: the framing of bodies, the writes, and the switch to another protocol.

Framing headers are never forwarded. The proxy writes its own from what it has parsed, so both sides agree on where a
message ends.
"""

import asyncio
from typing import Protocol

from kcore.network.relay import RelayEnd
from kingress.routing.messages import Message

CHUNKED = b'Transfer-Encoding: chunked\r\n'
WAITING_MAX = 64
"""The most connections whose writes may wait in the outbox."""
WAITING_BYTES_MAX = 16 * 1024
"""The most bytes of one connection that may wait in the outbox."""


def chunk(message: Message) -> bytes:
    data = b'%x\r\n%b\r\n' % (len(message.body), message.body) if message.body else b''
    return b'%b0\r\n%b\r\n' % (data, message.trailers) if message.ended else data


class Outbox:
    """The connections whose writes wait for the end of the event-loop iteration.

    A write wakes the process that reads it, and drives our code out of the caches. Writes in a row pay for that once.
    """

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._waiting: list[Http1] = []

    def add(self, connection: Http1) -> None:
        if not self._waiting:
            self._loop.call_soon(self._flush)
        elif len(self._waiting) >= WAITING_MAX:
            self._flush()
            self._loop.call_soon(self._flush)
        self._waiting.append(connection)

    def _flush(self) -> None:
        waiting = self._waiting
        self._waiting = []
        for connection in waiting:
            connection.flush()


class Http1(asyncio.Protocol):
    """The base class of HTTP/1.1 connections to clients and to backends."""

    transport: asyncio.Transport

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self._unwritten = b''
        self._reading = True
        self.rest = b''
        """The bytes received after a whole message: further requests, or the start of another protocol."""
        self.silent_s = 0
        """For a client that has switched protocols: how long neither side has sent anything."""
        self.silent_s_max: float = 0
        """The silence after which such a client is disconnected. Zero means no limit."""

    def _read(self, on: bool) -> None:
        if on != self._reading and not self.transport.is_closing():
            self._reading = on
            (self.transport.resume_reading if on else self.transport.pause_reading)()

    def _write(self, data: bytes) -> None:
        if self._unwritten or len(data) > WAITING_BYTES_MAX:
            self._unwritten += data
            self.flush()
        else:
            self._outbox.add(self)
            self._unwritten = data

    def flush(self) -> None:
        data = self._unwritten
        self._unwritten = b''
        if data and not self.transport.is_closing():
            self.transport.write(data)


class TunnelOwner(Protocol):
    """The exchange that has switched protocols."""

    def after_silence(self, seconds: int) -> None:
        """Called when data arrive again."""

    def cancel(self) -> None:
        """Called when either connection has ended."""


def tunnel(backend: object, client: object, owner: TunnelOwner, silent_s_max: float) -> None:
    """From now on, copy bytes between two connections. Only HTTP/1.1 switches protocols."""
    assert isinstance(backend, Http1)
    assert isinstance(client, Http1)
    backend.flush()
    client.flush()
    client.silent_s_max = silent_s_max
    up = _Tunnel(backend, client, owner)
    down = _Tunnel(client, client, owner)
    up.attach(down)
    down.attach(up)


class _Tunnel(RelayEnd):
    """One end of an upgraded connection, such as a WebSocket. It takes over the transport of `own`."""

    def __init__(self, own: Http1, client: Http1, owner: TunnelOwner) -> None:
        super().__init__()
        self._own = own
        self._client = client
        self._owner = owner
        self._early = [own.rest] if own.rest else []
        self._has_ended = own.transport.is_closing()
        self.connection_made(own.transport)
        own.transport.set_protocol(self)
        own._read(True)

    def data_received(self, data: bytes) -> None:
        if self._client.silent_s:
            self._owner.after_silence(self._client.silent_s)
            self._client.silent_s = 0
        super().data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._own.connection_lost(exc)
        self._owner.cancel()
