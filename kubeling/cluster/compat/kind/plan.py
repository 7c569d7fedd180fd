"""Turns kind's configuration into the options of a local cluster. What has no equivalent is refused or named."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from kcore import goyaml
from kcore.contracts.private import Published
from kcore.meta import names
from kubeling.cluster.compat import nearest
from kubeling.cluster.compat.kind import mounts
from kubeling.cluster.compat.kind.config import CONTROL_PLANE, Config, Networking, Node
from kubeling.cluster.compat.nearest import Warn
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import LOCALHOST, PORTS
from kubeling.cluster.settings.model import SETTINGS
from kubeling.cluster.settings.overrides import Overrides, override

ROLE = f'node-role.kubernetes.io/{CONTROL_PLANE}'
NO_BALANCERS = 'node.kubernetes.io/exclude-from-external-load-balancers'
_TAG = re.compile(r'[^@]*:v?1\.(\d{1,3})\b[^/]*')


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


def plan(config: Config, name: str, image: str, warn: Warn) -> Plan:
    """Plan the cluster `name`. `image` replaces the images of the nodes. Raises ClusterError."""
    nodes = config.nodes or [Node()]
    if all(node.role != CONTROL_PLANE for node in nodes):
        raise ClusterError(f'nodes: there must be at least one {CONTROL_PLANE} node.')
    if config.containerd_config_patches or config.containerd_json_patches:
        warn('containerdConfigPatches are ignored; see --registry, --registry-mirror and --insecure-registry')
    if config.kubeadm_json_patches or any(node.kubeadm_json_patches for node in nodes):
        warn('kubeadmConfigPatchesJSON6902 are ignored: there is no kubeadm')
    settings = override(published=_published(nodes, warn), mounts=mounts.plan(nodes, warn))
    settings |= _network(config.networking, warn)
    release = _release([image] if image else [node.image for node in nodes], warn)
    return Plan(list(_nodes(config, nodes, name, warn)), release, settings)


def _nodes(config: Config, nodes: Sequence[Node], cluster: str, warn: Warn) -> Iterator[NodePlan]:
    counts: Counter[str] = Counter()
    shared = _patched_labels(config.kubeadm_config_patches, warn)
    for index, node in enumerate(nodes):
        counts[node.role] += 1
        name = f'{cluster}-{node.role}{counts[node.role] if counts[node.role] > 1 else ""}'
        step = 'InitConfiguration' if name == f'{cluster}-{CONTROL_PLANE}' else 'JoinConfiguration'
        own = _patched_labels(node.kubeadm_config_patches, warn)
        labels = node.labels | shared.get(step, {}) | own.get(step, {})
        for what, complaint in names.labels(labels):
            raise ClusterError(f'nodes[{index}].labels: {what!r}: {complaint}.')
        complaints = names.dns_subdomain(name) or names.label_value(name)
        if complaints:
            raise ClusterError(f'{name} cannot be the name of a node: {complaints[0]}.')
        is_tainted = node.role == CONTROL_PLANE and len(nodes) > 1
        marks = [*([ROLE] if node.role == CONTROL_PLANE else ()), *([NO_BALANCERS] if is_tainted else ())]
        yield NodePlan(name, labels | dict.fromkeys(marks, ''), is_tainted)


def _patched_labels(patches: Sequence[str], warn: Warn) -> dict[str, dict[str, str]]:
    """The kubelet's `node-labels` by the kind of patch. kind's guide to ingress sets a label this way."""
    found: dict[str, dict[str, str]] = {}
    for text in patches:
        try:
            patch = goyaml.load_settings(text)
        except goyaml.ERRORS as e:
            raise ClusterError(f'{goyaml.complaint(e, "kubeadmConfigPatches")}.') from None
        if not isinstance(patch, dict):
            raise ClusterError('kubeadmConfigPatches: each patch must be a map.')
        kind = str(patch.pop('kind', 'a patch'))
        for field, value in _leaves({key: value for key, value in patch.items() if key != 'apiVersion'}):
            if field == 'nodeRegistration.kubeletExtraArgs.node-labels':
                pairs = (pair.strip().partition('=') for pair in str(value).split(',') if pair.strip())
                found[kind] = {key: label for key, _, label in pairs}
            else:
                warn(f'kubeadmConfigPatches: {field} of {kind} is ignored: there is no kubeadm')
    return found


def _leaves(tree: dict[Any, Any], depth: int = 3) -> Iterator[tuple[str, Any]]:
    """The values of a patch by their paths. kubeadm's v1beta4 has lists of names and values in place of maps."""
    for key, value in tree.items():
        below = value
        if isinstance(value, list) and value and all(isinstance(item, dict) and 'name' in item for item in value):
            below = {str(item['name']): item.get('value', '') for item in value}
        if isinstance(below, dict) and depth > 1:
            yield from ((f'{key}.{path}', leaf) for path, leaf in _leaves(below, depth - 1))
        else:
            yield str(key), value


def _release(images: Sequence[str], warn: Warn) -> str | None:
    asked: dict[int, str] = {}
    for image in filter(None, images):
        found = _TAG.fullmatch(image)
        if found:
            asked.setdefault(int(found[1]), image)
        else:
            warn(f'the image {image} is ignored: its tag names no release of Kubernetes')
    if not asked:
        return None
    minor = max(asked)
    if len(asked) > 1:
        warn(f'the images name several releases; all nodes get that of {asked[minor]}')
    return nearest.release(minor, f'the image {asked[minor]}', warn)


def _published(nodes: Sequence[Node], warn: Warn) -> tuple[str, ...]:
    found = []
    for port in (port for node in nodes for port in node.extra_port_mappings):
        if port.host_port <= 0 or port.protocol == 'SCTP':
            why = 'SCTP is not forwarded' if port.protocol == 'SCTP' else 'it has no hostPort'
            warn(f'extraPortMappings: containerPort {port.container_port} is ignored: {why}')
            continue
        text = f'{port.listen_address or LOCALHOST}:{port.host_port}:{port.container_port}/{port.protocol.lower()}'
        try:
            Published.parse(text)
        except ValueError:
            raise ClusterError(f'extraPortMappings: listenAddress {port.listen_address} is no IPv4 address.') from None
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
