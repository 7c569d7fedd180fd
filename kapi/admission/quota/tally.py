"""The quota usage of stored objects, as sums that follow the changes in the watch cache."""

from dataclasses import dataclass, field
from decimal import Context, Decimal

import orjson

from kapi.registry.catalog import key_prefix
from kapi.storage.cache import Cache
from kapi.storage.entries import CacheEntry
from kapi.storage.scans import cost_of
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, namespace_of, spec_of
from kcore.meta.quantity import QuantityError
from kcore.meta.quota import Amounts, ExtendedDevices, in_scope, usage_of
from kcore.steps import Steps, at_once

TALLIES_MAX = 4_096
"""The most sums that are kept. The least recently used one is dropped, and is recounted at its next use."""
USAGE_ROWS = 40
"""The cost of computing the usage of a decoded object, in the unit of `kcore.steps`."""
_EXACT = Context(prec=100)
"""The default precision would round a small amount beside a huge one, and the error would outlast the huge one."""


def usage_in(quota: Obj, resource: Resource, obj: Obj, extended: ExtendedDevices | None = None) -> Amounts:
    """What one object counts towards a quota. An object with an invalid quantity counts for nothing."""
    try:
        return usage_of(resource.qualified, obj, extended) if in_scope(quota, resource.qualified, obj) else {}
    except QuantityError:
        return {}


@dataclass(slots=True)
class _Tally:
    """The usage of one resource in one namespace under a set of scopes, as of a revision."""

    loads: int
    """The value of `ResourceCache.loads` when the objects were counted."""
    revision: int = 0
    used: Amounts = field(default_factory=dict)
    outdated: dict[str, CacheEntry | None] = field(default_factory=dict)
    """The keys that have changed up to `revision`, each with the version that `used` still counts, if any."""

    def add(self, amounts: Amounts, sign: int) -> None:
        for name, amount in amounts.items():
            total = _EXACT.fma(amount, sign, self.used.pop(name, Decimal(0)))
            if total:
                self.used[name] = total


class Tallies:
    """The sums of one API server. Each is brought up to date when it is read."""

    def __init__(self, cache: Cache) -> None:
        self._cache = cache
        self._tallies: dict[tuple[str, bytes], _Tally] = {}
        cache.on_forget.append(self._forget)

    def _forget(self, prefix: str) -> None:
        self._tallies = {key: tally for key, tally in self._tallies.items() if not key[0].startswith(prefix)}

    def used(self, quota: Obj, resource: Resource) -> Amounts:
        """What the stored objects of a resource count towards a quota. Do not change the result."""
        return at_once(self.counting(quota, resource))

    def counting(self, quota: Obj, resource: Resource) -> Steps[Amounts]:
        """Compute `used` in steps. The first count of a namespace decodes all its objects."""
        while True:
            tally = self._tally(quota, resource)  # again after each step, because a pause may have changed the cache
            if not tally.outdated:
                return tally.used
            key, counted = tally.outdated.popitem()
            cost = 0
            for entry, sign in ((counted, -1), (self._cache.peek(key), 1)):
                if entry is not None:
                    tally.add(usage_in(quota, resource, entry.glance()), sign)
                    cost += USAGE_ROWS + cost_of(entry)
            yield cost

    def _tally(self, quota: Obj, resource: Resource) -> _Tally:
        """The tally of a quota's scopes, which knows all changed objects but has not counted them yet."""
        cached = self._cache.resource(key_prefix(resource))
        prefix = f'{cached.prefix}{namespace_of(quota)}/'
        spec = spec_of(quota)
        identity = prefix, orjson.dumps([spec.get('scopes'), spec.get('scopeSelector')])
        tally = self._tallies.pop(identity, None)
        if tally is None or tally.loads != cached.loads or tally.revision < cached.history.floor:
            tally = _Tally(cached.loads, outdated=dict.fromkeys(cached.range(prefix)))
        else:
            for event in cached.history.since(tally.revision, prefix):
                tally.outdated.setdefault(event.entry.key, event.prev)
        tally.revision = self._cache.revision
        self._tallies[identity] = tally
        if len(self._tallies) > TALLIES_MAX:
            del self._tallies[next(iter(self._tallies))]
        return tally
