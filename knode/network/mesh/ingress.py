"""Decides which addresses of a server's ingress proxy the agents of other machines may connect to.

Any user can label a Service or choose a Gateway's port, and a program that listens on 0.0.0.0 answers at every
ClusterIP. So the API objects are not enough: a socket must be bound to exactly that ClusterIP, as the proxy's are.
In a private cluster the load balancer's loopback address takes the ClusterIP's place.
"""

import socket
from collections.abc import Iterator

import structlog

from kclient.store import Store
from kcore.ip import IPV4, IPV4_LOOPBACK_PREFIX, ip_address
from kcore.meta.objects import Obj
from knode.network.netns.listening import has_listener
from knode.network.proxy.ingress import addresses
from knode.network.proxy.model import MACHINE, Frontend
from knode.network.proxy.ports import Ports

log = structlog.get_logger('knode.mesh')

INDEX = 'ingress-address'


def proxy_addresses(service: Obj) -> Iterator[str]:
    """Index function of Services: the addresses at which the ingress proxy serves a Service."""
    for protocol, ip, _, served in addresses(service):
        cluster_ip = service['spec']['clusterIP']
        of_cluster = ip.startswith(IPV4_LOOPBACK_PREFIX) and IPV4.is_address(ip) and ip_address(ip) not in MACHINE
        if ip == cluster_ip or (of_cluster and not cluster_ip.startswith(IPV4_LOOPBACK_PREFIX)):
            yield str(Frontend(protocol, ip, served))


def is_ingress(services: Store, ports: Ports, frontend: Frontend) -> bool:
    """Whether this machine's ingress proxy listens at the frontend.

    services: indexed by INDEX. ports: this agent's, which listens at the ClusterIPs of Services with endpoints.
    """
    if not services.by_index(INDEX, str(frontend)) or ports.route(frontend) is not None:
        return False
    kind = socket.SOCK_DGRAM if frontend.protocol == 'UDP' else socket.SOCK_STREAM
    try:
        return has_listener(frontend.ip, frontend.port, kind)
    except OSError as e:
        log.warning('connection to the ingress refused: listening sockets cannot be listed', err=str(e))
        return False
