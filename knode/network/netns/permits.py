"""What isolated pods may receive and send, as numbers. The kernel's rules and the agent's relay both use these."""

from __future__ import annotations

from bisect import bisect
from collections.abc import Iterable, Mapping
from typing import NamedTuple

Ranges = tuple[tuple[int, int], ...]
"""Sorted, inclusive (first, last) pairs with gaps between them."""
PROTOCOLS = {'TCP': 6, 'UDP': 17, 'SCTP': 132}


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
Isolated = Mapping[str, Permits]
"""The permits of one direction, by pod address. A pod without an entry is not restricted."""


def merged(ranges: Iterable[tuple[int, int]]) -> Ranges:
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
