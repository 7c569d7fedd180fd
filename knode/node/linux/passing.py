"""Passes descriptors over a Unix socket (SCM_RIGHTS)."""

import socket
import sys

_FDS_SPACE = socket.CMSG_SPACE(8 * 4)


def receive_with_fds(sock: socket.socket, most_bytes: int) -> tuple[bytes, list[int]]:
    """Receive data and close-on-exec descriptors. Raises OSError.

    `socket.recv_fds` cannot be used, because it drops the close-on-exec flag.
    """
    data, beside, _, _ = sock.recvmsg(most_bytes, _FDS_SPACE, socket.MSG_CMSG_CLOEXEC)
    return data, [fd for _, _, fds in beside for fd in memoryview(fds).cast('i')]


def send_with_fds(sock: socket.socket, data: bytes, *fds: int) -> int:
    """Send data with those `fds` that are not -1. `socket.send_fds` imports a module, which fails inside an image."""
    packed = b''.join(fd.to_bytes(4, sys.byteorder) for fd in fds if fd >= 0)
    return sock.sendmsg([data], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, packed)] if packed else [])
