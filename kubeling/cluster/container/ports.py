"""The ports that Docker or Podman publishes for a cluster in a container.

Each has the same loopback address inside and outside.
"""

import errno
import socket
from collections.abc import Collection, Iterable
from typing import NamedTuple

from kcore.contracts.private import PublishedPort
from kcore.ip import is_loopback, join_address
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import PORT_BASE_MAX
from kubeling.cluster.settings.overrides import override

RELAY_PORT_BASE = 61_000
"""The relay listens from here on, in the order of `of`. Linux takes its ephemeral ports from below."""


class Port(NamedTuple):
    host: str
    number: int
    protocol: str = 'tcp'

    def is_taken(self) -> bool:
        """Whether a program of this machine has the port. Docker may bind a low port that this user may not."""
        with socket.socket(type=socket.SOCK_DGRAM if self.protocol == 'udp' else socket.SOCK_STREAM) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, self.protocol == 'tcp')
            try:
                probe.bind((self.host, self.number))
            except OSError as e:
                return e.errno == errno.EADDRINUSE
        return False


def of(layout: Layout) -> list[Port]:
    """The ports of a cluster. The registry's is always there, since a saved cluster may turn it on.

    Raises ClusterError.
    """
    found = [Port(*layout.address('api', 1)), Port(*layout.address('registry', 1))]
    found += [Port(*layout.address('store', n + 1)) for n in range(layout.settings.stores)]
    for ip, port, _, protocol in map(PublishedPort.parse, layout.settings.published):
        if not is_loopback(ip):
            raise ClusterError(f'--publish: a cluster in a container publishes ports only on loopback, not on {ip}.')
        found.append(Port(ip, port, protocol.lower()))
    return list(dict.fromkeys(found))


def free_base(layout: Layout) -> int:
    """The first port base, from the layout's on, whose ports are free. Raises ClusterError."""
    for base in range(layout.port_base, PORT_BASE_MAX + 1, 100):
        moved = layout.changed(override(port_base=base, published=(), registry_port=0))
        if not any(port.is_taken() for port in of(moved)):
            return base
    raise ClusterError('no port base is free.')


def require_free(ports: Iterable[Port], but: Collection[Port]) -> None:
    for port in ports:
        if port not in but and port.is_taken():
            raise ClusterError(f'the cluster needs {join_address(port.host, port.number)}, which is taken.')


def publish_options(ports: Iterable[Port]) -> list[str]:
    return [
        f'--publish={join_address(port.host, port.number)}:{relay}/{port.protocol}'
        for relay, port in enumerate(ports, RELAY_PORT_BASE)
    ]
