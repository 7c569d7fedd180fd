"""Ports that no other process takes between the moment a test chooses them and the moment its server binds them.

They lie below the kernel's ephemeral range, so no outgoing connection gets one. Test processes share them out by
binding abstract Unix sockets, which every user of the network namespace sees and which end with their process.
A server that can bind port 0 and report its port needs none of this.
"""

import contextlib
import errno
import socket
import sys
from collections.abc import Iterator
from pathlib import Path

from kcore.env import Env
from kubeling.cluster.directory.claims import claims
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings

BATCH = 50
BATCHES = (*range(11_000, 14_000, BATCH), *range(15_100, 18_000, BATCH))
LOCK_PORT_OFFSET = 20_000
PORT_BASES = range(25_500, 22_400, -100)
"""A port base for each block of addresses but the default one. Clusters that choose for themselves count upwards."""


def _reserve(name: str, port: int) -> socket.socket | None:
    """The socket that holds the name, or None if another one does. Without abstract sockets it holds a UDP port."""
    is_linux = sys.platform == 'linux'
    lock = socket.socket(socket.AF_UNIX) if is_linux else socket.socket(type=socket.SOCK_DGRAM)
    try:
        lock.bind(f'\0kubeling-tests-{name}' if is_linux else ('127.0.0.1', port + LOCK_PORT_OFFSET))
    except OSError as error:
        lock.close()
        if error.errno != errno.EADDRINUSE:
            raise
        return None
    return lock


def _is_unused(address: tuple[str, int]) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(address)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            return False
    return True


def _own_ports() -> Iterator[int]:
    for first in BATCHES:
        lock = _reserve(f'ports-{first}', first)
        if lock:
            lock.detach()  # The descriptor stays open until the process ends.
            yield from (port for port in range(first, first + BATCH) if _is_unused(('127.0.0.1', port)))


_PORTS = _own_ports()


def free_port() -> int:
    """A port that no other caller gets while this process lives. Until the caller binds it, it refuses connections."""
    port = next(_PORTS, None)
    assert port is not None, 'all ports for tests are reserved'
    return port


def free_ports(count: int) -> list[int]:
    return [free_port() for _ in range(count)]


def _has_no_cluster(base: int) -> bool:
    layout = Layout(Path(), ClusterSettings(port_base=base))
    if layout.block in {claim.block for claim in claims(Env.real())}:
        return False
    owners = ('api', 'store', 'node') if sys.platform == 'linux' else ('api', 'store')
    return all(_is_unused(layout.address(owner, 1)) for owner in owners)


@contextlib.contextmanager
def port_base() -> Iterator[int]:
    """A `--port-base` for a whole cluster: a hundred ports and a block of addresses, reserved inside the `with`."""
    for base in PORT_BASES:
        lock = _reserve(f'base-{base}', base)
        if lock:
            with lock:
                if _has_no_cluster(base):
                    yield base
                    return
    raise AssertionError('all blocks of addresses are in use')
