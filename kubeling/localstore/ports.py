"""Ports that no other process takes between the moment they are chosen and the moment a server binds them.

They lie below the kernel's ephemeral range, so no outgoing connection gets one. Processes share them out by
binding abstract Unix sockets, which every user of the network namespace sees and which end with their process.
A server that can bind port 0 and report its port needs none of this.
"""

import errno
import socket
import sys
import threading
from collections import deque
from collections.abc import Iterable, Iterator

from kcore.ports import bind_error

HOST = '127.0.0.1'
BATCH = 50
BATCHES = (*range(11_000, 14_000, BATCH), *range(15_100, 18_000, BATCH))
LOCK_PORT_OFFSET = 20_000


def reserve(name: str, port: int) -> socket.socket | None:
    """The socket that holds the name, or None if another one does. Without abstract sockets it holds a UDP port."""
    is_linux = sys.platform == 'linux'
    lock = socket.socket(socket.AF_UNIX) if is_linux else socket.socket(type=socket.SOCK_DGRAM)
    try:
        lock.bind(f'\0kubeling-tests-{name}' if is_linux else (HOST, port + LOCK_PORT_OFFSET))
    except OSError as error:
        lock.close()
        if error.errno != errno.EADDRINUSE:
            raise
        return None
    return lock


def is_unused(address: tuple[str, int]) -> bool:
    return bind_error(socket.SOCK_STREAM, *address) != errno.EADDRINUSE


def _own_ports() -> Iterator[int]:
    for first in BATCHES:
        lock = reserve(f'ports-{first}', first)
        if lock:
            lock.detach()  # The descriptor stays open until the process ends.
            yield from range(first, first + BATCH)


_NEW = _own_ports()
_GIVEN_BACK = deque[int]()
_LOCK = threading.Lock()


def free_port() -> int:
    """A port that no other caller gets. Until the caller binds it, it refuses connections. Raises OSError."""
    with _LOCK:
        while port := _GIVEN_BACK.popleft() if len(_GIVEN_BACK) > BATCH else next(_NEW, 0):
            if is_unused((HOST, port)):
                return port
    raise OSError(errno.EADDRINUSE, f'other processes have reserved all ports from {BATCHES[0]} to {BATCHES[-1]}')


def free_ports(count: int) -> list[int]:
    return [free_port() for _ in range(count)]


def give_back(ports: Iterable[int]) -> None:
    """Let this process use the ports again, but not at once: a forgotten client would reach the next server."""
    _GIVEN_BACK.extend(ports)
