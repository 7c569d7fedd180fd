"""Computes the EndpointSlices that list the pods of a NetworkPolicy's peer group. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from kcore.contracts.peers import LABEL, NAMESPACE, Group, named_ports
from kcore.ip import IPV4, family_of
from kcore.meta.objects import Obj, is_pod_finished, labels_of, spec_of, status_of

MANAGED = {'endpointslice.kubernetes.io/managed-by': 'networkpolicy.kubeling.dev'}
PER_ENDPOINT = 100
"""The API's limit of addresses in one endpoint. With 1,000 endpoints, one slice then holds every pod of a cluster."""


def address_of(pod: Obj) -> str:
    """The pod's IP address; empty unless it belongs to this pod alone."""
    address = str(status_of(pod).get('podIP') or '')
    return '' if is_pod_finished(pod) or spec_of(pod).get('hostNetwork') or family_of(address) is not IPV4 else address


def slices(group: Group, pods: Iterable[Obj]) -> list[Obj]:
    by_port: defaultdict[int, set[str]] = defaultdict(set)
    for pod in pods:
        if group.pods.matches(labels_of(pod)):
            address = address_of(pod)
            if address:
                named = (port[2] for port in named_ports(pod) if port[:2] == (group.port, group.protocol))
                for number in named if group.port else (0,):
                    by_port[number].add(address)
    return [_slice(group, number, sorted(addresses)) for number, addresses in by_port.items()]


def _slice(group: Group, number: int, addresses: list[str]) -> Obj:
    labels = {LABEL: group.name, **MANAGED}
    return {
        'metadata': {'name': f'policy-peers-{group.name}-{number}', 'namespace': NAMESPACE, 'labels': labels},
        'addressType': 'IPv4',
        'endpoints': [{'addresses': addresses[i : i + PER_ENDPOINT]} for i in range(0, len(addresses), PER_ENDPOINT)],
        'ports': [{'name': group.port, 'protocol': group.protocol, 'port': number}] if number else [],
    }
