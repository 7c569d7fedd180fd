"""Copies of the watch cache that lag as upstream's do, for `--pace kubernetes`."""

import asyncio
import math
from collections.abc import Iterable

from kapi.storage.base import Event
from kapi.storage.cache import Cache, CacheObserver, resource_prefix
from kapi.storage.entries import CacheEntry
from kapi.storage.resource import ResourceCache
from kcore.contracts.pace import Delay
from kcore.env import Clock


class DelayedCopy(CacheObserver):
    """A copy of some resources of the cache, which is renewed at most once in each period of a delay."""

    def __init__(self, cache: Cache, clock: Clock, prefixes: tuple[str, ...], delay: Delay, *, ticks: bool) -> None:
        """ticks:  whether every change waits for a timer's tick. If not, one after a quiet period passes at once."""
        self._cache = cache
        self._clock = clock
        self._prefixes = prefixes
        self._delay = delay
        self._ticks = ticks
        self._copies = {prefix: ResourceCache(prefix, cache.resource(prefix).history) for prefix in prefixes}
        self._renewed_at = -math.inf
        self._is_due = False
        cache.observers.append(self)

    def resource(self, prefix: str) -> ResourceCache:
        return self._copies[prefix]

    def peek(self, key: str) -> CacheEntry | None:
        return self._copies[resource_prefix(key)].entries.get(key)

    def reloaded(self) -> None:
        for prefix, copy in self._copies.items():
            copy.replace(self._cache.resource(prefix).entries.copy())

    def changed(self, events: Iterable[Event]) -> None:
        if self._is_due or not any(event.key.startswith(self._prefixes) for event in events):
            return
        now = self._clock.monotonic()
        pause_s = self._delay.until_tick(now) if self._ticks else self._renewed_at + self._delay.seconds - now
        self._is_due = True
        asyncio.get_running_loop().call_later(max(0.0, pause_s), self._renew)

    def _renew(self) -> None:
        self._is_due = False
        self._renewed_at = self._clock.monotonic()
        self.reloaded()
