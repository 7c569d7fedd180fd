"""Frees the metrics and caches that belong to kinds and APIServices which no longer exist.

This is a periodic pass, and no step of the deletion, because requests and watches of a kind can end after it is gone.
"""

from typing import NoReturn

from kapi import kinds
from kapi.aggregation.aggregator import Aggregator
from kapi.registry.catalog import Catalog
from kapi.server.metrics import Metrics
from kapi.storage.cache import REGISTRY, Cache
from kcore import routine

PERIOD_S = 30.0
"""The longest time for which the series of a deleted definition are still exported."""
_BUILT_IN_GROUPS = frozenset(kind.resource.group for kind in (*kinds.KINDS, *kinds.GOVERNING))


async def forget_removed(cache: Cache, catalog: Catalog, metrics: Metrics, aggregator: Aggregator) -> NoReturn:
    while True:
        await routine.sleep(PERIOD_S)
        metrics.forget_unserved(catalog)
        aggregator.forget_outages_of_deleted()
        for resource in cache.under(REGISTRY):
            if _is_custom(resource.prefix) and not catalog.stores(resource.prefix):
                cache.forget_if_unused(resource)


def _is_custom(prefix: str) -> bool:
    """Whether a key prefix can only be a definition's. Parts of the server keep references to the other caches."""
    group = prefix.removeprefix(REGISTRY).partition('/')[0]
    return '.' in group and group not in _BUILT_IN_GROUPS
