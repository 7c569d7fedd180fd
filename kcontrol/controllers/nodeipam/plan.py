"""Chooses the pod CIDR of a node. Pure; the nodes are the only record, so a restart forgets nothing."""

from __future__ import annotations

from collections.abc import Iterable

from kcore.ip import IPV4, ip_range

PREFIX = 24


def capacity(cluster_cidr: str) -> int:
    """How many nodes can get a pod CIDR from the cluster's range."""
    return int(2 ** (PREFIX - IPV4.range(cluster_cidr).prefixlen))


def allocate(cluster_cidr: str, used: Iterable[str]) -> str | None:
    """The lowest free /24 of `cluster_cidr`; None when all are taken. Networks of any size in `used` are avoided."""
    taken = [ip_range(cidr, strict=False) for cidr in used]
    exact = {n for n in taken if n.prefixlen == PREFIX}
    others = [n for n in taken if n.prefixlen != PREFIX]
    for network in IPV4.range(cluster_cidr).subnets(new_prefix=PREFIX):
        if network not in exact and not any(network.overlaps(o) for o in others):
            return str(network)
    return None
