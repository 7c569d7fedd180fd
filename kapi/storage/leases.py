"""Leases of the drivers that have them.

Keys with a time to live share leases: one lease serves the writes of a short while, so that a flood of Events does
not become a flood of leases. The lease lives a little longer than asked, so that no key goes too early.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from kcore.env import Env

LEASE_SHARE_S_MAX = 60.0
"""Longest time during which writes join one lease."""
LEASE_SHARE_FRACTION = 0.05
"""Writes also join one lease for at most this fraction of the time to live."""
LEASE_KEYS_MAX = 1_000
"""Keys of one lease: what its expiry deletes at one revision."""


@dataclass(slots=True)
class _Lease:
    id: int
    until: float
    keys: int = 0


class Leases:
    def __init__(self, grant: Callable[[int], Awaitable[int]], env: Env) -> None:
        self._grant = grant
        self._env = env
        self._leases: dict[int, _Lease] = {}

    async def lease(self, ttl_s: int) -> int:
        """A lease with at least `ttl_s` to live, shared with other writes of about now; 0 for none."""
        if not ttl_s:
            return 0
        now = self._env.clock.monotonic()
        lease = self._leases.get(ttl_s)
        if lease is None or now >= lease.until or lease.keys >= LEASE_KEYS_MAX:
            share_s = min(LEASE_SHARE_S_MAX, ttl_s * LEASE_SHARE_FRACTION)
            granted = await self._grant(ttl_s + round(share_s + 0.5))
            lease = self._leases[ttl_s] = _Lease(granted, now + share_s)
        lease.keys += 1
        return lease.id
