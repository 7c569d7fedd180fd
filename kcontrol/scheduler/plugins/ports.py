"""NodePorts: two pods cannot have the same port of one host; `0.0.0.0` collides with every address."""

from __future__ import annotations

from collections.abc import Iterable

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import Filter, Happening, Plugin, Rejection, always
from kcontrol.scheduler.podinfo import HostPort, PodInfo

REJECTED = Rejection(("node(s) didn't have free ports for the requested pod ports",))


def check_ports(pod: PodInfo, cache: Cache) -> Filter | None:
    if not pod.ports:
        return None
    taken = 0
    for _, protocol, port in pod.ports:
        for addresses, nodes in cache.table.ports.by_value((protocol, port)).items():
            if _collides(pod, (HostPort(ip, protocol, port) for ip in addresses)):
                taken |= nodes
    return Filter({REJECTED: taken}, lambda node: REJECTED if _collides(pod, node.ports) else None)


def _collides(pod: PodInfo, ports: Iterable[HostPort]) -> bool:
    return any(wanted.conflicts(used) for used in ports for wanted in pod.ports)


def _freed_a_port(pod: PodInfo, other: PodInfo, _cache: Cache) -> bool:
    return _collides(pod, other.ports)


PLUGIN = Plugin('NodePorts', check_ports, hints={Happening.NODE_ADD: always, Happening.POD_DELETE: _freed_a_port})
