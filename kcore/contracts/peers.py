"""Peer groups: the pods that a selector of a NetworkPolicy names.

A node may read only its own pods. So a controller publishes the addresses of each group as EndpointSlices in
kube-system. A group's name is a hash of its definition: equal selectors share it, and an edited policy never meets the
addresses of its previous version.
"""

import hashlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

import orjson

from kcore.contracts import nat64
from kcore.contracts.balancer import INGRESS_CLIENT
from kcore.contracts.clusterdns import PORT
from kcore.ip import IPV4, IPV4_LOOPBACK, IPV6, IPRange, covers, family_of
from kcore.meta.names import NAME_LABEL
from kcore.meta.objects import Obj, labels_of, namespace_of, spec_of
from kcore.meta.selectors import EVERYTHING, LabelSelector, from_label_selector, from_labels

NAMESPACE = 'kube-system'
PEER_GROUP_LABEL = 'kubeling.dev/policy-peers'
"""The EndpointSlice label that names its peer group. It is also the name of the index `group_of`."""
OWN_NETWORK = 'kubeling.dev/OwnNetwork'
"""Pod condition. The agent sets it to False when a policy selects a pod on the machine's network."""
NOT_ENFORCED = 'NetworkPolicyNotEnforced'
ANYWHERE: tuple[Obj, ...] = ({'ipBlock': {'cidr': '0.0.0.0/0'}}, {'ipBlock': {'cidr': '::/0'}})
"""The peers of a rule that names none."""
INGRESS_ALIAS = '192.0.0.8'
"""Stands for INGRESS_CLIENT on upstream's API server, which refuses loopback endpoints. It is RFC 7600's dummy."""
NAMED_PAIRS_MAX = 1000
"""The most pairs of a peer and a named port in a policy's egress rules. A peer counts once for each KiB."""
_STAND_INS = {
    IPV4: (IPV4_LOOPBACK, tuple(map(IPV4.range, ('10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16')))),
    IPV6: (nat64.RANGE, (IPV6.range('fd00::/8'),)),
}
"""The range in which pods meet the machine, and the private ranges in which a real cluster has its machines."""


def ranges_of(block: Obj) -> tuple[IPRange, list[IPRange]]:
    """The range of an ipBlock, and its exceptions. Raises ValueError.

    A block that leaves out a private range leaves out the machine too, although that has loopback addresses.
    """
    cidr = block.get('cidr') or ''
    family = family_of(cidr)
    whole, *exceptions = (family.range(text, strict=False) for text in (cidr, *(block.get('except') or ())))
    machine, private = _STAND_INS[family]
    if any(covers(exception, network) for exception in exceptions for network in private):
        exceptions.append(machine)
    return whole, exceptions


@dataclass(frozen=True, slots=True)
class Group:
    """The set of pods that a peer of a NetworkPolicy selects."""

    namespaces: LabelSelector = EVERYTHING
    pods: LabelSelector = EVERYTHING
    port: str = ''
    """If set, the group has only pods with a port of this name.
    There is one slice for each number that the name has."""
    protocol: str = ''

    @property
    def name(self) -> str:
        text = f'{self.namespaces}|{self.pods}|{self.port}|{self.protocol}'
        return hashlib.sha256(text.encode()).hexdigest()[:32]

    @staticmethod
    def of(peer: Obj, namespace: str) -> Group:
        """The group for a peer of a policy in `namespace`. For an ipBlock, it is all pods."""
        if peer.get('ipBlock'):
            return Group()
        selector = peer.get('namespaceSelector')
        own = from_labels({NAME_LABEL: namespace})
        pods = from_label_selector(peer.get('podSelector') or {})
        return Group(own if selector is None else from_label_selector(selector), pods)

    def at(self, port: Obj) -> Group:
        return replace(self, port=port['port'], protocol=protocol_of(port))


def built_in(cluster_dns: str, *, aliased: bool = False) -> tuple[Obj, Obj]:
    """The name servers and the ingress as pods of kube-system, which is how policies written elsewhere name them."""
    ports = [{'name': n, 'protocol': p, 'containerPort': PORT} for n, p in (('dns', 'UDP'), ('dns-tcp', 'TCP'))]
    dns = {
        'metadata': {'labels': {'k8s-app': 'kube-dns'}},
        'spec': {'containers': [{'ports': ports}]},
        'status': {'podIP': cluster_dns},
    }
    labels = {'app.kubernetes.io/name': 'kubeling-ingress'}
    return dns, {'metadata': {'labels': labels}, 'status': {'podIP': INGRESS_ALIAS if aliased else INGRESS_CLIENT}}


def named_pairs(egress: Iterable[Obj] | None) -> int:
    """How many groups the named ports of egress rules need: one per peer and port. A large peer counts once per KiB."""
    return sum(
        named * sum(1 + len(orjson.dumps(peer)) // 1024 for peer in rule.get('to') or [{}])
        for rule in egress or ()
        if (named := sum(map(is_named, rule.get('ports') or ())))
    )


def rules_of(policy: Obj, direction: str) -> Iterator[tuple[list[Obj], list[Obj]]]:
    """Peers and ports of each rule for `Ingress` or `Egress`. A rule without peers gets ANYWHERE.

    An older Kubeling may have stored a policy past NAMED_PAIRS_MAX. Its named egress ports permit nothing.
    """
    rules = spec_of(policy).get(direction.lower()) or ()
    too_many = direction == 'Egress' and named_pairs(rules) > NAMED_PAIRS_MAX
    for rule in rules:
        ports = [port for port in rule.get('ports') or () if not (too_many and is_named(port))]
        if ports or not rule.get('ports'):
            yield rule.get('from') or rule.get('to') or [*ANYWHERE], ports


def groups_of(policy: Obj) -> Iterator[Group]:
    """The peer groups that the agents need for a policy. Named ingress ports need none: they are the selected pod's."""
    for direction in spec_of(policy).get('policyTypes') or ():
        for peers, ports in rules_of(policy, direction):
            named = [*filter(is_named, ports)] if direction == 'Egress' else []
            for peer in peers:
                group = Group.of(peer, namespace_of(policy))
                yield from map(group.at, named)
                if not peer.get('ipBlock'):
                    yield group


def group_of(piece: Obj) -> Iterable[str]:
    """Index function of EndpointSlices: the name of their peer group."""
    name = labels_of(piece).get(PEER_GROUP_LABEL)
    return (name,) if name and namespace_of(piece) == NAMESPACE else ()


def addresses_in(piece: Obj) -> Iterator[str]:
    """The addresses in an EndpointSlice of a peer group."""
    for endpoint in piece.get('endpoints') or ():
        yield from (INGRESS_CLIENT if address == INGRESS_ALIAS else address for address in endpoint['addresses'])


def selector_of(policy: Obj) -> LabelSelector:
    return from_label_selector(spec_of(policy).get('podSelector') or {})


def is_named(port: Obj) -> bool:
    return isinstance(port.get('port'), str)


def protocol_of(port: Obj) -> str:
    return str(port.get('protocol') or 'TCP')


def named_ports(pod: Obj) -> Iterator[tuple[str, str, int]]:
    """The name, protocol and number of each named port of a pod's containers and sidecars."""
    spec = spec_of(pod)
    sidecars = (c for c in spec.get('initContainers') or () if c.get('restartPolicy') == 'Always')
    for container in (*(spec.get('containers') or ()), *sidecars):
        for port in container.get('ports') or ():
            if port.get('name'):
                yield port['name'], protocol_of(port), port['containerPort']
