"""Picks the backend for a new connection or flow: round robin, or session affinity. Pure.

An unknown client is placed by a hash of client and backend. So most clients keep their backend when a proxy takes over
from a dead one or loses its table. A client whose affinity has run out moves on to the next backend.
"""

from __future__ import annotations

import zlib
from collections.abc import Sequence

from knode.network.proxy.model import Backend

CLIENTS_MAX = 10_000
"""Clients remembered for one port of a Service; beyond, the one seen longest ago is forgotten."""
TRIES_MAX = 4
"""Backends that a connection tries before its client is refused."""


class Choice:
    """The balancing state of one port of a Service. Times are seconds of the monotonic clock."""

    def __init__(self) -> None:
        self._turn = 0
        self._clients: dict[str, tuple[Backend, float]] = {}
        """Each client's backend and when the client was last seen, least recently seen first."""

    def order(self, backends: Sequence[Backend], client: str, affinity_s: int, now: float) -> list[Backend]:
        """The backends to try for this client, in order."""
        count = len(backends)
        if not count:
            return []
        if affinity_s:
            known, seen = self._clients.get(client, (None, now))
            expired = now - seen >= affinity_s
            first = backends.index(known) + expired if known in backends else _by_hash(backends, client)
        else:
            first = self._turn % count
            self._turn = first + 1
        return [backends[(first + i) % count] for i in range(min(count, TRIES_MAX))]

    def keep(self, client: str, backend: Backend, now: float) -> None:
        """Remember the client's backend, for session affinity."""
        self._clients.pop(client, None)
        self._clients[client] = backend, now
        if len(self._clients) > CLIENTS_MAX:
            del self._clients[next(iter(self._clients))]

    def forget(self) -> None:
        """Forget all clients, because session affinity was switched off."""
        self._clients.clear()


def _by_hash(backends: Sequence[Backend], client: str) -> int:
    """Pick a backend's index by rendezvous hashing: when a backend goes, only its own clients move."""
    return max(range(len(backends)), key=lambda i: zlib.crc32(f'{client}|{backends[i].ip}:{backends[i].port}'.encode()))
