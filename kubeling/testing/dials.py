"""Explains two requests of this process that no test cluster could answer.

One blocks the cluster's own event loop. The other goes to the cluster of an earlier test.
"""

import asyncio
import errno
import inspect
import socket
import ssl
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache
from typing import Any, NoReturn

from kcore.ip import IPV4
from kubeling.guard.connections import wrap
from kubeling.testing.beside import fail_operator, with_advice
from kubeling.testing.errors import UsageError, users_line

Address = tuple[str, int]
_loops: dict[Address, asyncio.AbstractEventLoop] = {}
"""The loop of each running cluster."""
_ended: set[Address] = set()
_earlier: set[Address] = set()
"""The clusters that had ended when the newest one started. A test may mean to dial one that it has ended itself."""


@contextmanager
def watching(address: Address) -> Iterator[None]:
    """Watch the requests of this process while a cluster listens at this address."""
    _install()
    _earlier.update(_ended)
    _earlier.discard(address)
    _ended.clear()
    _loops[address] = asyncio.get_running_loop()
    try:
        yield
    finally:
        del _loops[address]
        _ended.add(address)


@cache
def _install() -> None:
    sys.addaudithook(_check_connect)
    for method in ('send', 'write'):
        wrap(ssl.SSLSocket, method, _check_write)


def _check_connect(event: str, args: tuple[Any, ...]) -> None:
    if event == 'socket.connect' and _loops and isinstance(args[1], tuple):
        connecting, address = args
        if connecting.getblocking() and _would_stop_its_loop(address):
            connecting.close()
            _refuse_blocking_call()
        if address in _earlier and _is_unused(address):
            _refuse_earlier_cluster(address)


def _check_write(write: Callable[..., int], connection: ssl.SSLSocket, *args: Any, **options: Any) -> int:
    """Check a connection from a client's pool, which another thread may have opened."""
    if asyncio._get_running_loop() is not None and connection.getblocking():
        with suppress(OSError):  # the write reports that it is not connected
            if _would_stop_its_loop(connection.getpeername()):
                _refuse_blocking_call()
    return write(connection, *args, **options)


def _would_stop_its_loop(address: Address) -> bool:
    loop = _loops.get(address)
    return loop is not None and loop is asyncio._get_running_loop()


def _refuse_blocking_call() -> NoReturn:
    place = users_line(inspect.currentframe())
    problem = (
        f"a blocking client would stop the cluster's event loop for ever{place and f', at {place}'}; "
        'call it through asyncio.to_thread(), or write the test or handler without `async`'
    )
    error = UsageError(with_advice(problem))
    fail_operator(error)
    raise error


def _is_unused(address: Address) -> bool:
    """Whether no other server has taken the port since."""
    with socket.socket(IPV4.domain) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(address)
        except OSError:
            return False
    return True


def _refuse_earlier_cluster(address: Address) -> NoReturn:
    place = users_line(inspect.currentframe())
    problem = (
        f"Connection refused: the client{place and f' at {place}'} belongs to an earlier test's cluster, at port "
        f'{address[1]}. Load the kubeconfig and make the client in each test, or use the fixture shared_cluster.'
    )
    message = with_advice(problem)
    fail_operator(UsageError(message))
    raise ConnectionRefusedError(errno.ECONNREFUSED, message)
