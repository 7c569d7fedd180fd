"""Keeps strangers from a pod's localhost, whose real addresses every program of the machine can dial."""

from __future__ import annotations

import os
from collections.abc import Collection

from knode.network.netns.owners import TCP_LISTEN, socket_of
from knode.node.linux.loopback import Endpoint


class LocalhostGuard:
    def __init__(self, addresses: Collection[str]) -> None:
        """addresses: the real ones from which the pod's containers and port-forward connect."""
        self.addresses = addresses
        self.waiting: dict[Endpoint, int] = {}
        """The pod's own connections that are not accepted yet, by the real endpoint of each listener on localhost."""

    def note_dialled(self, server: Endpoint) -> None:
        if server in self.waiting:
            self.waiting[server] += 1

    def admits(self, client: Endpoint, server: Endpoint) -> bool:
        """Whether a connection that was just accepted is the pod's own. Any user can bind the pod's address."""
        if client[0] not in self.addresses:
            return False
        try:
            found = socket_of(client, server)
        except OSError:  # a kernel without sock_diag tells only the address
            return True
        # A client that has closed its socket has no user any more.
        is_own = (
            self.waiting.get(server, 0) > 0 if found is None or found[0] == TCP_LISTEN else found[1] == os.geteuid()
        )
        if is_own and self.waiting.get(server):
            self.waiting[server] -= 1
        return is_own
