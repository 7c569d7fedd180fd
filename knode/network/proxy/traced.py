"""What the proxy does for traced pods: it listens where their tracers dial, and publishes direct routes."""

import socket
from dataclasses import replace
from functools import partial

from kcore.ip import IPV4, IPV4_LOOPBACK_PREFIX
from knode.network.proxy.model import Backend, Frontend, Plan, Target, egress_peer
from knode.network.proxy.route import Route
from knode.network.proxy.tcp import TcpPort
from knode.network.proxy.udp import UdpPort
from knode.network.proxy.work import Work
from knode.network.traced import TracedNetwork
from knode.node.linux import loopback


class TracedPort:
    """A frontend of a traced node. Where the machine refuses its port, it listens at the substitute for pods alone."""

    def __init__(self, network: TracedNetwork, frontend: Frontend, route: Route, work: Work) -> None:
        """Raises OSError."""
        is_tcp = frontend.protocol == 'TCP'
        address = network.real_address(frontend.ip, on_node=frontend.on_node)
        self._marks = network.marks
        kind = socket.SOCK_STREAM if is_tcp else socket.SOCK_DGRAM
        self._refusal = partial(network.map.refusal, kind, address, frontend.port)
        self._mark = loopback.moved_mark(kind, address, frontend.port)
        refusal = self._refusal() if loopback.owner_of(address) >= loopback.POD_OCTET else 0
        self.refusal = refusal if address == frontend.ip and not route.target.pods_only else 0
        """The errno for which programs of the machine do not reach the frontend, although they should; else 0."""
        real = address, loopback.substitute(frontend.port) if refusal else frontend.port
        self._permits = partial(_lets_out, network, frontend)
        route = replace(route, permits=self._permits)
        self._port = TcpPort(real, route, work) if is_tcp else UdpPort(real, route, work)
        self.is_moved = bool(refusal)
        try:
            self.is_current()
        except OSError:
            self._port.close()
            raise

    def follow(self, route: Route) -> None:
        self._port.follow(replace(route, permits=self._permits))

    def is_current(self) -> bool:
        """Whether the port is still where it belongs. It also takes over the mark of an agent that has ended."""
        if not self.is_moved:
            return True
        self._marks.add(self._mark)
        return bool(self._refusal())

    def close(self) -> None:
        self._marks.discard(self._mark)
        self._port.close()


def _lets_out(network: TracedNetwork, frontend: Frontend, client: str, backend: Backend) -> bool:
    """Whether a client's egress rules allow a backend. Its tracer has only made sure that they allow one of them."""
    is_port_of_node = frontend.on_node or loopback.owner_of(frontend.ip) == loopback.NODES
    if is_port_of_node and not network.is_local(client):  # the rules of another node's pod apply to this node's address
        return True
    return network.policies.let_out(client, frontend.protocol, egress_peer(frontend, backend, network.cluster_dns))


def _is_direct(network: TracedNetwork, frontend: Frontend, target: Target) -> bool:
    """Whether a tracer can choose the backend: over TCP, among pods, and without regard to the client."""
    if frontend.protocol != 'TCP' or target.depends_on_client:
        return False
    if any(backend.via or not IPV4.is_address(backend.ip) for backend in target.backends):
        return False
    return all(loopback.owner_of(network.map.real(backend.ip)) == loopback.POD_OCTET for backend in target.backends)


def publish_route(network: TracedNetwork, work: Work, frontend: Frontend, route: Route | None) -> None:
    """Tell the tracers a frontend's backends, and let them dial those without the agent where that is possible."""
    address = frontend.ip, frontend.port
    backends = route.target.backends if route else ()
    is_direct = (
        route is not None
        and _is_direct(network, frontend, route.target)
        and all(work.carrier_to(backend.ip) is None for backend in backends)
        and frontend.ip != network.cluster_dns  # policies know it by this address, and not by its backends
    )
    peers = [egress_peer(frontend, backend, network.cluster_dns) for backend in backends]
    network.routes.set_relayed(frontend.protocol, address, peers)
    if frontend.protocol == 'TCP':
        network.routes.set(address, peers if is_direct else (), masquerades=bool(route and route.target.masquerades))


def with_warnings(network: TracedNetwork, cluster_ip: str | None, plan: Plan) -> Plan:
    """A Service's plan, with a warning for each port of its cluster IP at which the agent must relay and cannot."""
    warnings = (
        f'traced pods cannot reach {frontend}: it needs a relay, and so a ServiceCIDR in 127.0.0.0/8'
        for frontend, target in plan.targets.items()
        if frontend.ip == cluster_ip
        and not network.map.real(frontend.ip).startswith(IPV4_LOOPBACK_PREFIX)
        and not _is_direct(network, frontend, target)
    )
    return replace(plan, warnings=(*plan.warnings, *warnings))
