"""Adapts kr8s to test clusters.

`kr8s.api()` returns any client that it made earlier, also one of another cluster. Source: kr8s/asyncio/_api.py.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from kubeling.testing.clients.library import Library, Point

LIBRARY = Library('kr8s', '0.19', '0.20', ('kr8s:Api._instances',))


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


def _exchange(clients: dict[str, Any]) -> dict[str, Any]:
    if not LIBRARY.is_adapted:
        return {}
    cache = sys.modules['kr8s'].Api._instances
    before = dict(cache)
    cache.clear()
    cache.update(clients)
    return before
