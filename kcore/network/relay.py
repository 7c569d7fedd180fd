"""Copies bytes between two asyncio transports, no faster than the receiver takes them."""

from __future__ import annotations

import asyncio
from typing import cast


class End(asyncio.Protocol):
    """One side of a relayed connection. It holds what arrives before `attach`, and closes its peer when it is lost."""

    transport: asyncio.Transport
    peer: End | None = None

    def __init__(self) -> None:
        self._early: list[bytes] = []

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def attach(self, peer: End) -> None:
        self.peer = peer
        if self.transport.is_closing():
            peer.transport.close()
        elif self._early:
            self.transport.resume_reading()
            self.data_received(b''.join(self._early))

    def data_received(self, data: bytes) -> None:
        if self.peer is None:
            self._early.append(data)
            self.transport.pause_reading()
        elif not self.peer.transport.is_closing():
            self.peer.transport.write(data)

    def pause_writing(self) -> None:
        if self.peer is not None and not self.peer.transport.is_closing():
            self.peer.transport.pause_reading()

    def resume_writing(self) -> None:
        if self.peer is not None and not self.peer.transport.is_closing():
            self.peer.transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        if self.peer is not None:
            self.peer.transport.close()
