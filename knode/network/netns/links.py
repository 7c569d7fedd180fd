"""Links, addresses, neighbours and routes of a network namespace as netlink messages.

Source: linux/rtnetlink.h, if_link.h, if_addr.h, neighbour.h.
"""

import errno
import os
import struct
from collections.abc import Iterator
from contextlib import contextmanager

from kcore.ip import IPV4, IPV6, IPRange, family_of, ip_range, pack_address, unpack_address
from knode.network.netns.netlink import CREATE, DUMP, EXCL, REPLACE, Message, attribute, attributes, nest, text, u32

NEWLINK = 16
DELLINK = 17
NEWADDR = 20
DELADDR = 21
NEWROUTE = 24
DELROUTE = 25
GETROUTE = 26
NEWNEIGH = 28
GETLINK = 18
IFF_UP = 1
IFLA_ADDRESS = 1
IFLA_IFNAME = 3
IFLA_LINK = 5
IFLA_LINKINFO = 18
IFLA_AF_SPEC = 26
IFLA_NET_NS_FD = 28
IFLA_INFO_KIND = 1
IFLA_INFO_DATA = 2
VETH_INFO_PEER = 1
IFLA_INET_CONF = 1
IFLA_INET6_ADDR_GEN_MODE = 8
NO_ADDRESS = 1
SETTINGS = {'forwarding': 1, 'send_redirects': 5, 'rp_filter': 8, 'arp_ignore': 19, 'route_localnet': 26}
"""The numbers of the kernel's IPV4_DEVCONF_* settings, by name."""
IFA_ADDRESS = 1
IFA_LOCAL = 2
IFA_F_NODAD = 2
"""The flag that makes an IPv6 address usable at once, without a search for duplicates."""
RTA_DST = 1
RTA_OIF = 4
RTA_GATEWAY = 5
RTA_PREFSRC = 7
NDA_DST = 1
NDA_LLADDR = 2
NUD_PERMANENT = 0x80
NTF_SELF = 2
AF_BRIDGE = 7
TABLE_MAIN = 254
TABLE_LOCAL = 255
SCOPE_EVERYWHERE = 0
SCOPE_LINK = 253
SCOPE_HOST = 254
SCOPE_ANY = 255
UNICAST = 1
LOCAL = 2
DEAD_ENDS = frozenset({6, 7, 8})
"""The types of route blackhole, unreachable and prohibit."""
PROTOCOL_STATIC = 4
LOOPBACK = 1
"""Index of `lo` in every namespace."""
HAS_IPV6 = os.path.exists('/proc/sys/net/ipv6')
"""False for a kernel that was built or booted without IPv6. It refuses the IPv6 settings of a link."""

_LINK = struct.Struct('=BxHiII')
_ADDRESS = struct.Struct('=BBBBI')
_ROUTE = struct.Struct('=BBBBBBBBI')
_NEIGHBOUR = struct.Struct('=BxxxiHBB')


def add_veth_pair(index: int, name: str, mac: bytes, peer: bytes) -> Message:
    """The message that creates a veth pair. `peer_end` builds `peer`."""
    head = _LINK.pack(0, 0, index, 0, 0) + text(IFLA_IFNAME, name) + attribute(IFLA_ADDRESS, mac)
    return device(head, 'veth', attribute(VETH_INFO_PEER, peer))


def device(head: bytes, kind: str, settings: bytes) -> Message:
    info = nest(IFLA_LINKINFO, text(IFLA_INFO_KIND, kind), nest(IFLA_INFO_DATA, settings))
    return Message(NEWLINK, head + info, CREATE | EXCL)


@contextmanager
def creating(kind: str) -> Iterator[None]:
    """Name the kernel's build option if it refuses this kind of device."""
    try:
        yield
    except OSError as e:
        if e.errno != errno.EOPNOTSUPP:
            raise
        raise OSError(f'the kernel lacks CONFIG_{kind.upper()}') from e


def peer_end(index: int, name: str, mac: bytes, namespace: int) -> bytes:
    """The other end of a veth pair. namespace: a descriptor of the network namespace to put it in."""
    head = _LINK.pack(0, 0, index, 0, 0)
    return head + text(IFLA_IFNAME, name) + attribute(IFLA_ADDRESS, mac) + u32(IFLA_NET_NS_FD, namespace)


def set_link_up(index: int) -> Message:
    return Message(NEWLINK, _LINK.pack(0, 0, index, IFF_UP, IFF_UP))


def configure_link(index: int, **wanted: int) -> Message:
    """The message that configures a link before it is up, and turns off automatic IPv6 addresses.

    The settings have their names in /proc/sys/net/ipv4/conf.
    """
    ipv4 = nest(IPV4.domain, nest(IFLA_INET_CONF, *(u32(SETTINGS[k], v) for k, v in wanted.items())))
    ipv6 = nest(IPV6.domain, attribute(IFLA_INET6_ADDR_GEN_MODE, bytes([NO_ADDRESS])))
    return Message(NEWLINK, _LINK.pack(0, 0, index, 0, 0) + nest(IFLA_AF_SPEC, ipv4, ipv6 if HAS_IPV6 else b''))


