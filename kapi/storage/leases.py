"""Shares store leases among writes with a time to live, for the drivers that have leases.

Keys with a time to live share leases: one lease serves the writes of a short while, so that a flood of Events does
not become a flood of leases. The lease lives a little longer than asked, so that no key goes too early.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from kcore.env import Env

LEASE_SHARE_S_MAX = 60.0
"""The longest time during which new writes share one store lease."""
LEASE_SHARE_FRACTION = 0.05
"""New writes share one store lease for at most this fraction of their time to live."""
LEASE_KEYS_MAX = 1_000
"""The most keys that share one store lease. Its expiry deletes them all in one revision."""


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
        """A store lease with at least `ttl_s` to live, shared with other recent writes; 0 without a time to live."""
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
