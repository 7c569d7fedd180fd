"""Plans the frontends of a Service and their backends, from its EndpointSlices and the node's facts. Pure.

Source: pkg/proxy/serviceport.go.
Differs: the node of a ClusterIP's client is derived from its address, since the agents of one machine listen
together; a client without an address of a pod may use every node of the machine (`Target.near`, `near`).
"""

import contextlib
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from functools import cache
from itertools import islice

from kcore.contracts import clusterdns
from kcore.contracts.balancer import entries_of, shifted_ports
from kcore.contracts.nat64 import in_family, is_translated, to_ipv4_if_nat64
from kcore.contracts.private import NODE_PREFIX, PublishedPort
from kcore.ip import (
    FAMILIES,
    IPV4,
    IPV4_LOOPBACK_PREFIX,
    IPV6,
    Family,
    IPRange,
    canonical_address,
    family_of,
    ip_range,
    join_address,
    of_family,
    parse_ip,
    within,
)
from kcore.meta.addresses import cluster_ips, pod_ips
from kcore.meta.objects import Obj, annotations_of, is_pod_finished, is_pod_ready, key_of, labels_of, namespace_of
from kcore.meta.podresources import long_running
from knode.network.proxy import ingress
from knode.network.proxy.endpoints import Offered, Slices, anywhere, for_own_node, on_each_node
from knode.network.proxy.model import (
    LOCALHOST,
    LOCALHOSTS,
    MACHINE,
    MACHINE_IPV6,
    NOTHING,
    POD_KEY_PREFIX,
    Address,
    Backend,
    Frontend,
    Health,
    Plan,
    Target,
)

SERVICE_LABEL = 'kubernetes.io/service-name'
AVOIDED_LABELS = frozenset({'service.kubernetes.io/service-proxy-name', 'service.kubernetes.io/headless'})
"""kube-proxy ignores the Services and EndpointSlices that have one of these labels."""
ZONE_LABEL = 'topology.kubernetes.io/zone'
RANGES_ANNOTATION = 'service.beta.kubernetes.io/load-balancer-source-ranges'
EXTERNAL = frozenset({'NodePort', 'LoadBalancer'})
AFFINITY_S = 10_800
ANY_ADDRESS = '0.0.0.0'  # noqa: S104 — a host port without an address of its own
API_SERVICE = 'default/kubernetes'
"""The API's Service, which may lead pods to the machine's localhost and to components."""
SYSTEM = 'kube-system'
"""The only namespace whose other Services may lead pods to the machine's localhost and to components."""
DNS_SERVICE = f'{clusterdns.NAMESPACE}/{clusterdns.SERVICE}'
AGENT = 'node agent'
"""The owner of the frontends that lead to the agent's API."""
FRONTENDS_MAX = 4_096
"""Most frontends of one Service, counting each port at each of its addresses."""
PAIRS_MAX = 50_000
"""Most pairs of a frontend and an endpoint or source range in one Service. The first frontend is always served."""


@dataclass(frozen=True, slots=True)
class NodeFacts:
    """The settings and addresses of a node that the plans of Services depend on."""

    node: str
    address: str
    """The node's address on the machine's network, at which its node ports are served."""
    zone: str = ''
    api_balancer: tuple[str, int] | None = None
    servers: tuple[str, ...] = ()
    """The nodes whose machines run the ingress proxy; empty if this machine does."""
    reserved: frozenset[Address] = frozenset()
    """Where the components of this machine listen."""
    private: tuple[str, ...] = ()
    """The addresses of the node's own network; empty if it has none."""
    agent_ports: tuple[int, ...] = ()
    """The ports of the agent's API at `address`."""
    published: tuple[PublishedPort, ...] = ()
    api_address: str = ''
    """The private address that stands for the API servers of localhost; empty if the cluster has no private ones."""
    api_port: int = 0
    """The port of a private node's addresses that leads to the API, as on a control-plane node; 0 if none does."""
    name_server: Address | None = None
    """Where this agent answers DNS queries."""
    dns_relays: tuple[tuple[str, Backend], ...] = ()
    """The address at which pods reach the machine's name servers through this agent, with each protocol."""

    def frontend(self, protocol: str, ip: str, port: int) -> Frontend:
        return Frontend(protocol, ip, port, on_node=ip in self.private)

    def stands_for_api(self, server: Backend) -> bool:
        """Whether the agent must relay this endpoint of the API. Pods reach their own machine's server without that."""
        return server.ip == self.api_address or (is_translated(server.ip) and not self.is_reserved(*server.address))

    def is_reserved(self, ip: str, port: int) -> bool:
        """Whether a component of the cluster listens at the address.

        A machine's nodes share their ports within a /16.
        """
        if ip in self.private:
            return port in self.agent_ports
        ip = to_ipv4_if_nat64(ip)
        sibling = ip.startswith(IPV4_LOOPBACK_PREFIX) and ip.split('.')[:2] == self.address.split('.')[:2]
        return (ip, port) in self.reserved or (sibling and (self.address, port) in self.reserved)


