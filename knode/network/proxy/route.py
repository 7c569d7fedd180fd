"""The route from a frontend to its backends."""

from collections.abc import Callable
from dataclasses import dataclass

from knode.network.netns.aliases import Masqueraded
from knode.network.proxy.choice import Choice
from knode.network.proxy.model import Backend, Target
from knode.network.proxy.plan import API_SERVICE, DNS_SERVICE, near, on_node_of
from knode.network.proxy.work import Work

TRIES_MAX = 4
"""Backends of one of the cluster's own Services that a client tries before it is refused."""


@dataclass(frozen=True, slots=True)
class Route:
    """A frontend's backends, with the state and the rules that choose among them."""

    target: Target
    choice: Choice
    """The session affinity, shared by all frontends of the same port of a Service."""
    permits: Callable[[str, Backend], bool] | None = None
    """Whether a client's egress policies allow a backend; None: they do not apply here."""

    def forbids(self, client: str) -> bool:
        """Whether the client's policies allow none of the backends."""
        return self.permits is not None and not any(self.permits(client, b) for b in self.target.backends)

    def source(self, client: str) -> str:
        """The client for which a backend is dialled."""
        return Masqueraded(client) if self.target.masquerades else client

    def order(self, client: str, work: Work) -> list[Backend]:
        """The backends to try for this client, in order; empty if the client is refused.

        That is one backend, as with kube-proxy: a second try would hide a broken endpoint. But the API, the name
        servers and the ingress fail over, because they are parts of Kubeling that end with an agent or a server.
        """
        target = self.target
        if not target.allows(client):
            return []
        backends = near(target.backends, client, work.prefix()) if target.near else target.backends
        if target.preferred:
            backends = on_node_of(target.preferred, client, work.prefix()) or backends
        if target.near and work.remote is not None:
            backends = tuple(b for b in backends if not work.remote.has(b.ip))
        if self.permits is not None:
            backends = tuple(b for b in backends if self.permits(client, b))
        if not backends:
            return []
        first = self.choice.pick(backends, client, target.affinity_s, work.now(), work.rng)
        if first.through or target.service in {API_SERVICE, DNS_SERVICE}:
            others = [backend for backend in backends if backend != first]
            return [first, *work.rng.sample(others, min(len(others), TRIES_MAX - 1))]
        return [first]
