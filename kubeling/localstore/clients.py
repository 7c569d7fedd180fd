"""The connection of a client, as a member of a local store has it: over a link that can fail, and recorded."""

import asyncio

from kcore.env.faulty import FaultyLink, LinkedConnection
from kubeling.localstore.witness import FrameTap, Witness


class ClientConnection(LinkedConnection):
    """Requests are recorded when they leave the link, and responses before they enter it."""

    _tap: FrameTap | None = None

    def __init__(self, protocol: asyncio.Protocol, link: FaultyLink, witness: Witness | None) -> None:
        super().__init__(protocol, link)
        self._witness = witness

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        if self._witness:
            self._tap = FrameTap(self._witness, transport)
        super().connection_made(transport)

    def set_protocol(self, protocol: asyncio.Protocol) -> None:
        """Hand the connection to etcd's API, whose calls the witness gets from there."""
        self.protocol = protocol
        self._tap = None

    def write(self, data: bytes) -> None:
        if self._tap:
            self._tap.sending(data)
        super().write(data)

    def _receive_now(self, data: bytes) -> None:
        if self._tap:
            self._tap.received(data)
        super()._receive_now(data)

    def _end(self, error: Exception | None) -> None:
        if self._tap:
            self._tap.closed()
        super()._end(error)