def published(ports: Iterable[PublishedPort], protocol: str, target: int) -> list[Frontend]:
    """The ports of the machine that `--publish` leads to this port."""
    return [Frontend(protocol, p.ip, p.port) for p in ports if (p.protocol, p.target) == (protocol, target)]


def agent_ports(facts: NodeFacts) -> Plan:
    """Plan the agent's API at the address of a private node, where pods look for it, and its relay for DNS."""
    targets = {f: target for port in facts.agent_ports for f, target in _to_agent(facts, AGENT, port).items()}
    for protocol, relay in facts.dns_relays:
        targets[Frontend(protocol, *relay.address)] = Target(AGENT, f'{AGENT}:dns/{protocol}', (relay,), pods_only=True)
    return Plan(targets, {}, SYSTEM, frozenset(targets))


def _to_agent(facts: NodeFacts, owner: str, port: int) -> dict[Frontend, Target]:
    target = Target(owner, f'{owner}:{port}', (Backend(facts.address, port),))
    return {facts.frontend('TCP', ip, port): target for ip in facts.private}


def plan(service: Obj, slices: Iterable[Obj], facts: NodeFacts) -> Plan:
    """Plan a Service's frontends from its EndpointSlices, which may come in any order."""
    spec = service['spec']
    address = spec.get('clusterIP')
    if spec.get('type') == 'ExternalName' or address in {None, '', 'None'} or not _is_watched(service):
        return NOTHING
    return _Planner(service, [*filter(_is_watched, slices)], facts).plan()


def _is_watched(obj: Obj) -> bool:
    return AVOIDED_LABELS.isdisjoint(labels_of(obj))


