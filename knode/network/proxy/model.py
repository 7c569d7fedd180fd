"""Data shared by the planner and the data path: frontends, their backends, and the balancing policy."""

from dataclasses import dataclass

from kcore.ip import IPV4, IPV6, IPRange, ip_address, join_address

Address = tuple[str, int]
LOCALHOST = '127.0.0.1'
LOCALHOSTS = (LOCALHOST, '::1')
POD_KEY_PREFIX = 'pod '
"""The prefix that marks a pod's key in places that otherwise hold a Service's key."""
MACHINE_IPV6 = IPV6.range('::/16')
"""The IPv6 addresses that may lead to the machine's localhost: `::`, `::1` and the mapped ones."""
MACHINE = IPV4.range('127.0.0.0/10')
"""The machine's own loopback addresses. The rest of 127.0.0.0/8 belongs to clusters."""


@dataclass(frozen=True, slots=True, order=True)
class Frontend:
    """An address at which clients reach a Service."""

    protocol: str
    ip: str
    port: int
    on_node: bool = False
    """Whether the address is in the network namespace of a private node."""

    def __str__(self) -> str:
        return f'{join_address(self.ip, self.port)}/{self.protocol}'


@dataclass(frozen=True, slots=True, order=True)
class Backend:
    """An endpoint to which the proxy relays clients."""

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
    """The backends of a frontend, and the rules for choosing among them."""

    service: str
    """The Service's `namespace/name`."""
    port_name: str
    """The port's upstream name, `namespace/name:port`. Frontends with the same name share session affinity."""
    backends: tuple[Backend, ...]
    affinity_s: int = 0
    """How long a client keeps its backend after its last connection; 0: none is kept."""
    near: bool = False
    """Whether only backends on the client's own node are used (internalTrafficPolicy Local)."""
    sources: tuple[IPRange, ...] = ()
    """Allowed source ranges; empty: all."""
    pods_only: bool = False
    """Whether the frontend is only for pods with their own network, and not for programs of the machine."""
    preferred: tuple[Backend, ...] = ()
    """The backends of all nodes, if a pod gets those of its own node (PreferSameNode).

    `backends` is the choice for this agent's node, but any agent of a machine may accept a pod on its network.
    """
    for_pods: tuple[Backend, ...] = ()
    """The backends for this node's pods, if `backends` has only the local ones (externalTrafficPolicy Local)."""
    masquerades: bool = False
    """Whether a backend sees each client as its node (externalTrafficPolicy Cluster)."""

    @property
    def destination(self) -> str:
        """By what a client's connections are counted at a limit: the Service, or else the address that it dials."""
        return self.service or self.backends[0].ip

    @property
    def depends_on_client(self) -> bool:
        """Whether the client's address has a part in the choice of a backend."""
        return bool(self.affinity_s or self.near or self.sources)

    def allows(self, client: str) -> bool:
        if not self.sources:
            return True
        address = ip_address(client)
        return any(address in network for network in self.sources)


@dataclass(frozen=True, slots=True)
class Health:
    """What a Service's health check port reports to load balancers."""

    service: str
    local: int
    """The number of ready endpoints on this node."""


@dataclass(frozen=True, slots=True)
class Plan:
    """The frontends and health check ports that a node serves for one Service."""

    targets: dict[Frontend, Target]
    """The target of each frontend. Frontends without a backend are left out, so their clients are refused."""
    health: dict[int, Health]
    """The health reports, by healthCheckNodePort."""
    namespace: str = ''
    """The namespace whose share of the node's frontends this plan uses."""
    allocated: frozenset[Frontend] = frozenset()
    """The frontends allocated to this Service, with or without backends. No external IP or host port may take them."""
    warnings: tuple[str, ...] = ()
    """What is not served, and why."""


NOTHING = Plan({}, {})


def namespace_in(key: str) -> str:
    """The namespace in the key of a Service, a pod or an offer; empty if the key names none."""
    return key.removeprefix(POD_KEY_PREFIX).rpartition('/')[0]


def egress_peer(frontend: Frontend, backend: Backend, cluster_dns: str) -> Address:
    """What egress rules must allow for a relayed client: the backend, but the name servers by their Service."""
    return (frontend.ip, frontend.port) if frontend.ip == cluster_dns else backend.address
