"""SPDY/3.1 on a connection of its own: the upgrade, the choice of a protocol, frames in and out.

Clients list their protocols in `X-Stream-Protocol-Version`, preferred first. The response names the first supported
one. Source: apimachinery pkg/util/httpstream/httpstream.go, spdy/upgrade.go.
"""

import contextlib
import struct
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Protocol

from aiohttp import web
from multidict import CIMultiDictProxy

from kcore.network.switching import DuplexStream, take_over
from knode.node.errors import ProtocolRefused
from knode.server.streams.spdy import PING, RST_STREAM, SYN_REPLY, Frame, Spdy, control_frame, data_frame

UPGRADE = 'SPDY/3.1'
OFFER = 'X-Stream-Protocol-Version'
ACCEPTED = 'X-Accepted-Stream-Protocol-Versions'
DATA_BYTES = 32 * 1024
REFUSED_STREAM = 3


def asks_for_spdy(request: web.BaseRequest) -> bool:
    return request.headers.get('Upgrade', '').lower() == UPGRADE.lower()


def negotiate(headers: CIMultiDictProxy[str], spoken: Sequence[str], header: str = OFFER) -> str:
    """Choose the stream protocol; empty if the client offers none, as the oldest did. Raises ProtocolRefused."""
    offered = [p.strip() for value in headers.getall(header, []) for p in value.split(',') if p.strip()]
    if not offered:
        return ''
    found = next((p for p in offered if p in spoken), None)
    if found is None:
        client = ' '.join(offered)
        server = ' '.join(spoken)
        raise ProtocolRefused(
            f'unable to upgrade: unable to negotiate protocol: client supports [{client}], server accepts [{server}]',
            [(ACCEPTED, p) for p in spoken],
        )
    return found


async def accept(request: web.BaseRequest, protocol: str) -> DuplexStream:
    """Upgrade the connection to SPDY with this protocol. Raises ConnectionResetError."""
    headers = [('Connection', 'Upgrade'), ('Upgrade', UPGRADE)]
    return await take_over(request, [*headers, (OFFER, protocol)] if protocol else headers)


class Carrier(Protocol):
    """The connection on which SPDY's bytes travel."""

    async def receive(self) -> bytes:
        """Receive some bytes; empty at the end of the connection."""

    async def send(self, data: bytes) -> None:
        """Send data, and wait while too much is unsent. Raises ConnectionError."""


class SpdyConnection:
    """SPDY frames over a `Carrier`. It answers pings by itself."""

    def __init__(self, carrier: Carrier) -> None:
        self._carrier = carrier
        self._spdy = Spdy()
        self._pings = 0

    async def frames(self) -> AsyncIterator[Frame]:
        """Yield the client's frames until it closes the connection. Raises SpdyError."""
        while data := await self._carrier.receive():
            for frame in self._spdy.receive(data):
                if frame.kind == PING:
                    if frame.stream % 2:  # the client's; even numbers would be answers to ours
                        with contextlib.suppress(ConnectionError):  # it has left, and its last frames still count
                            await self._carrier.send(control_frame(PING, 0, struct.pack('>I', frame.stream)))
                else:
                    yield frame

    async def ping(self) -> None:
        """Send a ping. If the client is gone, this or a later call raises ConnectionError."""
        self._pings += 2
        await self._carrier.send(control_frame(PING, 0, struct.pack('>I', self._pings)))

    async def reply(self, stream: int, headers: Mapping[str, str] | None = None) -> None:
        await self._carrier.send(self._spdy.syn(SYN_REPLY, stream, headers or {}))

    async def refuse(self, stream: int) -> None:
        await self._carrier.send(control_frame(RST_STREAM, 0, struct.pack('>II', stream, REFUSED_STREAM)))

    async def send(self, stream: int, data: bytes, *, fin: bool = False) -> None:
        """Send data on a stream. Raises ConnectionResetError."""
        for at in range(0, len(data), DATA_BYTES) or (0,):
            part = data[at : at + DATA_BYTES]
            await self._carrier.send(data_frame(stream, part, fin=fin and at + DATA_BYTES >= len(data)))