class _Planner:
    """Builds the plan of one Service."""

    def __init__(self, service: Obj, slices: list[Obj], facts: NodeFacts) -> None:
        self._service = service
        self._spec = service['spec']
        self._cluster_ips = {family_of(ip): ip for ip in cluster_ips(service)}
        self._slices = {family: Slices(slices, family) for family in self._cluster_ips}
        self._of_machine = IPV4 if IPV4 in self._cluster_ips else IPV6
        """The family of the endpoints behind the machine's addresses, which are IPv4 for every Service."""
        self._facts = facts
        self._key = key_of(service)
        spec = service['spec']
        self._external = [canonical_address(ip) for ip in spec.get('externalIPs') or () if parse_ip(ip)]
        entries = entries_of(service) if spec.get('type') in EXTERNAL else []
        served = (e for e in entries if parse_ip(e.get('ip') or '') and e.get('ipMode', 'VIP') == 'VIP')
        self._balancers = {canonical_address(entry['ip']): shifted_ports(entry) for entry in served}
        ranges = spec.get('loadBalancerSourceRanges') or annotations_of(service).get(RANGES_ANNOTATION, '').split(',')
        self._sources = tuple(_networks(ranges, {IPV4, *self._cluster_ips}))
        self._is_machines = cache(_is_machines)
        self._targets: dict[Frontend, Target] = {}
        self._allocated: set[Frontend] = set()
        self._local: set[str] = set()
        self._warnings: list[str] = []

    def plan(self) -> Plan:
        spec = self._spec
        facts = self._facts
        pairs = 0
        is_private = facts.private or facts.api_address  # the former is empty until the node has its podCIDR
        if not is_private and not spec['clusterIP'].startswith(IPV4_LOOPBACK_PREFIX):
            text = 'it is outside 127.0.0.0/8; pods with their own network and port-forward can'
            self._warnings.append(f'this machine cannot reach {spec["clusterIP"]}: {text}')
        for count, (frontend, target, endpoints, allocated) in enumerate(self._frontends()):
            pairs += endpoints + len(target.sources)
            if count >= FRONTENDS_MAX or (count and pairs > PAIRS_MAX):
                self._warnings.insert(
                    0,
                    f'{frontend} and all later ports are not served: a Service may have {FRONTENDS_MAX} frontends '
                    f'(ports times addresses), and {PAIRS_MAX} pairs of a frontend and an endpoint or source range',
                )
                break
            if self._is_free(frontend):
                if allocated:
                    self._allocated.add(frontend)
                if target.backends or target.for_pods:
                    self._targets.setdefault(frontend, target)
        if not any(slices.exist for slices in self._slices.values()):
            relayed = islice(self._of_ingress(), FRONTENDS_MAX)
            self._targets = {f: t for f, t in relayed if parse_ip(f.ip) and not facts.is_reserved(f.ip, f.port)}
        health = {}
        port = Frontend('TCP', facts.address, spec.get('healthCheckNodePort') or 0)
        asked = port.port and spec.get('type') == 'LoadBalancer' and spec.get('externalTrafficPolicy') == 'Local'
        if asked and self._is_free(port):
            self._allocated.add(port)
            health[port.port] = Health(self._key, len(self._local))
            self._targets |= _to_agent(facts, self._key, port.port)
        return Plan(self._targets, health, namespace_of(self._service), frozenset(self._allocated), (*self._warnings,))

    def _of_ingress(self) -> Iterator[tuple[Frontend, Target]]:
        facts = self._facts
        yield from ingress.targets(self._service, facts.servers, private=bool(facts.private))
        for protocol, port, target in ingress.entrances(self._service, facts.servers, private=bool(facts.private)):
            yield from ((frontend, target) for frontend in published(facts.published, protocol, port))

    def _is_free(self, frontend: Frontend) -> bool:
        reserved = self._facts.is_reserved(frontend.ip, frontend.port)
        if reserved:
            self._warnings.append(_reserved(frontend))
        return not reserved

    def _frontends(self) -> Iterator[tuple[Frontend, Target, int, bool]]:
        """Yield each frontend with its target, its port's number of endpoints, and whether the cluster allocated it."""
        for entry in self._spec.get('ports') or ():
            protocol = entry.get('protocol') or 'TCP'
            for family, slices in self._slices.items():
                offered = slices.of(entry)
                for ip, number, target, allocated in self._addresses(entry, family, offered):
                    if family is (self._of_machine if family_of(ip) is IPV4 else IPV6):
                        yield self._facts.frontend(protocol, ip, number), target, len(offered), allocated

    def _addresses(self, entry: Obj, family: Family, offered: Offered) -> list[tuple[str, int, Target, bool]]:
        """The addresses of a port, each with its target among the endpoints of one family."""
        spec = self._spec
        facts = self._facts
        port = entry['port']
        protocol = entry.get('protocol') or 'TCP'
        inside, outside, shared = self._routes(entry, family, offered)
        cluster_ip = self._cluster_ips[family]
        found = [(cluster_ip, port, inside, True)] if family.is_address(cluster_ip) else []
        if self._key == API_SERVICE:
            advertised = filter(facts.stands_for_api, inside.backends)
            found += [(b.ip, b.port, replace(inside, backends=(b,)), True) for b in advertised]
            if facts.private and facts.api_port:
                found += [(ip, facts.api_port, inside, True) for ip in (facts.address, *facts.private)]
        if spec.get('type') in EXTERNAL and entry.get('nodePort') and IPV4.is_address(facts.address):
            found += [
                (ip, entry['nodePort'], outside, True) for ip in (facts.address, of_family(family, facts.private)) if ip
            ]
            found += [(f.ip, f.port, shared, False) for f in published(facts.published, protocol, entry['nodePort'])]
        for ip, shifted in self._balancers.items():
            # Clients of a loopback address are pods or run on a node. For those kube-proxy ignores policy Local.
            target = shared if to_ipv4_if_nat64(ip).startswith(IPV4_LOOPBACK_PREFIX) else outside
            target = replace(target, sources=target.sources or self._sources)
            found += [(ip, number, target, True) for number in sorted({port, shifted.get(port) or port})]
        if self._balancers:
            target = replace(shared, sources=shared.sources or self._sources)
            found += [(f.ip, f.port, target, False) for f in published(facts.published, protocol, port)]
        return found + [(ip, port, outside, False) for ip in self._external if family_of(ip) is family]

    def _routes(self, entry: Obj, family: Family, offered: Offered) -> tuple[Target, Target, Target]:
        """A port's three targets: from its ClusterIP, from outside, and from outside to all backends."""
        spec = self._spec
        facts = self._facts
        key = self._key
        name = f'{key}:{entry["name"]}' if entry.get('name') else key
        sources = self._clients(name, offered)
        if family is not self._of_machine:  # each family has its own session affinity
            name += f'/{family}'
        backends = anywhere(offered, facts.zone, facts.node)
        if key == DNS_SERVICE and facts.name_server and [b.ip for b in backends] == [facts.api_address]:
            # Upstream's API server refuses the agents' loopback addresses as endpoints, so this one stands for them.
            host, port = facts.name_server
            backends = (Backend(in_family(family, host), port, facts.node),)
        inside = outside = shared = Target(key, name, backends, _affinity_s(spec), sources=sources)
        if spec.get('internalTrafficPolicy') == 'Local':
            inside = replace(shared, backends=on_each_node(offered), near=True)
        else:
            preferred = for_own_node(offered)
            if preferred:
                inside = replace(shared, preferred=preferred)
        if spec.get('externalTrafficPolicy') == 'Local':
            local = [pair for pair in offered if pair[0].node == facts.node]
            outside = replace(shared, backends=on_each_node(local), for_pods=backends)
            # Terminating endpoints serve, but do not count: a load balancer shall turn away before they have ended.
            self._local.update(e.ip for e, _ in local if e.ready and family is self._of_machine)
        else:
            outside = shared = replace(shared, masquerades=True)
        if key == API_SERVICE:
            inside = replace(inside, backends=tuple(map(self._to_api, inside.backends)))
        return inside, outside, shared

    def _to_api(self, backend: Backend) -> Backend:
        local = (LOCALHOST, backend.port) if backend.ip == self._facts.api_address else None
        return replace(backend, via=self._facts.api_balancer or local)

    def _clients(self, name: str, offered: Offered) -> tuple[IPRange, ...]:
        """A port's allowed source ranges: only the machine's, if it leads to localhost or a component; else empty."""
        if self._key == API_SERVICE or namespace_of(self._service) == SYSTEM:
            return ()
        ports = {port for _, port in self._facts.reserved}
        for endpoint, port in offered:
            if self._is_machines(endpoint.ip) or (port in ports and self._facts.is_reserved(endpoint.ip, port)):
                self._warnings.append(
                    f'only programs of the machine reach {name}: its endpoint {join_address(endpoint.ip, port)} '
                    "is on the machine's localhost, or is a component of the cluster"
                )
                return (MACHINE,)
        return ()


