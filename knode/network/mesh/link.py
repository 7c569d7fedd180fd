"""One connection between two agents: dispatches its frames, and writes those of one loop iteration together."""

import asyncio
import socket
from typing import Protocol, cast

import structlog

from kcore.env.net import keep_alive
from knode.network.mesh.frames import HEAD, Kind, Reader

log = structlog.get_logger('knode.mesh')

NUMBERS = 2**32 - 1
BACKLOG_BYTES = 1 << 20
"""The number of unsent bytes above which a link counts as congested."""


class Receiver(Protocol):
    """This agent's end of a stream on a link."""

    def receive(self, kind: int, payload: bytes) -> None:
        """Handle a frame of this stream. A ValueError ends the link."""


class Link(asyncio.Protocol):
    """A connection between two agents that carries many streams."""

    def __init__(self) -> None:
        self.streams: dict[int, Receiver] = {}
        self.congested = False
        self.lost = asyncio.Event()
        self._reader = Reader()
        self._last = 0
        self._unsent: list[bytes] = []
        self._transport: asyncio.Transport | None = None
        self._loop = asyncio.get_running_loop()

    def control(self, kind: int, stream: int, payload: bytes) -> None:
        """Handle a frame that belongs to no open stream. Raises ValueError, which ends the link."""
        raise NotImplementedError

    @property
    def connected(self) -> bool:
        return self._transport is not None and not self._transport.is_closing()

    def free_number(self) -> int:
        self._last = self._last % NUMBERS + 1
        while self._last in self.streams:
            self._last = self._last % NUMBERS + 1
        return self._last

    def send(self, kind: Kind, stream: int = 0, payload: bytes = b'') -> None:
        if not self._unsent:
            self._loop.call_soon(self._flush)
        self._unsent += HEAD.pack(kind, stream, len(payload)), payload

    def _flush(self) -> None:
        unsent = self._unsent
        self._unsent = []
        if self._transport is not None and self.connected:
            self._transport.write(b''.join(unsent))

    async def close(self) -> None:
        """Deliver what was sent, then end the link."""
        self._flush()
        if self._transport is not None:
            self._transport.close()
            await self.lost.wait()

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._transport.set_write_buffer_limits(BACKLOG_BYTES)
        sock = transport.get_extra_info('socket')
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # asyncio's loop omits it for an accepted link
        keep_alive(sock)

    def data_received(self, data: bytes) -> None:
        if not self.connected:
            return
        try:
            for kind, number, payload in self._reader.feed(data):
                stream = self.streams.get(number)
                if stream:
                    stream.receive(kind, payload)
                else:
                    self.control(kind, number, payload)
        except ValueError as e:
            log.warning('link to another node broke the protocol', err=str(e))
            self.abort()

    def pause_writing(self) -> None:
        self.congested = True

    def resume_writing(self) -> None:
        self.congested = False

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self.lost.set()
        for stream in [*self.streams.values()]:
            stream.receive(Kind.RESET, b'')
