"""Keeps this process from reaching anything but a test cluster at that cluster's addresses.

A TCP connection to a private address is led to its pod. At a loopback address, a program that listens on all
addresses would answer, so that connection is refused, and fails the test. See `kubeling.guard.addresses`.
"""

import errno
import inspect
import socket
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any

from kcore.contracts.simulation import NOWHERE
from kcore.ip import IPV4, join_address
from kubeling.cluster.settings.layout import LOCALHOST
from kubeling.guard.addresses import programs, routing
from kubeling.guard.connections import wrap
from kubeling.testing.errors import UsageError, users_line

_SIMULATED = "is an address of a test cluster whose pods are simulated, and serve nothing. pods='process' runs them."
_NOT_ACCEPTED = 'is an address of the test cluster. A test reaches only a TCP port at which a pod listens.'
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
    wrap(socket.socket, 'connect', _connect)
    wrap(socket.socket, 'connect_ex', _connect_ex)


def _audit(event: str, args: tuple[Any, ...]) -> None:
    if _blocks and event in _EVENTS and isinstance(args[1], tuple):
        _check(args[0].type, *args[1][:2])


def _connect(connect: Callable[..., None], sock: socket.socket, address: Any) -> None:
    connect(sock, _led(sock, address))


def _connect_ex(connect: Callable[..., int], sock: socket.socket, address: Any) -> int:
    try:
        return connect(sock, _led(sock, address))
    except ConnectionRefusedError:
        return errno.ECONNREFUSED


def _connect_uvloop(
    connect: Callable[..., Any], loop: object, factory: object, host: object = None, port: Any = None, **options: Any
) -> Any:
    own_port = _port_of_relay(socket.SOCK_STREAM, host, port)
    if own_port:
        name = {'server_hostname': options.get('server_hostname') or host} if options.get('ssl') else {}
        return connect(loop, factory, LOCALHOST, own_port, **options | name)
    if _blocks:
        _check(socket.SOCK_STREAM, host, port)
    return connect(loop, factory, host, port, **options)


def _led(sock: socket.socket, address: Any) -> Any:
    """The address that a socket connects to in place of the given one."""
    own_port = _port_of_relay(sock.type, *address[:2]) if isinstance(address, tuple) and len(address) > 1 else 0
    if not own_port:
        return address
    return LOCALHOST if sock.family == IPV4.domain else f'::ffff:{LOCALHOST}', own_port


def _port_of_relay(kind: int, host: object, port: Any) -> int:
    """The port of localhost that leads to a private address; 0 for any other, and for one that `_check` refuses."""
    address = _plain(host)
    if not (address and routing.has_targets() and routing.target_of(address, port)):
        return 0
    return routing.route(kind, address, int(port)) or 0


def _plain(host: object) -> str:
    return host.removeprefix('::ffff:') if isinstance(host, str) else ''


def _check(kind: int, host: object, port: Any) -> None:
    address = _plain(host)
    target = routing.target_of(address, port) if routing.has_targets() else None
    if target or (address.startswith(NOWHERE) and IPV4.is_address(address)):
        why = _NOT_ACCEPTED if target and target.agents else _SIMULATED
        raise ConnectionRefusedError(errno.ECONNREFUSED, f'Connection refused: {join_address(address, port)} {why}')
    if not (programs.is_of_cluster(address) and programs.leads_to_other(kind, address, int(port))):
        return
    origin = users_line(inspect.currentframe())
    if len(_refusals) < _REFUSALS_MAX:
        _refusals[f'a connection to {join_address(address, port)}{f", at {origin}" if origin else ""}'] = None
    raise ConnectionRefusedError(errno.ECONNREFUSED, 'another program of this machine has the port')
