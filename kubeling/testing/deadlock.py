"""Refuses a blocking connection to a cluster from the cluster's own event loop, which could never answer it."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any

from kubeling.testing.errors import UsageError

_loops: dict[tuple[str, int], asyncio.AbstractEventLoop] = {}


@contextmanager
def guarding(address: tuple[str, int]) -> Iterator[None]:
    _install()
    _loops[address] = asyncio.get_running_loop()
    try:
        yield
    finally:
        del _loops[address]


@cache
def _install() -> None:
    sys.addaudithook(_check)


def _check(event: str, args: tuple[Any, ...]) -> None:
    if event == 'socket.connect' and isinstance(args[1], tuple):
        loop = _loops.get(args[1])
        if loop is not None and loop is asyncio._get_running_loop() and args[0].getblocking():
            args[0].close()
            raise UsageError(
                "a blocking client would stop the cluster's event loop for ever; "
                'call it through asyncio.to_thread(), or write the test or handler without `async`'
            )
