"""The sockets with which a stand-in answers at the addresses of its pod."""

import os
import socket
from collections.abc import Callable
from threading import Thread
from typing import Any, NoReturn

BACKLOG = 128


def listen_address() -> tuple[socket.AddressFamily, str]:
    """The family and the address to bind. A pod with IPv6 has a network of its own, so it takes all addresses."""
    address = os.environ.get('POD_IP', '127.0.0.1')
    return (socket.AF_INET6, '::') if ':' in os.environ.get('POD_IPS', address) else (socket.AF_INET, address)


def listen(port: int) -> socket.socket:
    family, host = listen_address()
    return socket.create_server((host, port), family=family, backlog=BACKLOG, dualstack_ipv6=family == socket.AF_INET6)


def accept(server: socket.socket, serve: Callable[[socket.socket, Any], object]) -> NoReturn:
    """Serve each connection in a thread of its own. `serve` gets the socket and the peer's address."""
    while True:
        Thread(target=serve, args=server.accept(), daemon=True).start()


def plain(host: str) -> str:
    """A client's address, without the prefix that an IPv6 socket gives to IPv4."""
    return host.removeprefix('::ffff:')


def host_port(host: str, port: int) -> str:
    host = plain(host)
    return f'[{host}]:{port}' if ':' in host else f'{host}:{port}'