def _is_machines(ip: str) -> bool:
    """Whether a connection to this address may end at the machine's localhost, as one to 0.0.0.0 does."""
    ip = to_ipv4_if_nat64(ip)
    return not parse_ip(ip) or ip == ANY_ADDRESS or within(ip, (MACHINE, MACHINE_IPV6))


def _reserved(frontend: Frontend) -> str:
    return f'{frontend} is not served: a component of the cluster has this port'


def usable_addresses(port_name: str, slices: Iterable[Obj]) -> list[tuple[str, int]]:
    """The endpoints of a TCP or UDP port for a client that belongs to no node, such as the ingress."""
    pieces = [*slices]
    for family in FAMILIES:
        known = Slices(pieces, family)
        offered = known.of({'name': port_name}) or known.of({'name': port_name, 'protocol': 'UDP'})
        if offered:
            return [backend.address for backend in anywhere(offered)]
    return []


def host_ports(
    pod: Obj, facts: NodeFacts, *, own: bool = False, has_address: Callable[[str], bool] = lambda ip: True
) -> Plan:
    """Plan the host ports of a pod of this node.

    own: the pod has its own network. For other pods, ports are forwarded only while the pod is ready, and never to the
    same number: a program that binds all addresses could not take a port that the agent has. has_address: whether the
    machine has an address. At any other, a host port would catch the traffic of pods.
    """
    addresses = pod_ips(pod)
    if not addresses or pod['spec'].get('hostNetwork') or not (own or is_pod_ready(pod)) or is_pod_finished(pod):
        return NOTHING
    targets: dict[Frontend, Target] = {}
    key = f'{POD_KEY_PREFIX}{key_of(pod)}'
    warnings = []
    nodes = facts.private or (facts.address,)
    # Like a kubelet, this maps no host port of a sidecar. Source: kuberuntime_sandbox.go, generatePodSandboxConfig.
    ports = (p for container in pod['spec'].get('containers') or () for p in container.get('ports') or ())
    served = (p for p in ports if p.get('hostPort') and (own or p['hostPort'] != p['containerPort']))
    for port, ip in ((p, host) for p in served for host in _host_ips(p, nodes)):
        frontend = Frontend(port.get('protocol') or 'TCP', ip, port['hostPort'], on_node=bool(facts.private))
        if facts.private:
            is_local = ip in LOCALHOSTS
        else:
            is_local = IPV4.is_address(ip) and (
                _is_machines(ip) if ip.startswith(IPV4_LOOPBACK_PREFIX) else has_address(ip)
            )
        if ip not in nodes and not is_local:
            families = ' or '.join(family_of(node).name for node in nodes)
            warnings.append(f'{frontend} is not served: its hostIP is no {families} address of this node')
        elif facts.is_reserved(ip, frontend.port) and (ip in nodes or not facts.private):
            warnings.append(_reserved(frontend))
        else:
            address = of_family(family_of(ip), addresses) or addresses[0]
            target = Target(key, f'{key}:{frontend}', (Backend(address, port['containerPort'], facts.node),))
            targets[frontend] = target
            for outside in published(facts.published, frontend.protocol, frontend.port) if ip in nodes else ():
                if not facts.is_reserved(outside.ip, outside.port):
                    targets.setdefault(outside, target)
    return Plan(targets, {}, namespace_of(pod), warnings=(*warnings,))


