"""Hand-written cases. Each module is a category, and each of its public functions is a case.

A function gets a `Session` and runs once for each side. Every request that it sends is compared; it asserts nothing.
What it creates is deleted afterwards. Modules whose names begin with `_` hold shared helpers.
"""

import importlib
import inspect
import pkgutil
from collections.abc import Iterator

from tests.twin.session import Case


def categories() -> list[str]:
    return [module.name for module in pkgutil.iter_modules(__path__) if not module.name.startswith('_')]


def written(category: str) -> Iterator[Case]:
    module = importlib.import_module(f'{__name__}.{category}')
    for name, function in vars(module).items():
        if inspect.isfunction(function) and function.__module__ == module.__name__ and not name.startswith('_'):
            yield Case(category, name, function)
