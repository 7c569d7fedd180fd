"""Copies bytes between two asyncio transports, no faster than the receiver takes them.

What was received is delivered before the end of a connection is passed on.
"""

import asyncio
import contextlib
from typing import cast

from kcore.env.readiness import ReadinessWatcher
from kcore.network.endings import InputEnding, close_in_order, reset, unsent_bytes, until_sent
from kcore.tasks import start_detached


class RelayEnd(asyncio.Protocol):
    """One side of a relayed connection. It holds what arrives before `attach`.

    When its input ends in any way, both connections are closed in order, as by nginx.
    """

    transport: asyncio.Transport
    peer: RelayEnd | None = None
    _ending: InputEnding
    _has_ended = False
    _delivery: asyncio.Task[None] | None = None
    """Waits until the last data of the peer are sent."""

    def __init__(self) -> None:
        self._early: list[bytes] = []

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self._ending = InputEnding(transport)

    def attach(self, peer: RelayEnd) -> None:
        self.peer = peer
        if self._early:
            self._read(True)
            self.data_received(b''.join(self._early))
            self._early.clear()
        if self._has_ended:
            self._pass_end(peer)

    def data_received(self, data: bytes) -> None:
        peer = self.peer
        if peer is None:
            self._early.append(data)
            self._read(False)
        elif not peer.transport.is_closing():
            peer.transport.write(data)

    def pause_writing(self) -> None:
        if self.peer is not None:
            self.peer._read(False)

    def resume_writing(self) -> None:
        if self.peer is not None:
            self.peer._read(True)

    def _read(self, on: bool) -> None:
        if not (self._has_ended or self.transport.is_closing()):
            (self.transport.resume_reading if on else self.transport.pause_reading)()

    def eof_received(self) -> bool:
        self._ending.on_eof()
        self._end()
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        if rest := self._ending.on_lost(exc):
            self.data_received(rest)
        if self._delivery is not None:
            self._delivery.cancel()
        self._end()

    def _end(self) -> None:
        self._has_ended = True
        if self.peer is not None:
            self._pass_end(self.peer)

    def _pass_end(self, peer: RelayEnd) -> None:
        peer._finish(by_reset=False)

    def _finish(self, *, by_reset: bool) -> None:
        """End the connection once all data are sent. Its input is dropped meanwhile."""
        if self._delivery is not None or self.transport.is_closing():
            return
        if by_reset or unsent_bytes(self.transport):
            self._read(True)
            self._delivery = start_detached('delivery', until_sent(self.transport))
            self._delivery.add_done_callback(lambda _: self._close(by_reset=by_reset))
        else:
            close_in_order(self.transport)

    def _close(self, *, by_reset: bool) -> None:
        if not self.transport.is_closing():
            (reset if by_reset else close_in_order)(self.transport)


class TransparentEnd(RelayEnd):
    """One side of a relay that also passes on half-closes and resets. See `relay_until_closed`."""

    def __init__(self) -> None:
        super().__init__()
        self.lost = asyncio.Event()
        self._errors: ReadinessWatcher | None = None
        """Notices a reset after the end of the input, when the transport no longer reads."""

    def eof_received(self) -> bool:
        self._ending.on_eof()
        stays_open = self.transport.can_write_eof()
        if self._ending.error is not None:
            self.transport.abort()
        elif stays_open and self._errors is None:
            self._errors = ReadinessWatcher(self.transport.get_extra_info('socket').fileno(), self._on_hang_up, 0)
        self._end()
        return stays_open

    def _on_hang_up(self, _events: int) -> None:
        self._ending.check_socket()
        if self._ending.error is not None:
            self.transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._errors is not None:
            self._errors.close()
        self.lost.set()
        super().connection_lost(exc)

    def _pass_end(self, peer: RelayEnd) -> None:
        if self._ending.is_cut:
            peer._finish(by_reset=True)
        elif not peer.transport.can_write_eof():
            peer._finish(by_reset=False)
        elif not peer.transport.is_closing():
            with contextlib.suppress(OSError):  # the peer was reset, which it notices next
                peer.transport.write_eof()
            if self._ending.error is not None or self.lost.is_set():
                peer._finish(by_reset=self._ending.error is not None)
            elif peer._has_ended:
                peer._finish(by_reset=False)
                self._finish(by_reset=False)

    def reset(self) -> None:
        if not self.lost.is_set():
            reset(self.transport)


async def relay_until_closed(client: TransparentEnd, server: TransparentEnd) -> None:
    """Relay between two connections until both are closed."""
    client.attach(server)
    server.attach(client)
    await client.lost.wait()
    await server.lost.wait()
