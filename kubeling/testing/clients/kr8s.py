"""Adapts kr8s to test clusters.

`kr8s.api()` returns any client that it made earlier, also one of another cluster. Source: kr8s/asyncio/_api.py.
"""

import importlib
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from kubeling.testing.clients.library import Library, Point
from kubeling.testing.clients.trial import Switch

LIBRARY = Library('kr8s', '0.19', '0.20')


@contextmanager
def adapted() -> Iterator[Point]:
    """Hide the user's clients during the block, and forget those of each test cluster."""

    def point(_: Path) -> None:
        _exchange({})

    before = _exchange({})
    try:
        yield point
    finally:
        _exchange(before)


async def follows(switch: Switch) -> bool:
    api = importlib.import_module('kr8s.asyncio').api
    # kr8s sends a request with each client that it returns. So the kubeconfig is named until kr8s is known to forget.
    earlier_kubeconfig = str(switch().kubeconfig)
    earlier = await api(kubeconfig=earlier_kubeconfig)
    switch()
    if await api(kubeconfig=earlier_kubeconfig) is earlier:
        return False
    decoy = switch()
    return bool((await api()).auth.server == decoy.server)


def _exchange(clients: dict[str, Any]) -> dict[str, Any]:
    api_class = getattr(sys.modules['kr8s'], 'Api', None) if LIBRARY.is_imported else None
    cache = getattr(api_class, '_instances', None)
    if not isinstance(cache, dict):  # `follows` finds out whether this release keeps its clients elsewhere
        return {}
    before = dict(cache)
    cache.clear()
    cache.update(clients)
    return before
