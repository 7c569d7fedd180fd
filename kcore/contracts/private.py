"""What the components of a cluster with private addresses (`--pod-network private`) agree on."""

import re
from collections.abc import Iterable
from typing import NamedTuple

from kcore.contracts import nat64
from kcore.ip import IPV4, IPV6, Family, IPRange, families_of, family_of, ip_address, ip_range, ip_ranges, within
from kcore.meta.addresses import internal_ips
from kcore.meta.objects import Obj, annotations_of

CLUSTER_CIDR = '10.244.0.0/16'
"""The default range of pod addresses. A node has the first address of its podCIDR."""
SERVICE_CIDR = '10.96.0.0/16'
"""The default range of Service addresses."""
CLUSTER_CIDRS = {IPV4: CLUSTER_CIDR, IPV6: 'fd00:10:244::/56'}
SERVICE_CIDRS = {IPV4: SERVICE_CIDR, IPV6: 'fd00:10:96::/112'}
NODE_PREFIX = {IPV4: 24, IPV6: 64}
"""The prefix length of a node's podCIDR."""
CLUSTER_PREFIX_MIN = {IPV4: 16, IPV6: 48}
RESERVED_IPV6 = tuple(map(IPV6.range, ('::/8', 'f000::/5', 'f800::/6', 'fdff:a9fe::/32', 'fe00::/7')))
"""The IPv6 addresses with a meaning of their own, for the kernel or for the router of pod networks."""
MACHINE_ANNOTATION = 'kubeling.dev/machine-address'
"""The annotation of a Node with a network of its own: the address of its agent on the machine's network."""
_POD_CLIENTS = '127.255.'
_COMPONENTS = '127.255.255.'
_UNUSABLE = (*map(IPV4.range, ('0.0.0.0/8', '127.0.0.0/8', '169.254.0.0/16', '224.0.0.0/3')), *RESERVED_IPV6)
_PUBLISHED = re.compile(r'(?:([\d.]+):)?(\d{1,5}):(\d{1,5})(?:/(tcp|udp))?', re.ASCII | re.IGNORECASE)


def machine_address(node: Obj) -> str:
    """The address at which programs of a machine reach the node's kubelet and node ports; empty if it has none."""
    return annotations_of(node).get(MACHINE_ANNOTATION) or nat64.to_ipv4_if_nat64(next(iter(internal_ips(node)), ''))


def default_ranges(defaults: dict[Family, str], families: Iterable[Family]) -> str:
    """Those of CLUSTER_CIDRS or SERVICE_CIDRS that a cluster with these families has, as a flag takes them."""
    return ','.join(defaults[family] for family in families)


def node_capacity(pods: IPRange) -> int:
    """How many podCIDRs a cluster's range of pods has."""
    return pods.num_addresses // _node_size(pods)


def pod_address(pods: IPRange, node: int, pod: int) -> str:
    """An address in a cluster's range of pods, by the number of its podCIDR and its place in that."""
    return str(pods.network_address + node * _node_size(pods) + pod)


def _node_size(pods: IPRange) -> int:
    return 1 << (pods.max_prefixlen - NODE_PREFIX[family_of(pods)])


def api_address(pods: IPRange) -> str:
    """The address at which pods reach the API servers of localhost. The agents relay it, and no pod or node has it.

    It lies outside the range of Services, where kube-proxy refuses every port that no Service has.
    """
    return str(pods.network_address)


def on_machine(client: str, pods: Iterable[IPRange]) -> str:
    """The loopback address from which an agent connects to a program of the machine for a private pod.

    It has the numbers of the node and of the pod, which are the same in both families. Other clients stay as they are.
    """
    address = ip_address(client)
    for network in pods:
        if address in network:
            node, pod = divmod(int(address) - int(network.network_address), _node_size(network))
            if node < 255 and pod <= 255:
                return f'{_POD_CLIENTS}{node}.{pod}'
    return client


def check_ranges(pods: str, services: str) -> None:
    """Raise ValueError unless a private cluster can have these ranges."""
    if families_of(pods) != families_of(services):
        raise ValueError(f'pods ({pods}) and Services ({services}) need the same IP families in the same order')
    for of_pods, of_services in zip(ip_ranges(pods), ip_ranges(services), strict=True):
        for network in (of_pods, of_services):
            reserved = [other for other in _UNUSABLE if other.overlaps(network)]
            if reserved:
                raise ValueError(f'{network} overlaps the reserved range {reserved[0]}')
        shortest = CLUSTER_PREFIX_MIN[family_of(of_pods)]
        longest = NODE_PREFIX[family_of(of_pods)]
        if not shortest <= of_pods.prefixlen <= longest:
            raise ValueError(f'the range of pods must be a /{shortest} to a /{longest}, not {of_pods}')
        if of_pods.overlaps(of_services):
            raise ValueError(f'the ranges of pods ({of_pods}) and Services ({of_services}) overlap')


class PublishedPort(NamedTuple):
    """A port of the machine that leads to a port of the nodes or of a load balancer."""

    ip: str
    port: int
    target: int
    protocol: str

    @staticmethod
    def parse(text: str) -> PublishedPort:
        """Parse `[IP:]PORT:TARGET[/udp]`. Raises ValueError."""
        found = _PUBLISHED.fullmatch(text)
        if not found or not all(0 < int(port) < 65536 for port in found.group(2, 3)):
            raise ValueError(f'{text!r} is not [IP:]PORT:PORT[/udp], such as 8080:80')
        ip = str(IPV4.address(found[1] or '127.0.0.1'))
        return PublishedPort(ip, int(found[2]), int(found[3]), (found[4] or 'tcp').upper())


class PrivateRanges:
    """The addresses that exist only in the cluster's namespaces. On the machine they would lead to other hosts."""

    def __init__(self, cidrs: Iterable[str] = ()) -> None:
        self._networks = tuple(map(ip_range, cidrs))

    def true_client(self, address: str) -> str:
        """Map an address from `on_machine` back to its pod's; others stay. The first range must be that of the pods."""
        if not self._networks or not address.startswith(_POD_CLIENTS) or address.startswith(_COMPONENTS):
            return address
        *_, node, pod = IPV4.pack(address)
        return pod_address(self._networks[0], node, pod)

    def __contains__(self, host: str) -> bool:
        return within(host, self._networks)
