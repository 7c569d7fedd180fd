"""Ends the deadlock of an operator that holds the cluster's event loop while it waits for the cluster.

`dials` refuses a blocking client at once. This is for a wait through a process or another thread, as of
`subprocess.run(['kubectl', …])` in an async handler. Only time tells that from a slow call.
"""

from __future__ import annotations

import asyncio
import select
import socket
import sys
import threading
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from types import FrameType

from kubeling.testing import sockets
from kubeling.testing.beside import OPERATOR, Operator
from kubeling.testing.errors import UsageError, users_line

LOOK_S = 0.25
STUCK_LOOKS = 40
"""How many looks in a row must find the same callback waiting, and a request waiting for it."""
_WAITING = {'os', 'queue', 'selectors', 'socket', 'ssl', 'subprocess', 'threading'}
"""The modules in which a thread waits for another one, or for a process."""
_DEBUGGERS = ('bdb', 'pdb', 'pydevd')


@contextmanager
def breaking(operator: Operator, listener: socket.socket) -> Iterator[None]:
    """During the block, fail the operator if it is deadlocked, and let its call end with an error."""
    is_over = threading.Event()
    watchdog = threading.Thread(target=_watch, args=(operator, listener, is_over), name='deadlocks', daemon=True)
    watchdog.start()
    try:
        yield
    finally:
        is_over.set()
        watchdog.join()


def _watch(operator: Operator, listener: socket.socket, is_over: threading.Event) -> None:
    earlier = None
    looks = 0
    has_failed = False
    while not is_over.wait(LOOK_S):
        callback, top = _waiting_callback(operator)
        looks = looks + 1 if callback is earlier and callback and _has_request(listener) else 0
        earlier = callback
        if looks >= STUCK_LOOKS and not has_failed:
            has_failed = True
            problem = (
                f"the operator blocks the cluster's event loop at {users_line(top) or 'a call'}, and waits for the "
                'cluster; make that call through asyncio.to_thread(), or write the handler without `async`'
            )
            operator.fail(UsageError(f'{problem}\n{operator.advice}'))
        if callback and has_failed:
            _cut_requests(listener)


def _waiting_callback(operator: Operator) -> tuple[asyncio.Handle | None, FrameType | None]:
    """The operator's callback that holds its loop and waits, with the innermost frame."""
    for top in sys._current_frames().values():
        frames = [frame for frame, _ in traceback.walk_stack(top)]
        modules = [str(frame.f_globals.get('__name__')) for frame in frames]
        if modules[0] in _WAITING and not any(module.startswith(_DEBUGGERS) for module in modules):
            for frame in frames:
                handle = frame.f_locals['self'] if frame.f_code is asyncio.Handle._run.__code__ else None
                if handle and handle._loop is operator.loop and handle._context.get(OPERATOR) is operator:
                    return handle, top
    return None, None


def _is_readable(connection: socket.socket) -> bool:
    poller = select.poll()
    poller.register(connection, select.POLLIN)
    return bool(poller.poll(0))


def _unread(listener: socket.socket) -> Iterator[sockets.Connection]:
    port = listener.getsockname()[1]
    return (one for one in sockets.connections() if one.local.port == port and _is_readable(one.socket))


def _has_request(listener: socket.socket) -> bool:
    return _is_readable(listener) or any(_unread(listener))


def _cut_requests(listener: socket.socket) -> None:
    for connection in _unread(listener):
        connection.cut()
    while _is_readable(listener):
        with suppress(BlockingIOError, ConnectionError):  # the client has given up meanwhile
            listener.accept()[0].close()
