"""Faster imports: work that libraries do at import time is deferred until its result is used.

A cluster imports over a thousand modules. `with quickly():` around the imports saves about a third of their CPU time.
Everything that it replaces is restored when the block ends.
"""

from __future__ import annotations

import dataclasses
import gc
import os
import sys
import threading
from collections.abc import Callable, Container, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any


@contextmanager
def quickly() -> Iterator[None]:
    """Defer libraries' import-time work within the block. Put only import statements into it.

    It is meant for Kubeling's own programs: if the block imports aiohttp, its default TLS context lacks the CA bundle.
    """
    with ExitStack() as restore:
        if gc.isenabled():  # also false in a nested block
            gc.disable()
            restore.callback(gc.enable)
            if 'aiohttp' not in sys.modules and threading.active_count() == 1:  # threads share the environment
                restore.enter_context(_without_ca_bundle())
            if 'rich' not in sys.modules:  # structlog imports it if it is installed, which costs each process 5 MB
                sys.modules['rich'] = None  # type: ignore[assignment]
                restore.callback(sys.modules.pop, 'rich')
            restore.enter_context(_deferred_dataclasses(lambda _: True))
        known = len(sys.modules)
        yield
        if len(sys.modules) > known:
            gc.freeze()  # modules stay, so the collector need not walk over them


@contextmanager
def as_library(packages: Container[str]) -> Iterator[None]:
    """Like `quickly`, for the program of a user. It defers only work of these packages, and freezes no objects."""
    if not gc.isenabled():  # as in a nested block
        yield
        return
    gc.disable()
    try:
        with _deferred_dataclasses(lambda module: module.partition('.')[0] in packages):
            yield
        if not gc.get_freeze_count():
            gc.freeze()
            gc.unfreeze()  # the modules are now in the oldest generation, and no collection had to walk over them
    finally:
        gc.enable()


@contextmanager
def _deferred_dataclasses(is_chosen: Callable[[str], bool]) -> Iterator[None]:
    """Within the block, dataclasses of the modules with the chosen names get a `_Method` for each generated method."""
    if sys.version_info >= (3, 13):
        yield
    else:
        internals = vars(dataclasses)
        create = internals['_create_fn']
        process = internals['_process_class']

        def create_later(*args: Any, **options: Any) -> Any:
            module = (options.get('globals') or {}).get('__name__', '')
            return _Method(create, *args, **options) if is_chosen(module) else create(*args, **options)

        def process_without_signature(cls: type, *args: Any) -> Any:
            if is_chosen(cls.__module__):  # a missing docstring is made of the signature, which compiles `__init__`
                cls.__doc__ = cls.__doc__ or cls.__name__
            return process(cls, *args)

        internals.update(_create_fn=create_later, _process_class=process_without_signature)
        try:
            yield
        finally:
            internals.update(_create_fn=create, _process_class=process)


@contextmanager
def _without_ca_bundle() -> Iterator[None]:
    """Point OpenSSL at an empty CA bundle within the block.

    aiohttp parses the bundle twice at import, for default contexts that `kcore.network.http` replaces with its own.
    Source: aiohttp/connector.py; openssl-env(7).
    """
    bundle = os.environ.get('SSL_CERT_FILE')
    os.environ['SSL_CERT_FILE'] = os.devnull
    try:
        yield
    finally:
        if bundle is None:
            del os.environ['SSL_CERT_FILE']
        else:
            os.environ['SSL_CERT_FILE'] = bundle


class _Method:
    """A generated method of a dataclass. It is compiled at its first use, and then replaces this object in the class.

    Before Python 3.13, `dataclass` runs the compiler for each method, six times for a frozen class. Most of these
    methods are never called. Source: `_create_fn` and `_process_class` in Lib/dataclasses.py of 3.11 and 3.12.
    """

    __slots__ = '__name__', '_build', '_function'

    def __init__(self, create: Callable[..., Any], name: str, *args: Any, **options: Any) -> None:
        self.__name__ = name
        self._build = partial(create, name, *args, **options)
        self._function: Any = None

    def _compiled(self) -> Any:
        self._function = self._function or self._build()
        return self._function

    def __get__(self, instance: object, owner: type) -> Any:
        function = self._compiled()
        for cls in owner.__mro__:
            if vars(cls).get(self.__name__) is self:
                function.__qualname__ = f'{cls.__qualname__}.{self.__name__}'
                setattr(cls, self.__name__, function)
        return function.__get__(instance, owner)

    def __call__(self, instance: object) -> Any:
        """Compile the method and call it. `dataclass` calls `__repr__` this way, through a guard against recursion."""
        return self._compiled()(instance)
