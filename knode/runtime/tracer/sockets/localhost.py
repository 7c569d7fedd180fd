"""Keeps strangers' connections from a pod's localhost, whose real addresses every program of the machine can dial."""

import os

from knode.network.netns.owners import TCP_LISTEN, socket_of
from knode.node.linux.loopback import Endpoint
from knode.runtime.tracer.sockets.addresses import PodView


class LocalhostGuard:
    def __init__(self, view: PodView) -> None:
        self._localhosts = set(view.localhosts.values())
        self._is_shared = view.is_node
        self.addresses = {view.real, *self._localhosts}
        """The real ones from which the pod's containers and port-forward connect."""
        self._waiting: dict[Endpoint, int] = {}
        """The pod's own connections that are not accepted yet, by the real endpoint of each listener."""

    def holds(self, real: Endpoint | None) -> bool:
        """Whether a real endpoint is on localhost."""
        return real is not None and real[0] in self._localhosts

    def concerns(self, client: str, server: Endpoint) -> bool:
        """Whether a connection leads to localhost, or would seem to come from the pod's own."""
        return self.holds(server) or (client in self._localhosts and not self._is_shared)

    def note_listening(self, server: Endpoint) -> None:
        self._waiting[server] = 0

    def note_dialled(self, client: str, server: Endpoint) -> None:
        if server in self._waiting and self.concerns(client, server):
            self._waiting[server] += 1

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
            self._waiting.get(server, 0) > 0 if found is None or found[0] == TCP_LISTEN else found[1] == os.geteuid()
        )
        if is_own and self._waiting.get(server):
            self._waiting[server] -= 1
        return is_own
