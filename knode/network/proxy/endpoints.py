"""The endpoints of each port of a Service, and which of them get connections. Pure.

Source: pkg/proxy/topology.go (CategorizeEndpoints), pkg/proxy/endpointslicecache.go.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from kcore.contracts.simulation import is_simulated_address
from kcore.ip import Family, canonical_address
from kcore.meta.objects import Obj, name_of
from knode.network.proxy.model import Backend


class Endpoint(NamedTuple):
    ip: str
    node: str
    ready: bool
    last_resort: bool
    """Whether the endpoint is terminating but still serving. It is then used only if none is ready."""
    zones: frozenset[str]
    nodes: frozenset[str]
    """The nodes that the endpoint's hints name."""


Offered = Sequence[tuple[Endpoint, int]]
"""The endpoints of one port of a Service, each with its target port number."""


class Slices:
    """The slices of one Service in one IP family, each read once."""

    def __init__(self, slices: Iterable[Obj], family: Family) -> None:
        self._by_port: dict[tuple[str, str], list[tuple[list[Endpoint], int]]] = {}
        pieces = sorted((s for s in slices if s.get('addressType') == family.name), key=name_of)
        self.exist = bool(pieces)
        for piece in pieces:
            endpoints = [*_endpoints(piece)]
            for port in piece.get('ports') or ():
                if port.get('port'):
                    self._by_port.setdefault(_port_key(port), []).append((endpoints, port['port']))

    def of(self, port: Obj) -> Offered:
        """The endpoints that serve this port of the Service."""
        return [(e, number) for endpoints, number in self._by_port.get(_port_key(port), ()) for e in endpoints]


def anywhere(offered: Offered, zone: str = '', node: str = '') -> tuple[Backend, ...]:
    """The ready backends, limited to the node or else to the zone if hints say so.

    If none is ready, these are the terminating ones that serve.
    """
    ready = [(e, number) for e, number in offered if e.ready]
    if all(e.nodes for e, _ in ready):
        own = [(e, number) for e, number in ready if node in e.nodes]
        if own:
            return _backends(own)
    if zone and all(e.zones for e, _ in ready):
        ready = [(e, number) for e, number in ready if zone in e.zones] or ready
    return _backends(ready or [(e, number) for e, number in offered if e.last_resort])


def for_own_node(offered: Offered) -> tuple[Backend, ...]:
    """The ready backends if each one's hint names its own node, as with PreferSameNode; else none."""
    ready = [(e, number) for e, number in offered if e.ready]
    return _backends(ready) if all(e.nodes == {e.node} for e, _ in ready) else ()


def on_each_node(offered: Offered) -> tuple[Backend, ...]:
    """Each node's ready backends, or its terminating ones that still serve if it has no ready one."""
    ready = [(e, number) for e, number in offered if e.ready]
    served = {e.node for e, _ in ready}
    return _backends([*ready, *((e, number) for e, number in offered if e.last_resort and e.node not in served)])


def _port_key(port: Obj) -> tuple[str, str]:
    return port.get('name') or '', port.get('protocol') or 'TCP'


def _endpoints(piece: Obj) -> Iterator[Endpoint]:
    """The endpoints of a slice. Only the first address of each counts: its addresses are interchangeable."""
    for endpoint in piece.get('endpoints') or ():
        ip = canonical_address(endpoint['addresses'][0]) if endpoint.get('addresses') else None
        if ip is not None and not is_simulated_address(ip):
            conditions = endpoint.get('conditions') or {}
            ready = conditions.get('ready') is not False
            serving = conditions.get('serving')
            last_resort = bool((ready if serving is None else serving) and conditions.get('terminating'))
            zones = _hinted(endpoint, 'forZones')
            nodes = _hinted(endpoint, 'forNodes')
            yield Endpoint(ip, str(endpoint.get('nodeName') or ''), ready, last_resort, zones, nodes)


def _hinted(endpoint: Obj, key: str) -> frozenset[str]:
    return frozenset(str(place['name']) for place in (endpoint.get('hints') or {}).get(key) or ())


def _backends(offered: Offered) -> tuple[Backend, ...]:
    """Sorted backends without duplicates. An endpoint that moves between slices is in both for a while."""
    nodes = {(e.ip, number): e.node for e, number in offered}
    return tuple(Backend(*address, nodes[address]) for address in sorted(nodes))
