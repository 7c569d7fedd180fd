"""The router's link to the routers of other machines, and a route to each of their podCIDRs. Needs root.

The link is a macvlan or VXLAN device on the machine's interface. It lives in the router's namespace, so the machine's
own addresses, routes and packet rules do not change. A router's MAC address follows from its node's IP address.
Source: linux/if_link.h, Documentation/networking/vxlan.rst.
"""

import errno
import socket
from collections.abc import Mapping, Sequence
from contextlib import closing

from kcore.contracts.private import CLUSTER_PREFIX_MIN
from kcore.ip import IPV4, IPV6, IPRange, family_of, ip_range
from knode.network.netns import links
from knode.network.netns.links import IFLA_LINK, TABLE_LOCAL
from knode.network.netns.netlink import NETLINK_ROUTE, Netlink, attribute, u32

UPLINK = 0x100000
"""The uplink's interface index, below those of the pods' links."""
VXLAN_PORT = 8472
IFLA_VXLAN_ID = 1
IFLA_VXLAN_LINK = 3
IFLA_VXLAN_LOCAL = 4
IFLA_VXLAN_LEARNING = 7
IFLA_VXLAN_PORT = 15
NEXT_HOPS = {IPV4: IPV4.range('250.0.0.0/8'), IPV6: IPV6.range('fa00::/8')}
"""Reserved addresses that stand for the other routers. They appear in no packet."""


class Uplink:
    """The router's network device that leads to other machines."""

    def __init__(self, sock: socket.socket, router: int) -> None:
        """sock: a NETLINK_ROUTE socket in the router's namespace. router: a descriptor of that namespace."""
        self._netlink = Netlink(sock)
        self._router = router
        self._vxlan = False

    def open(self, interface: str, address: str, pods: Sequence[IPRange], *, vxlan: bool) -> None:
        """Make the link, or keep that of the node's previous agent. Raises OSError."""
        self._vxlan = vxlan
        name = f'{"vxlan" if vxlan else "routes"}{IPV4.pack(address).hex()}'
        if name not in map(links.name_of_link, self._netlink.dump(links.all_links())):
            self.remove()
            lower = socket.if_nametoindex(interface)
            head = links.peer_end(UPLINK, name, _mac(address), self._router)
            if vxlan:
                device = links.device(head, 'vxlan', _tunnel(lower, address, pods[0]))
            else:
                device = links.device(head + u32(IFLA_LINK, lower), 'macvlan', b'')
            with closing(Netlink.open(NETLINK_ROUTE)) as machine, links.creating('vxlan' if vxlan else 'macvlan'):
                machine.ask(device)
        self._netlink.ask(
            links.configure_link(UPLINK, forwarding=1, route_localnet=1, rp_filter=1, send_redirects=0, arp_ignore=8),
            links.set_link_up(UPLINK),
        )
        for network in pods:
            hops = NEXT_HOPS[family_of(network)]
            self._netlink.ask(
                # The source of "fragmentation needed". A private node has the first address itself.
                links.add_address(UPLINK, str(network[1 if network.is_loopback else -1])),
                links.route(str(hops[0]), hops.prefixlen, UPLINK, table=TABLE_LOCAL),
            )

    def remove(self) -> None:
        """Delete the link, and with it the routes. Raises OSError."""
        try:
            self._netlink.ask(links.delete_link(UPLINK))
        except OSError as e:
            if e.errno != errno.ENODEV:
                raise

    def route(self, nodes: Mapping[IPRange, str]) -> None:
        """Route exactly these podCIDRs, each to the address of its node. Raises OSError."""
        for target in filter(None, map(links.target_by_gateway, self._netlink.dump(links.all_routes()))):
            if ip_range(f'{target[0]}/{target[1]}') not in nodes:
                self._netlink.ask(links.delete_route(*target))
        for pods, address in nodes.items():
            hops = NEXT_HOPS[family_of(pods)]
            hop = str(hops[int(pods[0]) % hops.num_addresses])
            self._netlink.ask(
                *([links.tunnel_end(UPLINK, address, _mac(address))] if self._vxlan else []),
                links.add_neighbour(UPLINK, hop, _mac(address)),
                links.route(str(pods[0]), pods.prefixlen, UPLINK, gateway=hop, table=TABLE_LOCAL),
            )


def _mac(address: str) -> bytes:
    return b'\x02k' + IPV4.pack(address)


def _tunnel(lower: int, address: str, pods: IPRange) -> bytes:
    """The attributes of the VXLAN device. Its network identifier is the end of the cluster's /16 or /48."""
    cluster = int(pods[0]) >> (pods.max_prefixlen - CLUSTER_PREFIX_MIN[family_of(pods)])
    return b''.join(
        (
            u32(IFLA_VXLAN_ID, cluster & 0xFFFF),
            u32(IFLA_VXLAN_LINK, lower),
            attribute(IFLA_VXLAN_LOCAL, IPV4.pack(address)),
            attribute(IFLA_VXLAN_LEARNING, b'\0'),
            attribute(IFLA_VXLAN_PORT, VXLAN_PORT.to_bytes(2)),
        )
    )
