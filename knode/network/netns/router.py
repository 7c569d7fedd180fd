"""The router: a network namespace to which every pod has a link, and which treats all other addresses as local.

A pod has its address on `eth0` and routes everything but 127.0.0.0/16 through it, so addresses of 127.0.0.0/8 work
between pods. All other traffic ends in the router, where the agents' sockets can have any address: those of Services,
and those of clients from elsewhere. Where none of them listens the client is refused by the kernel.
"""

import contextlib
import errno
import os
from collections.abc import Iterable, Iterator, Sequence

from kcore.ip import IPV4, IPV6, Family, family_of, pack_address
from knode.network.netns import links
from knode.network.netns.links import LOOPBACK
from knode.network.netns.netlink import NETLINK_ROUTE, Message, Netlink
from knode.network.netns.spaces import CLONE_NEWNET, enter, new_network
from knode.node.linux import host

GATEWAY = '169.254.1.1'
"""The router's address inside pods."""
GATEWAYS = {IPV4: GATEWAY, IPV6: 'fdff:a9fe::1'}
"""That of IPv6 is not link-local, because it is also the source of connections and of ICMP errors."""
PROBE_ADDRESS = '127.255.255.254'
"""An address that no pod has. A trial link uses it to show whether the kernel supports pod networks."""
PROBE_ADDRESSES = {IPV4: PROBE_ADDRESS, IPV6: 'fdff:a9fe::fe'}
GATEWAY_MAC = bytes([2, 0, 0, 0, 0, 1])
POD_LINK = 2
"""Index of `eth0` in a pod."""
LOW_PORTS = 'ipv4/ip_unprivileged_port_start'
"""The sysctl of both families with the lowest port that needs no privilege."""
NO_PING = 'ipv4/icmp_echo_ignore_all'
"""The IPv4 sysctl that turns off the answers to pings."""
PING_GROUPS = 'ipv4/ping_group_range'
"""The sysctl of both families with the groups that may open ping sockets."""


class Router:
    """Creates the network namespaces of pods, and links them to the router's namespace."""

    def __init__(self, namespace: int) -> None:
        """The calling process must be in the router's namespace, and stays there."""
        self._namespace = namespace
        self._netlink = Netlink.open(NETLINK_ROUTE)
        spans = [[*map(int, line.split())] for line in host.read_file('/proc/self/gid_map').splitlines()]
        self._last_group = min(max(first + count - 1 for first, _, count in spans), 2**31 - 1)

    def begin(self) -> None:
        """Make a new namespace a router. Raises OSError."""
        _set(LOW_PORTS, 0)
        _set(NO_PING, 1)  # it would answer for the whole world
        self._netlink.ask(
            links.configure_link(LOOPBACK, forwarding=1, route_localnet=1),
            links.set_link_up(LOOPBACK),
            _all_local(IPV4),
        )

    def enable_ipv6(self) -> None:
        """Let the router do for IPv6 what it does for IPv4. Doing so again changes nothing. Raises OSError."""
        why = why_no_ipv6()
        if why:
            raise OSError(f'pods cannot have IPv6: {why}')
        for name in ('conf/all/forwarding', 'ip_nonlocal_bind', 'icmp/echo_ignore_all'):
            _set(f'ipv6/{name}', 1)
        self._netlink.ask(links.add_address(LOOPBACK, GATEWAYS[IPV6]), _all_local(IPV6))

    def add(self, addresses: Sequence[str]) -> int:
        """Create a network namespace with an address of each family, and return its descriptor. Raises OSError."""
        pod = new_network()
        try:
            _set(LOW_PORTS, 0)  # also for users of a container that are not root, as containerd has it
            _set(PING_GROUPS, f'0 {self._last_group}')
            inside = Netlink.open(NETLINK_ROUTE)
            inside.ask(
                links.set_link_up(LOOPBACK),
                links.delete_address(LOOPBACK, '127.0.0.1', 8),
                links.add_address(LOOPBACK, '127.0.0.1', 16, scope=links.SCOPE_HOST),
            )
        finally:
            enter(self._namespace, CLONE_NEWNET)
        try:
            self._link(addresses, pod, inside)
        except OSError:
            os.close(pod)
            raise
        finally:
            inside.close()
        return pod

    def join(self, addresses: Sequence[str], pod: int) -> None:
        """Link an existing pod namespace to this router, in case its earlier router is gone. Raises OSError."""
        if self._has(addresses[0]):
            return
        with contextlib.closing(self._netlink_in(pod)) as inside:
            self._link(addresses, pod, inside)

    def find(self, address: str, processes: Iterable[int]) -> int | None:
        """A descriptor of the namespace with this address, if one of these processes is in it. Raises OSError."""
        for pid in processes if self._has(address) else ():
            with contextlib.suppress(OSError), contextlib.ExitStack() as opened:  # it may have ended
                namespace = os.open(f'/proc/{pid}/ns/net', os.O_RDONLY | os.O_CLOEXEC)
                opened.callback(os.close, namespace)
                inside = opened.enter_context(contextlib.closing(self._netlink_in(namespace)))
                ends = {(links.index_of_link(b), links.peer_of_link(b)) for b in inside.dump(links.all_links())}
                if (POD_LINK, index_of(address)) in ends:
                    return os.dup(namespace)
        return None

    def _netlink_in(self, pod: int) -> Netlink:
        enter(pod, CLONE_NEWNET)
        try:
            return Netlink.open(NETLINK_ROUTE)
        finally:
            enter(self._namespace, CLONE_NEWNET)

    def leave(self, addresses: Sequence[str]) -> None:
        """Refuse further connections to this pod. Its link goes with its namespace."""
        with contextlib.suppress(OSError):  # it has gone
            self._netlink.ask(*(links.delete_route(address, family_of(address).bits) for address in addresses))

    def _has(self, address: str) -> bool:
        try:
            self._netlink.ask(links.set_link_up(index_of(address)))
        except OSError as e:
            if e.errno != errno.ENODEV:
                raise
            return False
        return True

    def _link(self, addresses: Sequence[str], pod: int, inside: Netlink) -> None:
        index = index_of(addresses[0])
        mac = bytes([2, 0]) + _short(addresses[0])
        if self._has(addresses[0]):  # of a pod that ended just now; the kernel takes its time
            self._netlink.ask(links.delete_link(index))
        with links.creating('veth'):
            self._netlink.ask(
                links.add_veth_pair(index, f'pod{index:x}', GATEWAY_MAC, links.peer_end(POD_LINK, 'eth0', mac, pod)),
                links.configure_link(index, forwarding=1, route_localnet=1, rp_filter=1, send_redirects=0),
                links.set_link_up(index),
                *(message for address in addresses for message in _to_pod(address, index, mac)),
            )
        inside.ask(
            links.configure_link(POD_LINK, route_localnet=1),
            links.set_link_up(POD_LINK),
            *(message for address in addresses for message in _to_router(address)),
        )


