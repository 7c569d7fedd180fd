"""Connections to pods that have the machine's network."""

import socket

from kcore.env.net import connect_or_close
from knode.network.proxy import sockets


async def connect(address: str, port: int, client: str) -> socket.socket:
    """Connect to a pod's port from the address `client`. Raises OSError."""
    sock = sockets.socket_for_backend(socket.SOCK_STREAM, client, address)
    return await connect_or_close(sock, address, port)


def listen(address: str, port: int) -> socket.socket:
    """Listen at a pod's address and port. Raises OSError."""
    return sockets.listen_tcp((address, port))
