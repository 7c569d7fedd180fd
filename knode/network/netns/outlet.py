"""Egress of one node's pods to non-pod addresses: a queue of TCP SYN packets, and two sockets.

The router treats all such addresses as local. Its rules for a node hold each first packet until the agent has decided,
and then give the connection to one listening socket, which sees the original destination. Of UDP only the first
datagram of each flow arrives this way. Without an agent the kernel refuses the pod. The rules are a table of their own,
which the node's next agent replaces.

A packet with an IPv6 extension header is not held. The agent judges its connection once the socket has accepted it.
"""

import socket
from collections.abc import Iterator

from kcore.contracts.balancer import INGRESS_CLIENT
from kcore.ip import IPV4, IPV6, IPRange, family_of, ip_range
from knode.network.netns import nft
from knode.network.netns.aliases import alias_of
from knode.network.netns.features import Features
from knode.network.netns.links import LOOPBACK
from knode.network.netns.netlink import BURST_BYTES, Message, Netlink
from knode.network.netns.queue import Packet, PacketQueue
from knode.network.netns.uplink import UPLINK

REFUSED = 1
"""The packet mark of a SYN whose connection is to be refused."""
ASK_PRIORITY = -90
"""The netfilter priority of the chain that queues SYN packets. It follows destination NAT, which has -100."""
TAKE_PRIORITY = -80
"""The netfilter priority of the chain that hands packets to the outlet's sockets."""
TRANSPARENT = {IPV4: (socket.IPPROTO_IP, 19), IPV6: (socket.IPPROTO_IPV6, 75)}
RECVORIGDSTADDR = {IPV4: (socket.IPPROTO_IP, 20), IPV6: (socket.IPPROTO_IPV6, 74)}
BACKLOG = 4096


class Outlet:
    """The rules and sockets that hand the agent all traffic that leaves the pod network."""

    def __init__(
        self,
        listener: socket.socket,
        datagrams: socket.socket,
        queue: socket.socket,
        rules: socket.socket,
        pods: IPRange,
        *,
        features: Features,
        meshed: bool = False,
    ) -> None:
        """All four sockets are in the router's namespace. `queue` and `rules` are NETLINK_NETFILTER sockets.

        pods: addresses of the node's pods. meshed: the cluster may have other machines. Raises OSError.
        """
        family = family_of(pods)
        for sock in (listener, datagrams):
            sock.setsockopt(*TRANSPARENT[family], 1)
        listener.bind((family.wildcard, 0))  # every address of the router is a destination of pods
        listener.listen(BACKLOG)
        number = listener.getsockname()[1]  # an IPv6 listener has its port in both families, so the number is unique
        datagrams.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BURST_BYTES)
        datagrams.setsockopt(*RECVORIGDSTADDR[family], 1)
        if family is IPV6:
            datagrams.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        datagrams.bind((family.wildcard, 0))
        self.listener = listener
        self.datagrams = datagrams
        self.queue = PacketQueue(queue, number)
        nft.commit(Netlink(rules), *_table(pods, number, datagrams.getsockname()[1], features, meshed=meshed))

    def close(self) -> None:
        self.listener.close()
        self.datagrams.close()
        self.queue.close()

    def refuse(self, packet: Packet) -> None:
        """Refuse the connection as a closed port would."""
        self.queue.accept(packet, REFUSED)


def _table(pods: IPRange, number: int, udp_port: int, features: Features, *, meshed: bool) -> Iterator[Message]:
    """The messages that create the outlet's rules. `number` is both the queue's number and the TCP listener's port."""
    table = nft.Table(family_of(pods), f'outlet-{pods.network_address}')
    yield from (nft.table(table), nft.no_table(table), nft.table(table))
    yield nft.base_chain(table, 'ask', nft.Hook.PREROUTING, ASK_PRIORITY)
    yield nft.base_chain(table, 'take', nft.Hook.PREROUTING, TAKE_PRIORITY)
    for traffic, local in _taken(pods, features.to_local(), meshed=meshed):
        tcp = traffic + nft.first_of_tcp() + local
        udp = traffic + nft.protocol(socket.IPPROTO_UDP)
        yield nft.rule(table, 'ask', tcp, nft.plain_tcp(table.family), nft.queue(number))
        yield nft.rule(table, 'take', tcp, nft.marked(0), nft.tproxy(table.family, number))
        yield nft.rule(table, 'take', udp, features.to_socket(), nft.accept())
        yield nft.rule(table, 'take', udp, local, nft.tproxy(table.family, udp_port))


def _taken(pods: IPRange, local: bytes, *, meshed: bool) -> Iterator[tuple[bytes, bytes]]:
    """Yield two matches for each kind of traffic that the outlet takes: all of it, and what ends in the router."""
    yield nft.source_in(pods) + nft.by_link(LOOPBACK, no=True), local  # the agent's sockets have such addresses, too
    if meshed:
        yield nft.by_link(UPLINK) + nft.destination_in(pods), local  # to pods in the machine's network
        source = INGRESS_CLIENT if family_of(pods) is IPV4 else alias_of(INGRESS_CLIENT, IPV6)
        ingress = nft.by_link(LOOPBACK) + nft.source_in(ip_range(source))
        yield ingress + nft.destination_in(pods, no=True), b''
