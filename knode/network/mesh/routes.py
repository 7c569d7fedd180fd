"""Kernel routes to the nodes that use the same mode as this one. All other nodes are reached by the carrier.

The carrier also takes the traffic of a node without root and of two nodes on one machine. With `routes` it takes that
between machines of different subnets too.
"""

from collections.abc import Callable

import psutil
import structlog

from kcore.ip import IPV4, IPRange, ip_address, ip_range
from knode.network.mesh.peers import Table
from knode.network.netns.networks import PodNetworks
from knode.network.netns.uplink import Uplink
from knode.node.errors import NetworkError

log = structlog.get_logger('knode.mesh')


def interfaces() -> dict[str, tuple[str, IPRange]]:
    """Address of this machine → name and network of its interface."""
    return {
        each.address: (name.partition(':')[0], ip_range(f'{each.address}/{each.netmask}', strict=False))
        for name, addresses in psutil.net_if_addrs().items()
        for each in addresses
        if each.family == IPV4.domain
    }


class Routes:
    """Keeps the kernel's routes to the pods of other machines."""

    def __init__(self, address: str, networks: PodNetworks, warn: Callable[[str, str], None]) -> None:
        """address: the node's. warn: emits an event about the node."""
        self._address = address
        self._networks = networks
        self._warn = warn
        self._refusal = ''

    async def follow(self, mode: str, table: Table) -> str:
        """Update the routes for this mode and these nodes, and return the mode in effect."""
        routed: dict[IPRange, str] = {}
        try:
            await self._networks.prepare()
            async with self._networks.uplink() as uplink:
                try:
                    routed = self._route(uplink, mode, table)
                except NetworkError, OSError:
                    uplink.remove()
                    raise
        except (NetworkError, OSError) as e:
            if mode != 'carrier' and self._refusal != str(e):
                self._refusal = str(e)
                log.warning('pod traffic to other machines takes the carrier', wanted=mode, err=str(e))
                self._warn('MachineNetworkUnavailable', f'this node uses the carrier instead of {mode}: {e}')
            mode = 'carrier'
        self._networks.set_routed(routed.keys())
        return mode

    def _route(self, uplink: Uplink, mode: str, table: Table) -> dict[IPRange, str]:
        if mode == 'carrier':
            uplink.remove()
            return {}
        if table.shares_machine:
            raise NetworkError('another node runs on this machine')
        found = interfaces().get(self._address)
        if found is None:
            raise NetworkError(f'no interface has the address {self._address}')
        interface, link = found
        uplink.open(interface, self._address, table.own, vxlan=mode == 'vxlan')
        peers = [peer for peer in table.remote.values() if peer.mode == mode]
        reached = (peer for peer in peers if mode == 'vxlan' or ip_address(peer.address) in link)
        routed = {pods: peer.address for peer in reached for pods in peer.ranges}
        uplink.route(routed)
        return routed
