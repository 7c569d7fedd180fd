"""The endpoints of each port of a Service, and which of them get connections. Pure.

Source: pkg/proxy/topology.go (CategorizeEndpoints), pkg/proxy/endpointslicecache.go.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from kcore.contracts.simulation import is_simulated_address
from kcore.meta.objects import Obj, name_of
from knode.network.proxy.model import Backend


class Endpoint(NamedTuple):
    ip: str
    node: str
    ready: bool
    last_resort: bool
    """It ends, and still serves."""
    zones: frozenset[str]
    """Whom topology hints give it to; empty: they say nothing."""


Offered = Sequence[tuple[Endpoint, int]]
"""Endpoints, each with the number that a port of the Service has there."""


class Slices:
    """The IPv4 slices of one Service, each read once."""

    def __init__(self, slices: Iterable[Obj]) -> None:
        self._by_port: dict[tuple[str, str], list[tuple[list[Endpoint], int]]] = {}
        pieces = sorted((s for s in slices if s.get('addressType') == 'IPv4'), key=name_of)
        self.exist = bool(pieces)
        for piece in pieces:
            endpoints = [*_endpoints(piece)]
            for port in piece.get('ports') or ():
                if port.get('port'):
                    self._by_port.setdefault(_port_key(port), []).append((endpoints, port['port']))

    def of(self, port: Obj) -> Offered:
        """port: of the Service."""
        return [(e, number) for endpoints, number in self._by_port.get(_port_key(port), ()) for e in endpoints]


def anywhere(offered: Offered, zone: str = '') -> tuple[Backend, ...]:
    """Ready ones, of the zone if hints say so; where none is ready, those that end and still serve."""
    ready = [(e, number) for e, number in offered if e.ready]
    if zone and all(e.zones for e, _ in ready):
        ready = [(e, number) for e, number in ready if zone in e.zones] or ready
    return _backends(ready or [(e, number) for e, number in offered if e.last_resort])


def on_each_node(offered: Offered) -> tuple[Backend, ...]:
    """The ready ones of every node; of a node that has none of these, those that end and still serve."""
    ready = [(e, number) for e, number in offered if e.ready]
    served = {e.node for e, _ in ready}
    return _backends([*ready, *((e, number) for e, number in offered if e.last_resort and e.node not in served)])


def _port_key(port: Obj) -> tuple[str, str]:
    return port.get('name') or '', port.get('protocol') or 'TCP'


def _endpoints(piece: Obj) -> Iterator[Endpoint]:
    """Of several addresses the first counts: they are interchangeable by definition."""
    for endpoint in piece.get('endpoints') or ():
        if endpoint.get('addresses') and not is_simulated_address(ip := endpoint['addresses'][0]):
            conditions = endpoint.get('conditions') or {}
            ready, serving = conditions.get('ready') is not False, conditions.get('serving')
            last_resort = bool((ready if serving is None else serving) and conditions.get('terminating'))
            zones = frozenset(str(z['name']) for z in (endpoint.get('hints') or {}).get('forZones') or ())
            yield Endpoint(ip, str(endpoint.get('nodeName') or ''), ready, last_resort, zones)


def _backends(offered: Offered) -> tuple[Backend, ...]:
    """Sorted, each address once: while an endpoint moves from one slice to another both have it."""
    nodes = {(e.ip, number): e.node for e, number in offered}
    return tuple(Backend(*address, nodes[address]) for address in sorted(nodes))
