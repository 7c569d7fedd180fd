"""Chooses the pod CIDR of a node. Pure; the nodes are the only record, so a restart forgets nothing."""

from collections.abc import Iterable

from kcore.contracts.private import NODE_PREFIX
from kcore.ip import family_of, ip_range, ip_ranges, join_ranges


def allocate(cluster_cidr: str, used: Iterable[str]) -> str | None:
    """The lowest free podCIDR of each range in `cluster_cidr`, with commas; None when all are taken.

    They have the same place in their ranges. Networks of any size in `used` are avoided.
    """
    taken = [ip_range(cidr, strict=False) for cidr in used]
    exact = {n for n in taken if n.prefixlen == NODE_PREFIX[family_of(n)]}
    others = [n for n in taken if n not in exact]
    subnets = (whole.subnets(new_prefix=NODE_PREFIX[family_of(whole)]) for whole in ip_ranges(cluster_cidr))
    for networks in zip(*subnets, strict=False):
        if exact.isdisjoint(networks) and not any(n.overlaps(other) for n in networks for other in others):
            return join_ranges(networks)
    return None
