"""Adapts the official Python client to test clusters.

The client `kubernetes` copies KUBECONFIG into a constant when it is imported. Source: config/kube_config.py.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from kubeling.testing.clients.library import Library, Point

CONSTANT = 'KUBE_CONFIG_DEFAULT_LOCATION'
LIBRARY = Library('kubernetes', '28.1', '37', (f'kubernetes.config.kube_config:{CONSTANT}',))


def adapted() -> AbstractContextManager[Point]:
    return redirected('kubernetes.config', 'kubernetes.aio.config')


@contextmanager
def redirected(*packages: str) -> Iterator[Point]:
    """Yield a function that sets these packages' default kubeconfig, and restore the default after the block.

    A package that is imported during the block gets the user's value afterwards, as if it had been imported then.
    """

    def holders() -> dict[str, dict[str, object]]:
        names = (name for package in packages for name in (package, f'{package}.kube_config'))
        return {name: vars(module) for name in names if hasattr(module := sys.modules.get(name), CONSTANT)}

    def point(kubeconfig: Path) -> None:
        for holder in holders().values():
            holder[CONSTANT] = str(kubeconfig)

    users = os.environ.get('KUBECONFIG', '~/.kube/config')
    before = {name: holder[CONSTANT] for name, holder in holders().items()}
    try:
        yield point
    finally:
        for name, holder in holders().items():
            holder[CONSTANT] = before.get(name, users)
