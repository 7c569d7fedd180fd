"""What the components of a cluster with private addresses (`--pod-network private`) agree on."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from kcore.ip import IPV4, IPRange, ip_address, ip_range
from kcore.meta.objects import Obj, annotations_of, status_of

CLUSTER_CIDR = '10.244.0.0/16'
"""The default range of pod addresses. A node has the first address of its podCIDR."""
SERVICE_CIDR = '10.96.0.0/16'
"""The default range of Service addresses."""
MACHINE_ANNOTATION = 'kubeling.dev/machine-address'
"""The annotation of a Node with a network of its own: the address of its agent on the machine's network."""
_POD_CLIENTS = '127.255.'
_COMPONENTS = '127.255.255.'
_UNUSABLE = tuple(map(IPV4.range, ('0.0.0.0/8', '127.0.0.0/8', '169.254.0.0/16', '224.0.0.0/3')))
_PUBLISHED = re.compile(r'(?:([\d.]+):)?(\d{1,5}):(\d{1,5})(?:/(tcp|udp))?', re.ASCII | re.IGNORECASE)


def machine_address(node: Obj) -> str:
    """The address at which programs of a machine reach the node's kubelet and node ports; empty if it has none."""
    internal = (a.get('address') for a in status_of(node).get('addresses') or () if a.get('type') == 'InternalIP')
    return annotations_of(node).get(MACHINE_ANNOTATION) or next(internal, None) or ''


def api_address(pods: IPRange) -> str:
    """The address at which pods reach the API servers of localhost. The agents relay it, and no pod or node has it.

    It lies outside the range of Services, where kube-proxy refuses every port that no Service has.
    """
    return str(pods.network_address)


def on_machine(pod: str) -> str:
    """The loopback address from which an agent connects to a program of the machine for a private pod."""
    address = _POD_CLIENTS + pod.split('.', 2)[2]
    return pod if address.startswith(_COMPONENTS) else address


def check_ranges(pods: str, services: str) -> None:
    """Raise ValueError unless a private cluster can have these ranges."""
    found = IPV4.range(pods), IPV4.range(services)
    for network in found:
        reserved = [other for other in _UNUSABLE if other.overlaps(network)]
        if reserved:
            raise ValueError(f'{network} overlaps the reserved range {reserved[0]}')
    if not 16 <= found[0].prefixlen <= 24:
        raise ValueError(f'the range of pods must be a /16 to a /24, not {pods}')
    if found[0].overlaps(found[1]):
        raise ValueError(f'the ranges of pods ({pods}) and Services ({services}) overlap')


class Published(NamedTuple):
    """A port of the machine that leads to a port of the nodes or of a load balancer."""

    ip: str
    port: int
    target: int
    protocol: str

    @staticmethod
    def parse(text: str) -> Published:
        """Parse `[IP:]PORT:TARGET[/udp]`. Raises ValueError."""
        found = _PUBLISHED.fullmatch(text)
        if not found or not all(0 < int(port) < 65536 for port in found.group(2, 3)):
            raise ValueError(f'{text!r} is not [IP:]PORT:PORT[/udp], such as 8080:80')
        ip = str(IPV4.address(found[1] or '127.0.0.1'))
        return Published(ip, int(found[2]), int(found[3]), (found[4] or 'tcp').upper())


class PrivateRanges:
    """The addresses that exist only in the cluster's namespaces. On the machine they would lead to other hosts."""

    def __init__(self, cidrs: Iterable[str] = ()) -> None:
        self._networks = tuple(map(ip_range, cidrs))

    def true_client(self, address: str) -> str:
        """Map an address from `on_machine` back to its pod's; others stay. The first range must be that of the pods."""
        if not self._networks or not address.startswith(_POD_CLIENTS) or address.startswith(_COMPONENTS):
            return address
        return '{}.{}.'.format(*self._networks[0][0].packed) + address.removeprefix(_POD_CLIENTS)

    def __contains__(self, host: str) -> bool:
        try:
            return any(ip_address(host) in network for network in self._networks)
        except ValueError:  # a name
            return False
