"""Faster imports: the garbage collector pauses, and libraries skip work whose result Kubeling never uses.

A cluster imports over a thousand modules. They allocate many objects and free almost none, so a collection during the
imports finds nothing. Everything that a block changes is restored when it ends.
"""

import gc
import os
import re
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any


@contextmanager
def quickly() -> Iterator[None]:
    """Speed up the imports within the block. Put only import statements into it.

    It is meant for Kubeling's own programs: if the block imports aiohttp, its default TLS context lacks the CA bundle.
    """
    with ExitStack() as restore:
        if gc.isenabled():  # also false in a nested block
            gc.disable()
            restore.callback(gc.enable)
            if 'aiohttp' not in sys.modules and threading.active_count() == 1:  # threads share the environment
                restore.enter_context(_without_ca_bundle())
            if 'yaml' not in sys.modules:
                restore.enter_context(_with_late_patterns_in('email', 'yaml'))
            if 'rich' not in sys.modules:  # structlog imports it if it is installed, which costs each process 5 MB
                sys.modules['rich'] = None  # type: ignore[assignment]
                restore.callback(sys.modules.pop, 'rich')
        known = len(sys.modules)
        yield
        if len(sys.modules) > known:
            gc.freeze()  # modules stay, so the collector need not walk over them


@contextmanager
def as_library() -> Iterator[None]:
    """Like `quickly`, for the program of a user. It only pauses the collector, and leaves no objects frozen."""
    if not gc.isenabled():  # as in a nested block
        yield
        return
    gc.disable()
    try:
        known = len(sys.modules)
        yield
        if len(sys.modules) > known and not gc.get_freeze_count():  # the count walks over all frozen objects
            gc.freeze()
            gc.unfreeze()  # the modules are now in the oldest generation, and no collection had to walk over them
    finally:
        gc.enable()


class _LatePattern:
    """A regular expression that is compiled when one of its methods is first used."""

    def __init__(self, *arguments: Any) -> None:
        self._arguments = arguments

    def __getattr__(self, name: str) -> Any:
        found = vars(self)[name] = getattr(re.compile(*self._arguments), name)
        return found


@contextmanager
def _with_late_patterns_in(*packages: str) -> Iterator[None]:
    """Within the block, the regular expressions of these packages are not compiled until they are used.

    Half of PyYAML's import compiles those of its own reader and resolver, which `kcore.goyaml` does not use.
    `http.client` imports `email`, and uses few of its expressions.
    """
    compile_now = re.compile

    def compile_for_caller(pattern: Any, flags: int = 0) -> Any:
        is_late = sys._getframe(1).f_globals.get('__package__') in packages
        return _LatePattern(pattern, flags) if is_late else compile_now(pattern, flags)

    re.compile = compile_for_caller
    try:
        yield
    finally:
        re.compile = compile_now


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
