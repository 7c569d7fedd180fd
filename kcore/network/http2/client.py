"""One connection of a client: it opens streams, and hands their headers to a subclass."""

import asyncio
from typing import cast

from kcore.network.http2 import frames
from kcore.network.http2.connection import Connection
from kcore.network.http2.streams import Limits, Stream

DRAIN_S = 30.0
"""How long streams may go on after the server's GOAWAY. One that lasts longer is better off at another server."""


class ClientConnection(Connection):
    def __init__(self, limits: Limits) -> None:
        """`limits.streams` is how many streams the server is assumed to take, until its settings arrive."""
        super().__init__(limits)
        self._streams_max = limits.streams
        self._room = asyncio.Event()
        """Set to wake the callers that wait for the connection to accept another stream."""
        self._highest = -1
        self._drain: asyncio.TimerHandle | None = None
        self.failure = ''
        """Why no further stream can begin. After a GOAWAY, those that have begun may still be answered."""

    @property
    def has_room(self) -> bool:
        """Whether the server would take another stream now."""
        return not self.failure and len(self.streams) < self._streams_max

    async def ready(self) -> None:
        """Wait for the server's settings. Raises OSError."""
        await self._room.wait()
        self._check()

    async def room(self) -> None:
        """Wait until the server has room for another stream. Raises OSError."""
        while len(self.streams) >= self._streams_max:
            self._check()
            self._room.clear()
            await self.ready()

    def open_stream(self) -> Stream:
        """Open a stream, even if the server has no room for it. Its headers must be sent before the next is opened.

        Raises OSError.
        """
        self._check()
        if self._highest >= frames.ID_MASK:
            raise ConnectionError('the stream ids are used up')
        self._highest += 2
        stream = self.streams[self._highest] = Stream(self._output, self._highest, None, is_received=False)
        return stream

    def close(self, reason: str) -> None:
        self.failure = self.failure or reason
        self._is_closed = True
        if self._drain is not None:
            self._drain.cancel()
        self.transport.abort()
        self._room.set()
        self._lose_streams()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._greet(cast(asyncio.Transport, transport), frames.PREFACE, {frames.ENABLE_PUSH: 0})

    def connection_lost(self, exc: Exception | None) -> None:
        self.close('the connection was closed')

    def _check(self) -> None:
        if self.failure:
            raise ConnectionError(self.failure)

    def _on_settings(self, values: dict[int, int]) -> None:
        super()._on_settings(values)
        self._streams_max = values.get(frames.MAX_CONCURRENT_STREAMS, self._streams_max)
        self._room.set()

    def _on_violation(self, violation: frames.Violation) -> None:
        self.close('the reply is not HTTP/2')

    def _on_control(self, kind: int, flags: int, number: int, payload: bytes) -> None:
        """At a GOAWAY, end only the streams that the server will not answer (RFC 9113, 6.8)."""
        if kind == frames.GOAWAY:
            self.failure = self.failure or 'the server is shutting down'
            self._is_ending = True
            self._room.set()
            self._drain = self._drain or self._loop.call_later(DRAIN_S, self.close, self.failure)
            last = int.from_bytes(payload[:4]) & frames.ID_MASK
            for stream in [stream for stream in self.streams.values() if stream.number > last]:
                stream.lose()
        super()._on_control(kind, flags, number, payload)

    def _on_ending(self) -> None:
        if not self.streams and not self._is_closed:
            self.close('the last stream has ended')

    def _forget(self, stream: Stream) -> None:
        super()._forget(stream)
        self._room.set()
