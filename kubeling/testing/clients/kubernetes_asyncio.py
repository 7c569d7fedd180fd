"""Adapts kubernetes_asyncio to test clusters.

`kubernetes_asyncio` copies KUBECONFIG into a constant as `kubernetes` does. Source: config/kube_config.py.
"""

from __future__ import annotations

from contextlib import AbstractContextManager

from kubeling.testing.clients.kubernetes import CONSTANT, redirected
from kubeling.testing.clients.library import Library, Point

LIBRARY = Library('kubernetes_asyncio', '28.2', '37', (f'kubernetes_asyncio.config.kube_config:{CONSTANT}',))


def adapted() -> AbstractContextManager[Point]:
    return redirected('kubernetes_asyncio.config')
