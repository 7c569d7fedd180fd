"""What isolated pods may receive and send, as numbers. The kernel, the agent and the tracers apply these."""

from bisect import bisect
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from kcore.ip import IPV4, IPV6, IPRange, family_of

Span = tuple[int, int]
Ranges = tuple[Span, ...]
"""Sorted, inclusive (first, last) pairs with gaps between them."""
ADDRESS_NUMBERS = {IPV4: (0, 2**32 - 1), IPV6: (2**32, 2**128 - 1)}
"""The numbers of each family's addresses. One list holds both, because no packet has an IPv6 address in ::/96."""
INGRESS = 'ingress'
EGRESS = 'egress'
PROTOCOLS = {'TCP': 6, 'UDP': 17, 'SCTP': 132}
API_CLIENT = '127.255.255.3'
"""The client of the connections that an agent makes for the API server, and of its own to traced pods.
NetworkPolicies admit it as the node."""


class Permit(NamedTuple):
    """The peers and ports that one rule of a NetworkPolicy allows."""

    peers: Ranges
    protocol: str = ''
    """An empty protocol permits every protocol and port."""
    ports: Ranges = ()

    def allows(self, peer: int, protocol: str, port: int) -> bool:
        at_port = not self.protocol or (self.protocol == protocol and contains(self.ports, port))
        return at_port and contains(self.peers, peer)


Permits = frozenset[Permit]
PermitsByPod = Mapping[str, Permits]
"""The permits of one direction, by pod address. A pod without an entry is not restricted."""


def is_permitted(permits: Permits | None, peer: str, protocol: str, port: int) -> bool:
    """Whether a pod's permits for one direction allow this traffic. They are None if the pod is not isolated."""
    if permits is None:
        return True
    number = int.from_bytes(family_of(peer).pack(peer))
    return any(permit.allows(number, protocol, port) for permit in permits)


def permits_from_json(listed: Iterable[Any]) -> Permits:
    return frozenset(
        Permit((*map(tuple, peers),), protocol, (*map(tuple, ports),)) for peers, protocol, ports in listed
    )


def node_of(pod: str) -> str:
    """The node's address in the pod's podCIDR. NetworkPolicies always admit it."""
    family = family_of(pod)
    return family.unpack(family.pack(pod)[:-1] + b'\1')


def merge_ranges(ranges: Iterable[tuple[int, int]]) -> Ranges:
    found: list[tuple[int, int]] = []
    for first, last in sorted(ranges):
        if found and first <= found[-1][1] + 1:
            found[-1] = found[-1][0], max(last, found[-1][1])
        else:
            found.append((first, last))
    return tuple(found)


def contains(ranges: Ranges, number: int) -> bool:
    index = bisect(ranges, (number + 1, 0))
    return index > 0 and number <= ranges[index - 1][1]


def span_of(network: IPRange) -> Span:
    return int(network[0]), int(network[-1])


def clip_ranges(ranges: Iterable[Span], bounds: Span) -> Ranges:
    """The parts of the ranges that lie within the bounds."""
    low, high = bounds
    return tuple((max(first, low), min(last, high)) for first, last in ranges if first <= high and last >= low)


def subtract_ranges(whole: Span, exceptions: Iterable[Span]) -> Iterator[Span]:
    """The parts of a range that no exception covers."""
    first, last = whole
    for begin, end in (*clip_ranges(merge_ranges(exceptions), whole), (last + 1, last + 1)):
        if first < begin:
            yield first, begin - 1
        first = end + 1
