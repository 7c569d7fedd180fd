"""Kubeling's Python API. See `kctl help python-api`.

`testing` runs a Kubernetes inside a test, `client` talks to any Kubernetes, `controller` declares and runs
controllers, `finder` finds an operator's bugs, and `store` runs and talks to the key-value store. All other modules and
packages are internal.
"""

from importlib import import_module
from typing import TYPE_CHECKING

__all__ = ['__version__', 'client', 'controller', 'finder', 'store', 'testing']

if TYPE_CHECKING:
    from kcore import __version__
    from kubeling import client, controller, finder, store, testing
else:

    def __getattr__(name: str) -> object:
        """Import each name at its first use, because pytest imports this package in every run."""
        if name == '__version__':
            return import_module('kcore').__version__
        if name not in __all__:
            raise AttributeError(f'module {__name__!r} has no attribute {name!r}')
        return import_module(f'{__name__}.{name}')

    def __dir__() -> list[str]:
        return __all__
