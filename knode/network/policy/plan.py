"""Computes what a NetworkPolicy permits, from the EndpointSlices of its peer groups. Pure.

Source: the field descriptions in k8s.io/api/networking/v1/types.go.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import cache

from kcore.contracts.peers import (
    Group,
    addresses_in,
    is_named,
    named_ports,
    protocol_of,
    ranges_of,
    rules_of,
    selector_of,
)
from kcore.ip import IPV4, IPV6, Family, family_of, ip_address
from kcore.meta.objects import Obj, labels_of, namespace_of, spec_of
from knode.node.linux.permits import (
    ADDRESS_NUMBERS,
    Permit,
    Permits,
    Ranges,
    clip_ranges,
    contains,
    merge_ranges,
    span_of,
    subtract_ranges,
)

Slices = Callable[[str], Iterable[Obj]]
"""EndpointSlices, by the name of their peer group."""
NamedPorts = tuple[tuple[str, str, int], ...]
PORT_MAX = 65_535


class Policy:
    """A NetworkPolicy whose peers are resolved to addresses."""

    def __init__(self, policy: Obj, slices: Slices, families: Collection[Family] = (IPV4,)) -> None:
        """families: those of the pods. The machine has IPv4 in any case."""
        self._families = {IPV4, *families}
        self._slices = slices
        self._namespace = namespace_of(policy)
        self.selector = selector_of(policy)
        self.groups: set[str] = set()
        """The policy's peer groups. It must be resolved again when the slices of one of them change."""
        self._members: dict[Group, Ranges] = {}
        self._named_ingress: dict[tuple[str, str], list[Ranges]] = {}
        self.directions: dict[str, list[Permit]] = {
            direction: [p for rule in rules_of(policy, direction) for p in self._rule(direction, *rule)]
            for direction in spec_of(policy).get('policyTypes') or ()
        }

    def permits(self, direction: str, own: NamedPorts) -> Iterator[Permit]:
        """What the policy permits in one direction, for a selected pod whose named ports are `own`."""
        yield from self.directions[direction]
        for name, protocol, number in own if direction == 'Ingress' else ():
            for peers in self._named_ingress.get((name, protocol), ()):
                yield Permit(peers, protocol, ((number, number),))

    def _rule(self, direction: str, peers: list[Obj], ports: list[Obj]) -> Iterator[Permit]:
        addresses = merge_ranges(span for peer in peers for span in self._addresses(peer))
        if not ports:
            yield Permit(addresses)
        numbered = [port for port in ports if not is_named(port)]
        for protocol in {*map(protocol_of, numbered)}:
            yield Permit(addresses, protocol, _ports(p for p in numbered if protocol_of(p) == protocol))
        for port in filter(is_named, ports):
            if direction == 'Ingress':
                self._named_ingress.setdefault((port['port'], protocol_of(port)), []).append(addresses)
                continue
            for group in {Group.of(peer, self._namespace).at(port) for peer in peers}:
                for piece in self._slices_of(group):
                    found = merge_ranges(span for span in _members(piece) if contains(addresses, span[0]))
                    yield Permit(found, group.protocol, _ports(piece.get('ports') or ()))

    def _addresses(self, peer: Obj) -> Iterable[tuple[int, int]]:
        block = peer.get('ipBlock')
        if block:
            return _block(block) if family_of(block.get('cidr') or '') in self._families else ()
        group = Group.of(peer, self._namespace)
        if group not in self._members:
            self._members[group] = merge_ranges(span for piece in self._slices_of(group) for span in _members(piece))
        return self._members[group]

    def _slices_of(self, group: Group) -> Iterable[Obj]:
        name = group.name
        self.groups.add(name)
        return (piece for piece in self._slices(name) if piece.get('addressType') in {IPV4.name, IPV6.name})


def isolated(
    direction: str, pods: Mapping[str, Obj], policies: Mapping[str, Sequence[Policy]]
) -> Iterator[tuple[str, Permits | None]]:
    """Yield each pod's address with its permits, or with None if no policy selects it. policies: by namespace."""

    @cache
    def union(selecting: tuple[Policy, ...], own: NamedPorts) -> Permits:
        return frozenset(p for policy in selecting for p in policy.permits(direction, own))

    for address, pod in pods.items():
        labels = labels_of(pod)
        candidates = policies[namespace_of(pod)]
        selecting = tuple(p for p in candidates if direction in p.directions and p.selector.matches(labels))
        yield address, union(selecting, tuple(named_ports(pod))) if selecting else None


def _ports(ports: Iterable[Obj]) -> Ranges:
    spans = ((p['port'], p.get('endPort') or p['port']) if 'port' in p else (0, PORT_MAX) for p in ports)
    return merge_ranges((first, last) for first, last in spans if 0 <= first <= last <= PORT_MAX)


def _members(piece: Obj) -> Iterator[tuple[int, int]]:
    numbers = (int(ip_address(a)) for a in addresses_in(piece))
    return ((n, n) for n in numbers)


def _block(block: Obj) -> Ranges:
    try:
        whole, exceptions = ranges_of(block)
    except ValueError:  # stored by a release that did not validate it
        return ()
    return clip_ranges(subtract_ranges(span_of(whole), map(span_of, exceptions)), ADDRESS_NUMBERS[family_of(whole)])
