"""Kubeling's Python API. See `kctl help python-api`.

`testing` runs a Kubernetes inside a test, `client` talks to any Kubernetes, `controller` declares and runs
controllers, and `store` talks to the key-value store. All other packages of the distribution are internal.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from kcore import __version__

__all__ = ['__version__', 'client', 'controller', 'store', 'testing']

if TYPE_CHECKING:
    from kubeling import client, controller, store, testing
else:

    def __getattr__(name: str) -> object:
        """Each module is imported at its first use, because `testing` imports every component."""
        if name not in __all__:
            raise AttributeError(f'module {__name__!r} has no attribute {name!r}')
        return import_module(f'{__name__}.{name}')

    def __dir__() -> list[str]:
        return __all__
