"""Refuses this process's connections to a test cluster's addresses at which another program would answer.

A test cluster has addresses in 127.0.0.0/8. A program that listens on all addresses, such as the developer's own
database, answers at each of them.
"""

import errno
import inspect
import os
import socket
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any

import psutil

from kcore.ip import IPV4, join_address
from kcore.ports import bind_error, spare_address
from kubeling.guard.connections import wrap
from kubeling.testing.errors import UsageError, users_line

_OF_CLUSTERS = range(64, 224)
"""The second octets of the clusters' addresses; see `kubeling.cluster.settings.layout`."""
_WILDCARDS = (IPV4.wildcard, '::')
_EVENTS = frozenset({'socket.connect', 'socket.sendto', 'socket.sendmsg'})
_REFUSALS_MAX = 20

_blocks: list[object] = []
_refusals: dict[str, None] = {}


@contextmanager
def refused() -> Iterator[None]:
    """Refuse such connections during the block. Blocks may end in any order."""
    _install()
    wrap(getattr(sys.modules.get('uvloop'), 'Loop', None), 'create_connection', _connect_uvloop)
    _blocks.append(block := object())
    try:
        yield
    finally:
        _blocks.remove(block)


def raise_refusals(failure: BaseException | None) -> None:
    """Raise UsageError if a connection was refused since the last call, even if the code under test has caught that."""
    __tracebackhide__ = True
    attempts = ''.join(f'\n  {attempt}' for attempt in _refusals)
    _refusals.clear()
    if attempts:
        raise UsageError(
            "another program of this machine listens on all addresses, and would have answered in the cluster's place. "
            f'Kubeling refused{attempts}\nStop that program, let it listen only on 127.0.0.1, or use another port.'
        ) from failure


@cache
def _install() -> None:
    sys.addaudithook(_audit)


def _audit(event: str, args: tuple[Any, ...]) -> None:
    if _blocks and event in _EVENTS and isinstance(args[1], tuple):
        _check(args[0].type, *args[1][:2])


def _connect_uvloop(
    connect: Callable[..., Any], loop: object, factory: object, host: object = None, port: Any = None, **options: Any
) -> Any:
    if _blocks:
        _check(socket.SOCK_STREAM, host, port)
    return connect(loop, factory, host, port, **options)


def _check(kind: int, host: object, port: Any) -> None:
    address = host.removeprefix('::ffff:') if isinstance(host, str) else ''
    if not (address.startswith('127.') and IPV4.is_address(address) and IPV4.pack(address)[1] in _OF_CLUSTERS):
        return
    if kind not in {socket.SOCK_STREAM, socket.SOCK_DGRAM} or not _leads_to_other(kind, address, int(port)):
        return
    origin = users_line(inspect.currentframe())
    if len(_refusals) < _REFUSALS_MAX:
        _refusals[f'a connection to {join_address(address, port)}{f", at {origin}" if origin else ""}'] = None
    raise ConnectionRefusedError(errno.ECONNREFUSED, 'another program of this machine has the port')


def _leads_to_other(kind: int, address: str, port: int) -> bool:
    if bind_error(kind, spare_address(), port) not in {errno.EADDRINUSE, errno.EACCES}:
        return False
    sockets = psutil.net_connections('tcp' if kind == socket.SOCK_STREAM else 'udp')
    servers = [one for one in sockets if one.laddr and one.laddr.port == port and not one.raddr]
    if any(one.laddr[0] in {address, f'::ffff:{address}'} for one in servers if one.laddr):
        return False
    return any(one.laddr[0] in _WILDCARDS and not _belongs_to_test(one.pid) for one in servers if one.laddr)


def _belongs_to_test(pid: int | None) -> bool:
    """Whether a process is this one, a descendant or a pod's. Another user's has no known id."""
    from knode.runtime.door.shims import CONTAINER_VARIABLE  # noqa: PLC0415 — Linux only, and slow to import

    if pid is None:
        return False
    try:
        process = psutil.Process(pid)
        is_ours = os.getpid() in (one.pid for one in (process, *process.parents()))
        return is_ours or CONTAINER_VARIABLE in process.environ()
    except psutil.Error:
        return False
