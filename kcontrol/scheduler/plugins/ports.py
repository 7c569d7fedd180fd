"""NodePorts: two pods cannot have the same port of one host; `0.0.0.0` collides with every address."""

from collections.abc import Collection, Iterable

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import ClusterEvent, Filter, Plugin, Rejection, always
from kcontrol.scheduler.podinfo import HostPort, PodInfo

REJECTED = Rejection(("node(s) didn't have free ports for the requested pod ports",))
Addresses = dict[tuple[str, int], set[str]]
"""The host addresses in use, by protocol and port."""


def check_ports(pod: PodInfo, cache: Cache) -> Filter | None:
    if not pod.ports:
        return None
    taken = 0
    wanted = _by_number(pod.ports)
    for number, own in wanted.items():
        for addresses, nodes in cache.table.ports.by_value(number).items():
            if any(_overlaps(own, ip) for ip in addresses):
                taken |= nodes
    return Filter({REJECTED: taken}, lambda node: REJECTED if _collides(wanted, node.ports) else None)


def _by_number(ports: Iterable[HostPort]) -> Addresses:
    found: Addresses = {}
    for ip, protocol, port in ports:
        found.setdefault((protocol, port), set()).add(ip)
    return found


def _overlaps(addresses: Collection[str], ip: str) -> bool:
    return bool(addresses) and (not ip or '' in addresses or ip in addresses)


def _collides(wanted: Addresses, ports: Iterable[HostPort]) -> bool:
    return any(_overlaps(wanted.get((protocol, port), ()), ip) for ip, protocol, port in ports)


def _freed_a_port(pod: PodInfo, other: PodInfo, _cache: Cache) -> bool:
    return bool(other.ports) and _collides(_by_number(pod.ports), other.ports)


PLUGIN = Plugin('NodePorts', check_ports, hints={ClusterEvent.NODE_ADD: always, ClusterEvent.POD_DELETE: _freed_a_port})
