"""The wire format of a link between two agents. Pure.

A frame is a kind (1 byte), a stream number (4), a length (4) and the payload, in network byte order. Only the agent
that dialled opens streams. A receiver skips kinds that it does not know, so that versions can mix.
"""

import struct
from dataclasses import dataclass
from enum import IntEnum

from kcore.ip import IPV4, IPV6, family_of, ip_address, unmapped, unpack_address
from knode.network.netns.aliases import Masqueraded
from knode.network.proxy.model import Address

HEAD = struct.Struct('>BII')
PAYLOAD_BYTES_MAX = 4 << 20
WINDOW_BYTES = 512 * 1024
"""Most bytes of one stream in flight, so that a slow reader stalls only its own stream."""
_OPEN = struct.Struct('>?4sH4s')
_WIDE = struct.Struct('>16s16s')
"""The server and the client if either is IPv6. They follow an `_OPEN` whose addresses are zero."""
_MASQUERADE = b'\1'
"""The byte that follows the addresses if the client is `Masqueraded`."""


class Kind(IntEnum):
    """The type of a frame."""

    OPEN = 1
    """Opens a stream. The payload is an `Open`."""
    OPENED = 2
    DATA = 3
    """Bytes of a connection, or one datagram."""
    END = 4
    """The sender's half of a connection is closed."""
    RESET = 5
    """The stream was refused or aborted."""
    CREDIT = 6
    """Grants more window. The payload is the number of bytes that were delivered."""
    OFFER = 7
    """Announces a pod's ports. `knode.network.mesh.offers` describes the payload."""
    READY = 8
    """The dialling agent is admitted and has received all offers."""
    LEAVING = 9
    """Asks the other agent to dial this agent's successor. Sent back, it says that the new link is in use."""


class BadFrame(ValueError):
    """The other agent broke the protocol."""


@dataclass(frozen=True, slots=True)
class Open:
    """A request to open a TCP connection or a UDP flow for a client."""

    udp: bool
    server: Address
    client: str

    def encode(self) -> bytes:
        ends = self.server[0], self.client
        flag = _MASQUERADE if isinstance(self.client, Masqueraded) else b''
        if IPV6 in map(family_of, ends):
            wide = (IPV6.pack(ip if family_of(ip) is IPV6 else f'::ffff:{ip}') for ip in ends)
            return _OPEN.pack(self.udp, b'', self.server[1], b'') + _WIDE.pack(*wide) + flag
        return _OPEN.pack(self.udp, IPV4.pack(self.server[0]), self.server[1], IPV4.pack(self.client)) + flag

    @staticmethod
    def decode(payload: bytes) -> Open:
        if len(payload) < _OPEN.size:
            raise BadFrame(f'a request of {len(payload)} bytes is too short')
        udp, server, port, client = _OPEN.unpack_from(payload)
        end = _OPEN.size
        if not any(server) and len(payload) >= end + _WIDE.size:
            server, client = (unmapped(ip_address(ip)).packed for ip in _WIDE.unpack_from(payload, end))
            end += _WIDE.size
        kind = Masqueraded if payload.startswith(_MASQUERADE, end) else str
        return Open(udp, (unpack_address(server), port), kind(unpack_address(client)))


class Reader:
    """Splits the bytes of a link into frames."""

    def __init__(self) -> None:
        self._held = bytearray()

    def feed(self, data: bytes) -> list[tuple[int, int, bytes]]:
        """Kind, stream and payload of each frame that is complete now. Raises BadFrame."""
        self._held += data
        frames = []
        at = 0
        with memoryview(self._held) as held:
            while len(held) - at >= HEAD.size:
                kind, stream, length = HEAD.unpack_from(held, at)
                if length > PAYLOAD_BYTES_MAX:
                    raise BadFrame(f'a frame of {length} bytes exceeds the limit of {PAYLOAD_BYTES_MAX}')
                end = at + HEAD.size + length
                if end > len(held):
                    break
                frames.append((kind, stream, bytes(held[at + HEAD.size : end])))
                at = end
        del self._held[:at]
        return frames