def _all_local(family: Family) -> Message:
    return links.route(family.wildcard, 0, LOOPBACK, kind=links.LOCAL, table=links.TABLE_LOCAL)


def _to_pod(address: str, index: int, mac: bytes) -> Iterator[Message]:
    yield links.add_neighbour(index, address, mac)
    yield links.route(address, family_of(address).bits, index, table=links.TABLE_LOCAL)


def _to_router(address: str) -> Iterator[Message]:
    family = family_of(address)
    yield links.add_address(POD_LINK, address)
    yield links.add_neighbour(POD_LINK, GATEWAYS[family], GATEWAY_MAC)
    yield links.route(GATEWAYS[family], family.bits, POD_LINK)
    yield links.route(family.wildcard, 0, POD_LINK, gateway=GATEWAYS[family], source=address)


def _short(address: str) -> bytes:
    """Four bytes that tell a pod from the cluster's others. For IPv6, they end its node's prefix and its address."""
    data = pack_address(address)
    return data if family_of(address) is IPV4 else data[5:8] + data[-1:]


def why_no_ipv6() -> str:
    """Why a router of this machine could not forward IPv6; empty if it could."""
    if not links.HAS_IPV6:
        return 'the kernel lacks CONFIG_IPV6, or was started with ipv6.disable=1'
    if os.statvfs('/proc/sys/net').f_flag & os.ST_RDONLY:
        return '/proc/sys is read-only, as in a container without --security-opt systempaths=unconfined'
    return ''


def index_of(address: str) -> int:
    """The index of a pod's link in the router. It follows from the primary address, so it needs no storage."""
    index = int.from_bytes(_short(address)[1:])
    return 1 << 24 if index == LOOPBACK else index


def _set(name: str, value: int | str) -> None:
    """Set a sysctl of the current network namespace. Pods do without it where /proc/sys is read-only."""
    try:
        host.write_file(f'/proc/sys/net/{name}', str(value))
    except OSError as e:
        if e.errno != errno.EROFS:
            raise
