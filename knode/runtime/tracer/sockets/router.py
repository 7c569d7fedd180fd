"""Does for a traced pod what the router does with namespaces: it picks a Service's backend and applies NetworkPolicies.

It reads the files that the agents write: see `knode.network.traced.RouteLinks` and `knode.node.linux.policies`.
"""

import os
import socket

from kcore.ip import IPV6, family_of, join_address, split_address
from knode.node.linux.loopback import POD_OCTET, UNKNOWN_CLIENT, Endpoint, owner_of
from knode.node.linux.policies import PROTOCOL_NAMES, UNLISTED_BACKENDS, TracedPolicies, masquerade_link, relayed_link
from knode.runtime.tracer.sockets.addresses import PodView, localhost_for


class Router:
    """Decides where the new connections and flows of one pod go. In all methods, `kind` is the socket's type."""

    def __init__(self, view: PodView, routes: str, policies: str) -> None:
        """routes, policies: the folders with the agents' files."""
        self._view = view
        self._routes = routes
        self._policies = TracedPolicies(policies, view.map)

    def server_for(self, kind: int, dialled: Endpoint) -> Endpoint | None:
        """The endpoint that the pod dials, or a random backend of it; None if a NetworkPolicy drops the packets."""
        if localhost_for(dialled[0]) or family_of(dialled[0]) is IPV6:
            return dialled
        may_be_direct = kind == socket.SOCK_STREAM and not self._is_pod(dialled[0])
        direct = self._backends(join_address(*dialled)) if may_be_direct else []
        server = split_address(direct[int.from_bytes(os.urandom(4)) % len(direct)]) if direct else dialled
        if not self._policies.are_in_use():
            return server
        protocol = PROTOCOL_NAMES[kind]
        relayed = [] if direct else self._backends(relayed_link(protocol, dialled))
        if relayed == [UNLISTED_BACKENDS]:
            return server
        candidates = map(split_address, relayed) if relayed else [server]
        return server if any(self._allows(protocol, candidate) for candidate in candidates) else None

    def masquerades(self, dialled: Endpoint, server: Endpoint) -> bool:
        """Whether a server that `server_for` has chosen is to see the node. The agent does that for what it relays."""
        return server != dialled and os.access(
            f'{self._routes}/{masquerade_link(dialled)}', os.F_OK, follow_symlinks=False
        )

    def _is_pod(self, host: str) -> bool:
        """Whether an address is a pod's, and so no frontend's. The first address of a podCIDR is the node's."""
        return owner_of(self._view.map.real(host)) == POD_OCTET and not host.endswith('.1')

    def _backends(self, link: str) -> list[str]:
        try:
            return os.readlink(f'{self._routes}/{link}').split()
        except FileNotFoundError:
            return []

    def _allows(self, protocol: str, server: Endpoint) -> bool:
        client = self._view.address
        return self._policies.let_out(client, protocol, server) and self._policies.let_in(client, protocol, server)

    def restricts_clients(self) -> bool:
        """Whether the pod has ingress rules."""
        return self._policies.are_in_use() and self._policies.restrict_clients_of(self._view.address)

    def admits(self, kind: int, real: str, port: int) -> bool:
        """Whether the pod's ingress rules allow a client at one of its ports. real: the client's real address."""
        view = self._view
        if real in view.localhosts.values() or real == UNKNOWN_CLIENT:  # whoever dials has checked the true address
            return True
        return self._policies.let_in(view.map.shown(real), PROTOCOL_NAMES[kind], (view.address, port))
