"""The route from a frontend to its backends."""

from __future__ import annotations

from dataclasses import dataclass

from knode.proxy.choice import Choice
from knode.proxy.model import Backend, Target
from knode.proxy.plan import near
from knode.proxy.work import Work


@dataclass(frozen=True, slots=True)
class Lead:
    target: Target
    choice: Choice
    """Shared with the other frontends of the same port of a Service."""

    def order(self, client: str, work: Work) -> list[Backend]:
        """Whom to try, one after the other; empty: the client is turned away."""
        target = self.target
        if not target.allows(client):
            return []
        backends = near(target.backends, client, work.prefix()) if target.near else target.backends
        return self.choice.order(backends, client, target.affinity_s, work.now())

    def keep(self, client: str, backend: Backend, work: Work) -> None:
        """The client was sent there."""
        if self.target.affinity_s:
            self.choice.keep(client, backend, work.now())
