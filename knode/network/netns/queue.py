"""Packets that wait for a decision of this process (NFQUEUE): the first ones of TCP connections.

Source: linux/netfilter/nfnetlink_queue.h.
"""

import contextlib
import socket
import struct
from collections.abc import Iterator
from dataclasses import dataclass

from kcore.ip import IPV4, unpack_address
from knode.network.netns.netlink import (
    BURST_BYTES,
    NETLINK_NO_ENOBUFS,
    SOL_NETLINK,
    Message,
    Netlink,
    attribute,
    attributes,
)

SUBSYSTEM = 3
PACKET = 0
VERDICT = 1
CONFIG = 2
COMMAND = 1
PARAMETERS = 2
LENGTH = 3
MASK = 4
FLAGS = 5
FAIL_OPEN = struct.pack('>I', 1)
"""The flag that lets packets pass a full queue, so that a pod waiting for many silent servers blocks no other."""
BIND = 1
COPY_PACKET = 2
PACKET_HEAD = 1
VERDICT_HEAD = 2
MARK = 3
PAYLOAD = 10
DROP = 0
ACCEPT = 1
IPV6_HEADER_BYTES = 40
LENGTH_MAX = 8_192
"""The packets that may wait. That is more than an agent's connections, each of which holds one at most."""
COPIED_BYTES = 64
"""Bytes copied from each packet: its IP header and the ports after it."""


@dataclass(frozen=True, slots=True)
class Packet:
    """A TCP SYN packet that the kernel holds until this process decides."""

    id: int
    client: tuple[str, int]
    server: tuple[str, int]


class PacketQueue:
    def __init__(self, sock: socket.socket, number: int) -> None:
        """sock: a non-blocking NETLINK_NETFILTER socket in the namespace whose packets are queued. Raises OSError."""
        self._netlink = Netlink(sock)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BURST_BYTES)
        # Otherwise a socket that has overflowed takes nothing until it is empty, and has an error.
        sock.setsockopt(SOL_NETLINK, NETLINK_NO_ENOBUFS, 1)
        self._number = number
        self._netlink.ask(
            self._message(CONFIG, attribute(COMMAND, struct.pack('>BxH', BIND, IPV4.domain))),
            self._message(CONFIG, attribute(PARAMETERS, struct.pack('>IB', COPIED_BYTES, COPY_PACKET))),
            self._message(CONFIG, attribute(LENGTH, struct.pack('>I', LENGTH_MAX))),
            self._message(CONFIG, attribute(MASK, FAIL_OPEN) + attribute(FLAGS, FAIL_OPEN)),
        )

    def fileno(self) -> int:
        return self._netlink.fileno()

    def close(self) -> None:
        """Close the queue. Waiting packets pass as if there were no queue."""
        self._netlink.close()

    def packets(self) -> Iterator[Packet]:
        """All packets that have arrived since the last call."""
        for kind, body in self._netlink.received():
            if kind == SUBSYSTEM << 8 | PACKET:
                yield _parse(body)

    def accept(self, packet: Packet, mark: int = 0) -> None:
        """Let the packet pass, with this mark."""
        self._decide(packet, ACCEPT, attribute(MARK, struct.pack('>I', mark)) if mark else b'')

    def drop(self, packet: Packet) -> None:
        self._decide(packet, DROP)

    def _decide(self, packet: Packet, verdict: int, more: bytes = b'') -> None:
        with contextlib.suppress(OSError):
            self._netlink.send(
                self._message(VERDICT, attribute(VERDICT_HEAD, struct.pack('>II', verdict, packet.id)) + more)
            )

    def _message(self, kind: int, body: bytes) -> Message:
        return Message(SUBSYSTEM << 8 | kind, struct.pack('>BBH', 0, 0, self._number) + body)


def _parse(body: bytes) -> Packet:
    found = attributes(body[4:])
    number = struct.unpack_from('>I', found[PACKET_HEAD])[0]
    data = found[PAYLOAD]
    if data[0] >> 4 == 4:
        client, server = struct.unpack_from('12x4s4s', data)
        ports = struct.unpack_from('>HH', data, 4 * (data[0] & 15))
    else:  # the outlet queues no packet with an extension header
        client, server = struct.unpack_from('8x16s16s', data)
        ports = struct.unpack_from('>HH', data, IPV6_HEADER_BYTES)
    return Packet(number, (unpack_address(client), ports[0]), (unpack_address(server), ports[1]))
