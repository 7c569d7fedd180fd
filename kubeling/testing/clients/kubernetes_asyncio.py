"""Adapts kubernetes_asyncio to test clusters.

`kubernetes_asyncio` copies KUBECONFIG into a constant as `kubernetes` does. Source: config/kube_config.py.
"""

from contextlib import AbstractContextManager

from kubeling.testing.clients.kubernetes import loads_by_default, redirected
from kubeling.testing.clients.library import Library, Point
from kubeling.testing.clients.trial import Switch

LIBRARY = Library('kubernetes_asyncio', '28.2', '37')


def adapted() -> AbstractContextManager[Point]:
    return redirected('kubernetes_asyncio.config')


async def follows(switch: Switch) -> bool:
    return await loads_by_default('kubernetes_asyncio', switch())
