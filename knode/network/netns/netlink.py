"""Netlink: how the kernel is asked for links, addresses, routes and packet rules. Standard library only.

Source: linux/netlink.h, RFC 3549.
"""

import os
import socket
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Self

NETLINK_ROUTE = 0
NETLINK_SOCK_DIAG = 4
NETLINK_NETFILTER = 12
REQUEST = 0x1
ACK = 0x4
DUMP = 0x300
REPLACE = 0x100
EXCL = 0x200
CREATE = 0x400
APPEND = 0x800
NLMSG_ERROR = 2
NLMSG_DONE = 3
SOL_NETLINK = 270
NETLINK_NO_ENOBUFS = 5
NETLINK_EXT_ACK = 11
NLM_F_CAPPED = 0x100
NLM_F_ACK_TLVS = 0x200
NLMSGERR_ATTR_MSG = 1
NESTED = 0x8000
KIND_MASK = 0x3FFF
RECEIVE_BYTES = 1 << 16
BURST_BYTES = 4 << 20
"""The buffer of a socket that all pods of a node fill. The kernel grants at most `net.core.rmem_max`."""

_HEAD = struct.Struct('=IHHII')
_ATTRIBUTE = struct.Struct('=HH')


@dataclass(frozen=True, slots=True)
class Message:
    kind: int
    body: bytes
    flags: int = 0
    answered: bool = True
    """Whether the kernel acknowledges the message. The marks that begin and end a batch get no acknowledgement."""


def attribute(kind: int, data: bytes) -> bytes:
    length = _ATTRIBUTE.size + len(data)
    return _ATTRIBUTE.pack(length, kind) + data + bytes(-length % 4)


def nest(kind: int, *attributes: bytes) -> bytes:
    return attribute(kind | NESTED, b''.join(attributes))


def u32(kind: int, value: int) -> bytes:
    return attribute(kind, struct.pack('=I', value))


def text(kind: int, value: str) -> bytes:
    return attribute(kind, value.encode() + b'\0')


def attributes(data: bytes) -> dict[int, bytes]:
    """Parse netlink attributes into a dict by type. The last of several with one type wins."""
    found = {}
    at = 0
    while at + _ATTRIBUTE.size <= len(data):
        length, kind = _ATTRIBUTE.unpack_from(data, at)
        found[kind & KIND_MASK] = data[at + _ATTRIBUTE.size : at + length]
        at += length + -length % 4
    return found


class Netlink:
    """A netlink socket to one part of the kernel. It acts on the network namespace in which it was created."""

    def __init__(self, sock: socket.socket) -> None:
        self._sock = sock
        sock.setsockopt(SOL_NETLINK, NETLINK_EXT_ACK, 1)
        self._serial = 0

    @classmethod
    def open(cls, protocol: int) -> Self:
        """Open a netlink socket in this process's network namespace."""
        return cls(socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol))

    def fileno(self) -> int:
        return self._sock.fileno()

    def close(self) -> None:
        self._sock.close()

    def ask(self, *messages: Message) -> None:
        """Send the messages in one system call; they run in order. Raises the OSError of the first that failed.

        The kernel has answered when the call returns: this never waits.
        """
        last = self._send(messages, ACK)
        failed: OSError | None = None
        while True:
            for serial, kind, flags, body in self._received():
                if kind == NLMSG_ERROR:
                    failed = failed or _error(body, flags)
                    if serial == last:
                        if failed is not None:
                            raise failed
                        return

    def dump(self, message: Message) -> list[bytes]:
        """Return the bodies of all objects that the message asks for. Like `ask`, it never blocks. Raises OSError."""
        self._send((message,), DUMP)
        found: list[bytes] = []
        while True:
            for _, kind, flags, body in self._received():
                if kind in {NLMSG_ERROR, NLMSG_DONE}:
                    failed = _error(body, flags if kind == NLMSG_ERROR else 0)
                    if failed:
                        raise failed
                if kind == NLMSG_DONE:
                    return found
                found.append(body)

    def send(self, message: Message) -> None:
        """Send a message without waiting. Its answers, if any, come from `received`. Raises OSError."""
        self._send((message,), 0)

    def received(self) -> Iterator[tuple[int, bytes]]:
        """The kind and body of each pending message of a non-blocking socket. Raises OSError (ENOBUFS) after a loss."""
        while True:
            try:
                messages = self._received()
            except BlockingIOError:
                return
            for _, kind, _, body in messages:
                yield kind, body

    def _send(self, messages: tuple[Message, ...], flags: int) -> int:
        """Send the messages, and return the sequence number of the last one that the kernel will acknowledge."""
        parts = []
        last = 0
        for message in messages:
            self._serial += 1
            length = _HEAD.size + len(message.body)
            wanted = message.flags | REQUEST
            if message.answered:
                wanted = wanted | flags
                last = self._serial
            parts += [_HEAD.pack(length, message.kind, wanted, self._serial, 0), message.body]
        self._sock.send(b''.join(parts))
        return last

    def _received(self) -> list[tuple[int, int, int, bytes]]:
        """Number, kind, flags and body of each message of one packet."""
        data = self._sock.recv(RECEIVE_BYTES)
        at = 0
        found = []
        while at < len(data):
            length, kind, flags, serial, _ = _HEAD.unpack_from(data, at)
            found.append((serial, kind, flags, data[at + _HEAD.size : at + length]))
            at += length + -length % 4
        return found


def _error(body: bytes, flags: int) -> OSError | None:
    """The error in a netlink reply, with the kernel's explanation in its text; None for an acknowledgement."""
    number = -struct.unpack_from('=i', body)[0]
    if not number:
        return None
    detail = b''
    if flags & NLM_F_ACK_TLVS:
        sent = _HEAD.size if flags & NLM_F_CAPPED else struct.unpack_from('=I', body, 4)[0]
        detail = attributes(body[4 + sent :]).get(NLMSGERR_ATTR_MSG, b'').rstrip(b'\0')
    return OSError(number, os.strerror(number) + (f': {detail.decode()}' if detail else ''))