def _host_ips(port: Obj, nodes: tuple[str, ...]) -> tuple[str, ...]:
    """The addresses of a host port. A wildcard means the node's address of that family, and no `hostIP` means all."""
    ip = canonical_address(port.get('hostIP') or '')
    if ip == family_of(ip).wildcard:
        return (of_family(family_of(ip), nodes) or ip,)
    return (ip,) if ip else nodes


def published_ports(pod: Obj, facts: NodeFacts) -> Plan:
    """Plan the ports of the machine that `--publish` leads to the declared ports of a `hostNetwork` pod."""
    key = f'{POD_KEY_PREFIX}{key_of(pod)}'
    targets = {
        frontend: Target(key, f'{key}:{frontend}', (Backend(facts.private[0], port['containerPort'], facts.node),))
        for container in long_running(pod['spec'])
        for port in container.get('ports') or ()
        for frontend in published(facts.published, port.get('protocol') or 'TCP', port['containerPort'])
    }
    return NOTHING if is_pod_finished(pod) else Plan(targets, {}, namespace_of(pod))


def _affinity_s(spec: Obj) -> int:
    if spec.get('sessionAffinity') != 'ClientIP':
        return 0
    client = (spec.get('sessionAffinityConfig') or {}).get('clientIP') or {}
    return int(client.get('timeoutSeconds') or AFFINITY_S)


def _networks(ranges: Iterable[str], families: set[Family]) -> Iterator[IPRange]:
    """The valid ranges of these families. As in kube-proxy, the others restrict nothing."""
    for text in ranges:
        if family_of(text) in families:
            with contextlib.suppress(ValueError):
                yield ip_range(text.strip(), strict=False)


def near(backends: Iterable[Backend], client: str, prefix: int) -> tuple[Backend, ...]:
    """The backends on the client's node, which is derived from the client's address.

    prefix:  length of an IPv4 podCIDR. A client without an address of a pod (a process of the host, or of a pod that
             did not bind its own) belongs to the machine: all backends of the machine are near.
    """
    found = on_node_of(backends, client, prefix)
    return found if found or _is_pod(client) else tuple(b for b in backends if b.ip.startswith(IPV4_LOOPBACK_PREFIX))


def on_node_of(backends: Iterable[Backend], client: str, prefix: int) -> tuple[Backend, ...]:
    """The backends of the node whose podCIDR has the client's address."""
    network = _network(client, prefix)
    nodes = {b.node for b in backends if _network(b.ip, prefix) == network}
    return tuple(b for b in backends if b.node in nodes)


def _network(address: str, prefix: int) -> int:
    family = family_of(address)
    return int(family.address(address)) >> (family.bits - (prefix if family is IPV4 else NODE_PREFIX[IPV6]))


def _is_pod(address: str) -> bool:
    return address.startswith(IPV4_LOOPBACK_PREFIX) and not address.startswith('127.0.')
