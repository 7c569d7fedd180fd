"""Data shared by the planner and the data path: frontends, their backends, and the balancing policy."""

from __future__ import annotations

import ipaddress
from dataclasses import dataclass

Address = tuple[str, int]
LOOPBACK = '127.'
POD = 'pod '
"""Before the key of a pod, where that of a Service could stand."""
MACHINE = ipaddress.IPv4Network('127.0.0.0/10')
"""The machine's own loopback addresses. The rest of 127.0.0.0/8 belongs to clusters (`kctl.local.layout`)."""


@dataclass(frozen=True, slots=True, order=True)
class Frontend:
    """Where a Service is reached."""

    protocol: str
    ip: str
    port: int

    def __str__(self) -> str:
        return f'{self.ip}:{self.port}/{self.protocol}'


@dataclass(frozen=True, slots=True, order=True)
class Backend:
    ip: str
    port: int
    node: str = ''
    via: Address | None = None
    """A balancer to connect to instead. Policies still see `ip`."""
    through: str = ''
    """The node of another machine whose agent makes the connection. Empty: `ip` decides."""

    @property
    def address(self) -> Address:
        return self.ip, self.port


@dataclass(frozen=True, slots=True)
class Target:
    """Where a frontend leads."""

    service: str
    """`namespace/name`."""
    port_name: str
    """`namespace/name:port`, as upstream names a port of a Service: frontends of one share their clients' affinity."""
    backends: tuple[Backend, ...]
    affinity_s: int = 0
    """How long a client keeps its backend after its last connection; 0: none is kept."""
    near: bool = False
    """Only backends of the client's own node (internalTrafficPolicy Local)."""
    sources: tuple[ipaddress.IPv4Network, ...] = ()
    """Allowed source ranges; empty: all."""
    pods_only: bool = False
    """Only pods with their own network reach it: the agent does not listen on the machine."""

    def allows(self, client: str) -> bool:
        if not self.sources:
            return True
        address = ipaddress.IPv4Address(client)
        return any(address in network for network in self.sources)


@dataclass(frozen=True, slots=True)
class Health:
    """What a load balancer hears at a Service's health check port."""

    service: str
    local: int
    """Endpoints of this node that serve."""


@dataclass(frozen=True, slots=True)
class Plan:
    """One Service's part."""

    targets: dict[Frontend, Target]
    """Frontends without a backend are not in it: who connects there is refused."""
    health: dict[int, Health]
    """By healthCheckNodePort."""
    namespace: str = ''
    """Whose share of the node's frontends it uses."""
    allocated: frozenset[Frontend] = frozenset()
    """What the cluster has given to this Service, with or without backends. No external IP or host port takes it."""
    warnings: tuple[str, ...] = ()
    """What is not served, and why."""


NOTHING = Plan({}, {})


def namespace_in(key: str) -> str:
    """key: of a Service, a pod or an offer. Empty if it names none."""
    return key.removeprefix(POD).rpartition('/')[0]


def is_ipv4(text: str) -> bool:
    """In the usual form only. A socket would also take `0`, `127.1` or a name."""
    try:
        return bool(ipaddress.IPv4Address(text))
    except ValueError:
        return False
