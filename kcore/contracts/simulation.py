"""Names and addresses of simulated nodes (`knode.fleet`), and the annotations that script simulated containers."""

import re
from collections.abc import Mapping

from kcore.ip import IPV4, IPV6, Family
from kcore.meta.objects import Obj, name_of, spec_of

SCRIPT_PREFIX = 'simulated.kubeling.dev/'
"""The prefix of the annotations that script a simulated container."""
SIMULATED = 'kubeling.dev/simulated'
"""Key of the label of all simulated nodes, and of their taint beside real nodes. The value is `true`."""
REAL_NODES = f'!{SIMULATED}'
"""The label selector for nodes that are not simulated."""
SIMULATOR_LABEL = 'kubeling.dev/simulator'
"""The number of a simulator process: a label of its Nodes and Leases, and a selectable field of their pods."""
SIMULATOR_USER = 'kubeling:node-simulator'
NODES_PER_SIMULATOR = 1_000
NODES_MAX = 20_000
NOWHERE = '238.'
"""The start of the addresses of a test cluster with simulated pods, in place of `127.`.

They are multicast addresses of a block that IANA keeps reserved (RFC 5771). TCP refuses to connect to one, and a
datagram reaches only a socket that has joined its group. Kubernetes accepts them for pods, Services and endpoints.
"""

_NAME = re.compile(r'simulated-([1-9][0-9]{0,4})')
_NETWORK = '250.'
"""The addresses of simulated nodes, in the reserved 240.0.0.0/4 (RFC 1112). 127.0.0.0/8 is too small for thousands."""
_NETWORK_IPV6 = 'fa00:'
"""Their IPv6 addresses, in the reserved f800::/6 (RFC 4291)."""


def node_name(number: int) -> str:
    return f'simulated-{number}'


def node_number(name: str) -> int:
    """A simulated node's number, counted from 1; 0 for a name of another form."""
    found = _NAME.fullmatch(name)
    return int(found[1]) if found else 0


def is_simulated(node: Obj) -> bool:
    """Whether a Node is simulated, judged by its immutable pod network. Names and labels could mislead."""
    return is_simulated_address(spec_of(node).get('podCIDR') or '') and node_number(name_of(node)) > 0


def simulator_of(number: int) -> int:
    """The number, from 1, of the simulator process that runs a node. That many processes serve `number` nodes."""
    return -(-number // NODES_PER_SIMULATOR)


def nodes_of(simulator: int, total: int) -> range:
    """The numbers of one process's nodes."""
    return range((simulator - 1) * NODES_PER_SIMULATOR + 1, min(simulator * NODES_PER_SIMULATOR, total) + 1)


def simulator_of_pod(pod: Obj) -> str:
    """The value of the field SIMULATOR_LABEL; 0 for a pod that is on no simulated node."""
    return str(simulator_of(node_number(spec_of(pod).get('nodeName') or '')))


def simulated_address(number: int, host: int, family: Family = IPV4) -> str:
    """An address in the podCIDR of a simulated node. Host 1 is the node itself."""
    if family is IPV6:
        return str(IPV6.address(f'{_NETWORK_IPV6}0:0:{number:x}::{host:x}'))
    return f'{_NETWORK}{number >> 8}.{number & 255}.{host}'


def is_simulated_address(ip: str) -> bool:
    """Whether an address belongs to a simulated node or its pods. No component connects to such an address."""
    return ip.startswith((_NETWORK, _NETWORK_IPV6))


def script_setting(annotations: Mapping[str, str], key: str, container: str) -> str:
    """The text of one setting of a container's script; empty if it is not set."""
    return annotations.get(f'{SCRIPT_PREFIX}{key}.{container}', annotations.get(SCRIPT_PREFIX + key, ''))
