"""Computes the EndpointSlices that list the pods of a NetworkPolicy's peer group. Pure."""

from collections import defaultdict
from collections.abc import Iterable

from kcore.contracts.peers import NAMESPACE, PEER_GROUP_LABEL, Group, named_ports
from kcore.ip import IPV4, Family, family_of
from kcore.meta.addresses import pod_ips
from kcore.meta.objects import Obj, is_pod_finished, labels_of, spec_of

MANAGED = {'endpointslice.kubernetes.io/managed-by': 'networkpolicy.kubeling.dev'}
PER_ENDPOINT = 100
"""The API's limit of addresses in one endpoint. With 1,000 endpoints, one slice then holds every pod of a cluster."""


def addresses_of(pod: Obj) -> list[str]:
    """The pod's IP addresses; none unless they belong to this pod alone."""
    return [] if is_pod_finished(pod) or spec_of(pod).get('hostNetwork') else pod_ips(pod)


def slices(group: Group, pods: Iterable[Obj]) -> list[Obj]:
    members: defaultdict[tuple[Family, int], set[str]] = defaultdict(set)
    for pod in pods:
        if group.pods.matches(labels_of(pod)):
            for address in addresses_of(pod):
                named = (port[2] for port in named_ports(pod) if port[:2] == (group.port, group.protocol))
                for number in named if group.port else (0,):
                    members[family_of(address), number].add(address)
    return [_slice(group, family, number, sorted(addresses)) for (family, number), addresses in members.items()]


def _slice(group: Group, family: Family, number: int, addresses: list[str]) -> Obj:
    suffix = '' if family is IPV4 else '-ipv6'
    labels = {PEER_GROUP_LABEL: group.name, **MANAGED}
    return {
        'metadata': {'name': f'policy-peers-{group.name}-{number}{suffix}', 'namespace': NAMESPACE, 'labels': labels},
        'addressType': family.name,
        'endpoints': [{'addresses': addresses[i : i + PER_ENDPOINT]} for i in range(0, len(addresses), PER_ENDPOINT)],
        'ports': [{'name': group.port, 'protocol': group.protocol, 'port': number}] if number else [],
    }
