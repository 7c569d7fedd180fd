"""Turns kind's configuration into the options of a local cluster. What has no equivalent is refused or named."""

import functools
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from kcore.contracts.private import PublishedPort
from kcore.ip import IPV6
from kcore.meta import names
from kubeling.cluster.compat.kind import clusters, kubeadm
from kubeling.cluster.compat.kind.config import CONTROL_PLANE, Config, Networking, Node
from kubeling.cluster.compat.kind.containerd import Registries
from kubeling.cluster.compat.kind.mounts import Mounts
from kubeling.cluster.compat.kind.releases import release_of
from kubeling.cluster.compat.nearest import Warn
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import LOCALHOST, PORTS, Layout
from kubeling.cluster.settings.model import SETTINGS
from kubeling.cluster.settings.overrides import Overrides, override

ROLE = f'node-role.kubernetes.io/{CONTROL_PLANE}'
NO_BALANCERS = 'node.kubernetes.io/exclude-from-external-load-balancers'


@dataclass(frozen=True, slots=True)
class NodePlan:
    name: str
    labels: dict[str, str]
    is_tainted: bool


@dataclass(frozen=True, slots=True)
class Plan:
    nodes: list[NodePlan]
    release: str | None
    settings: Overrides
    gates: Sequence[str] = ()
    apis: Sequence[str] = ()
    absent_workloads: Sequence[str] = ()
    """The workloads of `system` that kind would not install."""


def plan(config: Config, name: str, image: str, warn: Warn, *, is_upstream: bool = False) -> Plan:
    """Plan the cluster `name`. `image` replaces the images of the nodes. Raises ClusterError, CommandError."""
    warn = functools.cache(warn)  # a patch for all nodes gets its warnings once
    nodes = sorted(config.nodes or [Node()], key=lambda node: node.role != CONTROL_PLANE)
    if nodes[0].role != CONTROL_PLANE:
        raise ClusterError(f'nodes: there must be at least one {CONTROL_PLANE} node.')
    mounts = Mounts(nodes, warn)
    reader = kubeadm.UpstreamReader if is_upstream else kubeadm.Reader
    patched = reader(config, nodes, mounts, Layout(clusters.data_of(name)), warn).read()
    settings = Registries(warn).read(config, mounts)
    mounts.warn_of_unused(warn)
    shared_mounts, own_mounts = _shared_and_own(mounts.as_options())
    shared_flags, own_flags = _shared_and_own([node.flags for node in patched.nodes])
    settings |= override(
        published=_published(nodes, warn),
        mounts=shared_mounts,
        node_mounts=own_mounts,
        component_flags=(*patched.flags, *(f'node={flag}' for flag in shared_flags), *own_flags),
        cluster_domain=patched.domain,
        tls_sans=patched.tls_sans,
    )
    settings = Overrides({setting: value for setting, value in settings.by_name.items() if value})
    network = config.networking
    subnets = {
        'pod_subnet': patched.pod_subnet or network.pod_subnet,
        'service_subnet': patched.service_subnet or network.service_subnet,
    }
    settings |= _network(network.model_copy(update=subnets), warn)
    absent = {'kindnet': network.disable_default_cni, 'kube-proxy': network.kube_proxy_mode == 'none'}
    return Plan(
        list(_nodes(config, zip(nodes, patched.nodes, strict=True), name)),
        patched.release or release_of([image] if image else [node.image for node in nodes], warn),
        settings,
        gates=patched.gates,
        apis=patched.apis,
        absent_workloads=[workload for workload, is_absent in absent.items() if is_absent],
    )


def _shared_and_own(of_nodes: Sequence[Sequence[str]]) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """The entries that all nodes have, which a later node gets too, and the others as `node-N=ENTRY`."""
    shared = tuple(entry for entry in of_nodes[0] if all(entry in entries for entries in of_nodes))
    own = (f'node-{n}={entry}' for n, entries in enumerate(of_nodes, 1) for entry in entries if entry not in shared)
    return shared, tuple(own)


def _nodes(config: Config, nodes: Iterable[tuple[Node, kubeadm.PatchedNode]], cluster: str) -> Iterator[NodePlan]:
    counts: Counter[str] = Counter()
    for node, patched in nodes:
        counts[node.role] += 1
        name = f'{cluster}-{node.role}{counts[node.role] if counts[node.role] > 1 else ""}'
        labels = patched.labels
        for what, complaint in names.labels(labels):
            raise ClusterError(f'nodes[{(config.nodes or [node]).index(node)}].labels: {what!r}: {complaint}.')
        complaints = names.dns_subdomain(name) or names.label_value(name)
        if complaints:
            raise ClusterError(f'{name} cannot be the name of a node: {complaints[0]}.')
        is_reserved = node.role == CONTROL_PLANE and len(config.nodes) > 1
        marks = [*([ROLE] if node.role == CONTROL_PLANE else ()), *([NO_BALANCERS] if is_reserved else ())]
        yield NodePlan(name, labels | dict.fromkeys(marks, ''), is_reserved and not patched.has_own_taints)


def _published(nodes: Sequence[Node], warn: Warn) -> tuple[str, ...]:
    found = []
    for port in (port for node in nodes for port in node.extra_port_mappings):
        obstacles = {
            'SCTP is not forwarded': port.protocol == 'SCTP',
            'it has no hostPort': port.host_port <= 0,
            f'ports are published only on IPv4, not on {port.listen_address}': IPV6.is_address(port.listen_address),
        }
        why = next((text for text, applies in obstacles.items() if applies), '')
        if why:
            warn(f'extraPortMappings: containerPort {port.container_port} is ignored: {why}')
            continue
        text = f'{port.listen_address or LOCALHOST}:{port.host_port}:{port.container_port}/{port.protocol.lower()}'
        try:
            PublishedPort.parse(text)
        except ValueError:
            raise ClusterError(f'extraPortMappings: listenAddress {port.listen_address} is no IP address.') from None
        found.append(text)
    mapped = Counter(port for node in nodes for port in {one.container_port for one in node.extra_port_mappings})
    for shared in sorted(port for port, count in mapped.items() if count > 1):
        warn(f'extraPortMappings: several nodes map containerPort {shared}, and any of them may answer')
    return tuple(dict.fromkeys(found))


def _network(given: Networking, warn: Warn) -> Overrides:
    ignored = {
        'apiServerAddress': (given.api_server_address != LOCALHOST, f'the API server listens on {LOCALHOST}'),
        'disableDefaultCNI': (given.disable_default_cni, 'nodes have their own network, and run no CNI plugin'),
        'kubeProxyMode': (given.kube_proxy_mode != 'iptables', 'nodes have their own Service proxy'),
        'dnsSearch': (given.dns_search is not None, 'pods get the search domains of this machine'),
    }
    for field, (is_set, why) in ignored.items():
        if is_set:
            warn(f'networking.{field} is ignored: {why}')
    offset = PORTS['api'][0]
    bases = SETTINGS['port_base'].between
    if given.api_server_port > 0 and given.api_server_port - offset not in bases:
        raise ClusterError(f'networking.apiServerPort must be between {bases[0] + offset} and {bases[-1] + offset}.')
    settings = override(port_base=given.api_server_port - offset) if given.api_server_port > 0 else Overrides()
    if given.ip_family in {'ipv6', 'dual'}:
        settings |= override(ip_family=given.ip_family)
    if given.pod_subnet:
        settings |= override(pod_range=given.pod_subnet)
    if given.service_subnet:
        settings |= override(service_range=given.service_subnet)
    return settings
