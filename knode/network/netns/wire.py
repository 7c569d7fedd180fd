"""The protocol between agents and the holder: one JSON object per packet, with attached descriptors."""

import json
import socket
import struct
from collections.abc import Sequence
from typing import Any

PACKET_BYTES_MAX = 1 << 16
DESCRIPTORS_MAX = 250
"""Most descriptors attached to one packet. The kernel's limit is 253."""
_CREDENTIALS = struct.Struct('=iii')
_SPACE = socket.CMSG_SPACE(DESCRIPTORS_MAX * 4)


def address(name: str, uid: int) -> str:
    """Where the holder listens: an abstract socket, which the kernel takes back when the process ends."""
    return f'\0kubeling-pods-{uid}-{name}'


def user_of(sock: socket.socket) -> int:
    """The uid of the process at the other end of a Unix socket."""
    _, uid, _ = _CREDENTIALS.unpack(sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size))
    return int(uid)


def send(sock: socket.socket, message: dict[str, Any], descriptors: Sequence[int] = ()) -> None:
    """Send a message with attached descriptors. Raises OSError."""
    data = json.dumps(message).encode()
    if descriptors:
        socket.send_fds(sock, [data], descriptors)
    else:
        sock.send(data)


def receive(sock: socket.socket) -> tuple[dict[str, Any], list[int]]:
    """The next packet and its descriptors, close-on-exec. Raises OSError, EOFError at the end."""
    data, beside, _, _ = sock.recvmsg(PACKET_BYTES_MAX, _SPACE, socket.MSG_CMSG_CLOEXEC)
    if not data:
        raise EOFError
    return json.loads(data), [fd for _, _, fds in beside for fd in memoryview(fds).cast('i')]
