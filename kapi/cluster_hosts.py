"""Recognises the hosts that belong to the cluster. The API server calls them without a proxy."""

from kapi.storage.cache import Cache
from kcore.contracts.private import machine_address
from kcore.ip import parse_cidr, within
from kcore.meta.addresses import pod_cidrs
from kcore.meta.objects import Obj, status_of

_NODES = '/registry/nodes/'


def in_cluster(cache: Cache, host: str) -> bool:
    """Whether a name or an address is that of a node, or lies in a node's range of pods."""
    return any(_has(entry.obj, host) for entry in cache.resource(_NODES).select(_NODES))


def _has(node: Obj, host: str) -> bool:
    addresses = [entry.get('address') for entry in status_of(node).get('addresses') or ()]
    ranges = [found for found in map(parse_cidr, pod_cidrs(node)) if found is not None]
    return host in (*addresses, machine_address(node)) or within(host, ranges)
