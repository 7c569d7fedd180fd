"""Tracks the addresses of all pods with network namespaces, across the agents of this machine.

The router's namespace has a route for each pod, and the kernel reports route changes.
"""

import errno
import socket

from kcore.env.readiness import watch_readable
from knode.network.netns.links import DELLINK, DELROUTE, NEWROUTE, all_routes, index_of_link, pod_of_route
from knode.network.netns.netlink import Netlink

GROUP_LINK = 0x1
GROUP_IPV4_ROUTE = 0x40
GROUP_IPV6_ROUTE = 0x400


class Members:
    """The set of addresses of this machine's pods that have network namespaces."""

    def __init__(self, sock: socket.socket) -> None:
        """sock: a non-blocking NETLINK_ROUTE socket in the router's namespace."""
        self._sock = sock
        self._netlink = Netlink(sock)
        self._known: set[str] = set()
        self._by_link: dict[int, set[str]] = {}
        sock.bind((0, GROUP_LINK | GROUP_IPV4_ROUTE | GROUP_IPV6_ROUTE))
        self._netlink.send(all_routes())
        self._on_readable()
        self._watcher = watch_readable(sock, self._on_readable)

    def __contains__(self, address: str) -> bool:
        return address in self._known

    def _on_readable(self) -> None:
        while not self._read_news():
            # The older news must go first: a full socket has no room for the list, and they may be outdated.
            self._read_news()
            self._known.clear()
            self._by_link.clear()
            self._netlink.send(all_routes())

    def _read_news(self) -> bool:
        """Apply the kernel's messages. False if there were more than the socket holds."""
        try:
            for kind, body in self._netlink.received():
                pod = pod_of_route(body) if kind in {NEWROUTE, DELROUTE} else None
                if pod and kind == NEWROUTE:
                    address, link = pod
                    self._known.add(address)
                    self._by_link.setdefault(link, set()).add(address)
                elif pod:
                    self._known.discard(pod[0])
                elif kind == DELLINK:  # its IPv4 route goes without a message
                    self._known -= self._by_link.pop(index_of_link(body), set())
        except OSError as e:
            if e.errno != errno.ENOBUFS:
                raise
            return False
        return True

    def close(self) -> None:
        self._watcher.close()
        self._sock.close()
