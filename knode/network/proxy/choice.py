"""Picks the backend for a new connection or flow: at random, as kube-proxy does, or by session affinity. Pure.

With affinity, an unknown client is placed by a hash of client and backend. So most clients keep their backend when a
proxy takes over from a dead one or loses its table.
"""

import zlib
from collections.abc import Sequence
from random import Random

from knode.network.proxy.model import Backend

CLIENTS_MAX = 10_000
"""Clients remembered for one port of a Service; beyond, the one seen longest ago is forgotten."""


class Choice:
    """The session affinity of one port of a Service. Times are seconds of the monotonic clock."""

    def __init__(self) -> None:
        self._clients: dict[str, tuple[Backend, float]] = {}
        """Each client's backend and when the client was last seen, least recently seen first."""

    def pick(self, backends: Sequence[Backend], client: str, affinity_s: int, now: float, rng: Random) -> Backend:
        """One of the backends, which must not be empty. With affinity it is remembered, whether or not it answers."""
        if not affinity_s:
            return rng.choice(backends)
        backend, seen = self._clients.pop(client, (None, now))
        if now - seen >= affinity_s:
            backend = rng.choice(backends)
        elif backend is None or backend not in backends:
            backend = _by_hash(backends, client)
        self._clients[client] = backend, now
        if len(self._clients) > CLIENTS_MAX:
            del self._clients[next(iter(self._clients))]
        return backend

    def forget(self) -> None:
        """Forget all clients, because session affinity was switched off."""
        self._clients.clear()


def _by_hash(backends: Sequence[Backend], client: str) -> Backend:
    """Pick a backend by rendezvous hashing: when a backend goes, only its own clients move."""
    return max(backends, key=lambda backend: zlib.crc32(f'{client}|{backend.ip}:{backend.port}'.encode()))
