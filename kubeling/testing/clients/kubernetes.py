"""Adapts the official Python client to test clusters.

The client `kubernetes` copies KUBECONFIG into a constant when it is imported. Source: config/kube_config.py.
"""

import importlib
import inspect
import os
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

from kubeling.testing.clients.library import Library, Point
from kubeling.testing.clients.trial import Decoy, Switch

CONSTANT = 'KUBE_CONFIG_DEFAULT_LOCATION'
LIBRARY = Library('kubernetes', '28.1', '37')


def adapted() -> AbstractContextManager[Point]:
    return redirected('kubernetes.config', 'kubernetes.aio.config')


@contextmanager
def default_configurations_kept() -> Iterator[None]:
    """Undo what is loaded as the default of the official clients during the block, as by kopf's login."""

    def classes() -> list[Any]:
        modules = (sys.modules.get(f'{name}.client.configuration') for name in ('kubernetes', 'kubernetes_asyncio'))
        return [module.Configuration for module in modules if module and hasattr(module, 'Configuration')]

    before = {one: getattr(one, '_default', None) for one in classes()}
    try:
        yield
    finally:
        for one in classes():
            one._default = before.get(one)


async def follows(switch: Switch) -> bool:
    if 'kubernetes.aio.config' in sys.modules and not await loads_by_default('kubernetes.aio', switch()):
        return False
    return await loads_by_default('kubernetes', switch())


async def loads_by_default(package: str, decoy: Decoy) -> bool:
    """Whether `load_kube_config` of this package takes the decoy's kubeconfig when it is given none."""
    configuration = importlib.import_module(f'{package}.client').Configuration()
    load = importlib.import_module(f'{package}.config').load_kube_config
    # The user's kubeconfig lacks this context. So it would raise an error, and not run the user's login plugin.
    loading = load(context=decoy.context, client_configuration=configuration)
    if inspect.isawaitable(loading):
        await loading
    return bool(configuration.host == decoy.server)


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
