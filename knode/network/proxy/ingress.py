"""Plans the Services of the ingress and the Gateways. Pure.

They have no endpoints, because the ingress proxy binds their addresses itself. The agent relays only what the proxy
cannot bind: privileged ports without root, loopback addresses on a machine that is no server, and a private ClusterIP.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from kcore.contracts.balancer import entries_of, shifted_ports
from kcore.contracts.ingress import is_managed
from kcore.contracts.nat64 import to_ipv4_if_nat64
from kcore.ip import IPV4_LOOPBACK_PREFIX
from kcore.meta.addresses import cluster_ips
from kcore.meta.objects import Obj, key_of
from knode.network.proxy.model import Backend, Frontend, Target


def addresses(service: Obj) -> Iterator[tuple[str, str, int, int]]:
    """The protocol, IP address, port and bound port of an ingress Service's listeners. Other Services yield nothing."""
    spec = service['spec']
    entries = [entry for entry in entries_of(service) if entry.get('ip')]
    if not (entries and is_managed(service) and spec.get('clusterIP')):
        return
    shifted = shifted_ports(entries[0])
    for port in spec.get('ports') or ():
        protocol = port.get('protocol', 'TCP')
        if protocol in {'TCP', 'UDP'}:
            for ip in (*cluster_ips(service), *(entry['ip'] for entry in entries)):
                yield protocol, ip, port['port'], shifted.get(port['port'], port['port'])


def targets(service: Obj, servers: Sequence[str], *, private: bool = False) -> Iterator[tuple[Frontend, Target]]:
    """The frontends that the agent relays for an ingress Service, with their targets. servers: see `NodeFacts`."""
    key = key_of(service)
    for protocol, ip, port, served in addresses(service):
        proxy = _proxy_for(service, ip, private=private), served
        for number in (port, served):
            backends = _backends(Backend(ip, number, via=proxy), servers)
            if backends[0].through or number != served or (private and ip != proxy[0]):
                yield Frontend(protocol, ip, number), Target(key, f'{key}:{port}', backends, pods_only=number != served)


def entrances(service: Obj, servers: Sequence[str], *, private: bool) -> Iterator[tuple[str, int, Target]]:
    """Each protocol and port of an ingress Service, with a target that leads to the proxy."""
    key = key_of(service)
    for protocol, ip, port, served in addresses(service):
        if ip == service['spec']['clusterIP']:
            proxy = Backend(ip, port, via=(_proxy_for(service, ip, private=private), served))
            yield protocol, port, Target(key, f'{key}:{port}', _backends(proxy, servers))


def _proxy_for(service: Obj, ip: str, *, private: bool) -> str:
    """The address that the proxy binds for the clients of one of the Service's addresses."""
    cluster_ip = str(service['spec']['clusterIP'])
    if private:
        balancer = next(str(entry['ip']) for entry in entries_of(service) if entry.get('ip'))
        return balancer if ip in cluster_ips(service) else to_ipv4_if_nat64(ip)
    return cluster_ip if ip.startswith(IPV4_LOOPBACK_PREFIX) else ip


def _backends(proxy: Backend, servers: Sequence[str]) -> tuple[Backend, ...]:
    """The proxy of this machine, or those of the servers if they listen on their loopback."""
    remote = servers if proxy.via and proxy.via[0].startswith(IPV4_LOOPBACK_PREFIX) else ()
    return tuple(replace(proxy, through=server) for server in remote) or (proxy,)