def delete_link(index: int) -> Message:
    return Message(DELLINK, _LINK.pack(0, 0, index, 0, 0))


def add_address(index: int, own: str, prefix: int = 0, *, scope: int = SCOPE_EVERYWHERE) -> Message:
    """The message that adds an address to a link. Without a prefix length it has no network around it."""
    return Message(NEWADDR, _address(index, own, prefix or family_of(own).bits, scope), CREATE | REPLACE)


def delete_address(index: int, own: str, prefix: int) -> Message:
    return Message(DELADDR, _address(index, own, prefix, 0))


def _address(index: int, own: str, prefix: int, scope: int) -> bytes:
    family = family_of(own)
    head = _ADDRESS.pack(family.domain, prefix, IFA_F_NODAD if family is IPV6 else 0, scope, index)
    return head + attribute(IFA_LOCAL, pack_address(own)) + attribute(IFA_ADDRESS, pack_address(own))


def add_neighbour(index: int, other: str, mac: bytes) -> Message:
    """A permanent neighbour entry: it needs no ARP and does not count against the kernel's table limit."""
    head = _NEIGHBOUR.pack(family_of(other).domain, index, NUD_PERMANENT, 0, 0)
    return Message(
        NEWNEIGH, head + attribute(NDA_DST, pack_address(other)) + attribute(NDA_LLADDR, mac), CREATE | REPLACE
    )


def tunnel_end(index: int, other: str, mac: bytes) -> Message:
    """The message that tells a VXLAN device where to send the frames for a MAC address."""
    head = _NEIGHBOUR.pack(AF_BRIDGE, index, NUD_PERMANENT, NTF_SELF, 0)
    return Message(
        NEWNEIGH, head + attribute(NDA_DST, pack_address(other)) + attribute(NDA_LLADDR, mac), CREATE | REPLACE
    )


def delete_route(target: str, prefix: int) -> Message:
    """The message that deletes the route to a pod, or to the pods of another machine."""
    head = _ROUTE.pack(family_of(target).domain, prefix, 0, 0, TABLE_LOCAL, 0, SCOPE_ANY, UNICAST, 0)
    return Message(DELROUTE, head + attribute(RTA_DST, pack_address(target)))


def all_routes() -> Message:
    return Message(GETROUTE, _ROUTE.pack(0, 0, 0, 0, 0, 0, 0, 0, 0), DUMP)


def all_links() -> Message:
    return Message(GETLINK, _LINK.pack(0, 0, 0, 0, 0), DUMP)


def name_of_link(body: bytes) -> str:
    return attributes(body[_LINK.size :])[IFLA_IFNAME].rstrip(b'\0').decode()


def target_by_gateway(body: bytes) -> tuple[str, int] | None:
    """The address and prefix length of a route in the router; None if the route has no gateway."""
    found = attributes(body[_ROUTE.size :])
    return (unpack_address(found[RTA_DST]), _ROUTE.unpack_from(body)[1]) if RTA_GATEWAY in found else None


def reached_by_route(body: bytes) -> IPRange | None:
    """The destination of a route; None for a default route, a dead end, and a route of another protocol than IP."""
    domain, prefix, _, _, _, _, _, kind, _ = _ROUTE.unpack_from(body)
    if domain not in {IPV4.domain, IPV6.domain} or not prefix or kind in DEAD_ENDS:
        return None
    return ip_range(f'{unpack_address(attributes(body[_ROUTE.size :])[RTA_DST])}/{prefix}', strict=False)


def index_of_link(body: bytes) -> int:
    return int(_LINK.unpack_from(body)[2])


def peer_of_link(body: bytes) -> int:
    """The index of the other end of a veth pair; 0 for `lo`."""
    return int(struct.unpack('=I', attributes(body[_LINK.size :]).get(IFLA_LINK, bytes(4)))[0])


def pod_of_route(body: bytes) -> tuple[str, int] | None:
    """The pod address that a route in the router leads to, and the index of its link; None for other routes."""
    _, prefix, _, _, _, protocol, _, kind, _ = _ROUTE.unpack_from(body)
    if (protocol, kind) != (PROTOCOL_STATIC, UNICAST):
        return None
    found = attributes(body[_ROUTE.size :])
    if prefix != 8 * len(found[RTA_DST]):
        return None
    return unpack_address(found[RTA_DST]), struct.unpack('=I', found[RTA_OIF])[0]


def route(
    target: str,
    prefix: int,
    index: int,
    *,
    gateway: str = '',
    source: str = '',
    kind: int = UNICAST,
    table: int = TABLE_MAIN,
) -> Message:
    scope = SCOPE_EVERYWHERE if gateway else SCOPE_LINK
    if kind == LOCAL:
        scope = SCOPE_HOST
    head = _ROUTE.pack(family_of(target).domain, prefix, 0, 0, table, PROTOCOL_STATIC, scope, kind, 0)
    body = head + attribute(RTA_DST, pack_address(target)) + u32(RTA_OIF, index)
    if gateway:
        body += attribute(RTA_GATEWAY, pack_address(gateway))
    if source:
        body += attribute(RTA_PREFSRC, pack_address(source))
    return Message(NEWROUTE, body, CREATE | REPLACE)
