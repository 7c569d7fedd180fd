"""What the load balancer controller, the node agents and the ingress agree on."""

from kcore.ip import join_address
from kcore.meta.objects import Obj, get_path

CONDITION = 'kubeling.dev/LoadBalancerAssigned'
"""The condition in the status of each Service that the built-in controller manages."""
INGRESS_ANNOTATION = 'kubeling.dev/ingress-address'
"""The annotation that, set to `true`, gives a Service the first address of the load balancer pool."""
ADDRESS_ANNOTATIONS = (
    'metallb.io/loadBalancerIPs',
    'metallb.universe.tf/loadBalancerIPs',
    'kube-vip.io/loadbalancerIPs',
    'lbipam.cilium.io/ips',
    'io.cilium/lb-ipam-ips',
)
"""The annotations by which a Service asks other load balancers for addresses, separated by commas."""
INGRESS_CLIENT = '127.255.255.1'
"""The source address of the built-in ingress's connections to backends."""
LOWEST_PORT_ANNOTATION = 'kubeling.dev/lowest-port'
"""The annotation of a Node whose agent may not bind ports below its value."""
RESERVED_ANNOTATION = 'kubeling.dev/reserved-addresses'
"""The Node annotation that lists IP:PORT of its machine's components, separated by commas."""
PORT_SHIFT = 20_000
"""The number added to a privileged port. 8080 is often taken on all addresses, and browsers block 10080."""


def entries_of(obj: Obj) -> list[Obj]:
    """The load balancer addresses in the status of a Service or an Ingress."""
    return get_path(obj, 'status.loadBalancer.ingress') or []


def served_port(entry: Obj, port: int) -> int:
    """The port on which the machine reaches `port` at the address of a status entry."""
    return shifted_ports(entry).get(port, port)


def shifted_ports(entry: Obj) -> dict[int, int]:
    """`served_port` for all ports at once. Ports that are served unchanged may be missing."""
    served = {p.get('port') or 0 for p in entry.get('ports') or ()}
    return {port - PORT_SHIFT: port for port in served if port - PORT_SHIFT not in served}


def printed(entry: Obj) -> list[str]:
    """The address of a status entry, with its ports if a privileged one has been shifted."""
    host = str(entry.get('ip') or entry.get('hostname') or '')
    ports = dict.fromkeys(p.get('port') or 0 for p in entry.get('ports') or ())
    return (
        [join_address(host, port) for port in ports] if any(0 < port - PORT_SHIFT < 1024 for port in ports) else [host]
    )
