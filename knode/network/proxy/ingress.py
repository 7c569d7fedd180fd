"""Plans the Services of the ingress and the Gateways. Pure.

They have no endpoints, because the ingress proxy binds their addresses itself. The agent relays only what the proxy
cannot bind: privileged ports without root, and loopback addresses on a machine that is no server.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from kcore.contracts.balancer import entries_of, shifted_ports
from kcore.contracts.ingress import is_managed
from kcore.meta.objects import Obj, key_of
from knode.network.proxy.model import LOOPBACK, Backend, Frontend, Target


def addresses(service: Obj) -> Iterator[tuple[str, int, int]]:
    """The IP address, port and actually bound port of an ingress Service's listeners. Other Services yield nothing."""
    spec, entries = service['spec'], [entry for entry in entries_of(service) if entry.get('ip')]
    if not (entries and is_managed(service) and spec.get('clusterIP')):
        return
    shifted = shifted_ports(entries[0])
    for port in spec.get('ports') or ():
        if port.get('protocol', 'TCP') == 'TCP':
            for ip in (spec['clusterIP'], *(entry['ip'] for entry in entries)):
                yield ip, port['port'], shifted.get(port['port'], port['port'])


def targets(service: Obj, servers: Sequence[str]) -> Iterator[tuple[Frontend, Target]]:
    """The frontends that the agent relays for an ingress Service, with their targets. servers: see `Facts`."""
    key = key_of(service)
    for ip, port, served in addresses(service):
        loopback = ip.startswith(LOOPBACK)
        for number in (port, served):
            proxy = Backend(ip, number, via=(service['spec']['clusterIP'] if loopback else ip, served))
            remote = tuple(replace(proxy, through=server) for server in servers) if loopback else ()
            if remote or number != served:
                target = Target(key, f'{key}:{port}', remote or (proxy,), pods_only=number != served)
                yield Frontend('TCP', ip, number), target
