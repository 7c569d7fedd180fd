"""Adapts lightkube to test clusters.

In a pod, as in many CI systems, lightkube prefers the pod's account to KUBECONFIG. Source: config/kubeconfig.py.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from kubeling.testing.clients.library import Library, Point

LIBRARY = Library('lightkube', '0.15', '1.0', ('lightkube:KubeConfig.from_env.__func__.__defaults__',))


@contextmanager
def adapted() -> Iterator[Point]:
    """Let the default of `from_env(service_account)` name a directory that does not exist."""
    before: dict[Any, tuple[object, ...]] = {}

    def point(kubeconfig: Path) -> None:
        if LIBRARY.is_adapted:
            from_env = sys.modules['lightkube'].KubeConfig.from_env.__func__
            from_env.__defaults__ = (f'{kubeconfig}.absent', *before.setdefault(from_env, from_env.__defaults__)[1:])

    try:
        yield point
    finally:
        for function, defaults in before.items():
            function.__defaults__ = defaults
