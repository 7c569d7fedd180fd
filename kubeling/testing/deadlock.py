"""Ends the deadlock of an operator that holds the cluster's event loop while it waits for the cluster or its clock.

`dials` refuses a blocking client at once. This is for a wait through a process or another thread, as of
`subprocess.run(['kubectl', …])` in an async handler. Only time tells that from a slow call.
"""

import asyncio
import ctypes
import select
import socket
import sys
import threading
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from types import FrameType
from typing import NamedTuple

from kubeling.testing import sockets
from kubeling.testing.beside import OPERATOR, Operator
from kubeling.testing.errors import UsageError, users_line

LOOK_S = 0.25
STUCK_LOOKS = 40
"""How many looks in a row must find the same callback waiting, and a request waiting for it."""
ENDLESS_LOOKS = 240
"""How many looks in a row must find the same callback, whatever it does. It may wait for a patched time to pass."""
_WAITING = {'os', 'queue', 'selectors', 'socket', 'ssl', 'subprocess', 'threading'}
"""The modules in which a thread waits for another one, or for a process."""
_DEBUGGERS = ('bdb', 'pdb', 'pydevd', '_pydevd')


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


class _Interrupted(BaseException):
    """Ends an operator's callback. No `except Exception` of a retry loop catches it."""


class _Callback(NamedTuple):
    """A callback of an operator that is running."""

    handle: asyncio.Handle
    thread: int
    innermost: FrameType

    @property
    def is_waiting(self) -> bool:
        return self.innermost.f_globals.get('__name__') in _WAITING


def _watch(operator: Operator, listener: socket.socket, is_over: threading.Event) -> None:
    earlier = None
    looks = deadlocked_looks = 0
    has_failed = False
    while not is_over.wait(LOOK_S):
        callback = _running_callback(operator)
        if callback is None or callback.handle is not earlier:
            earlier = callback and callback.handle
            looks = deadlocked_looks = 0
            continue
        looks += 1
        deadlocked_looks = deadlocked_looks + 1 if callback.is_waiting and _has_request(listener) else 0
        if deadlocked_looks >= STUCK_LOOKS or (has_failed and deadlocked_looks):
            if not has_failed:
                _fail(operator, callback, 'and waits for the cluster')
            has_failed = True
            _cut_requests(listener)
        elif looks == ENDLESS_LOOKS:
            _fail(operator, callback, f'and has done so for {looks * LOOK_S:g}s, while virtual time stands still')
            ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(callback.thread), ctypes.py_object(_Interrupted))


def _fail(operator: Operator, callback: _Callback, detail: str) -> None:
    problem = (
        f"the operator blocks the cluster's event loop at {users_line(callback.innermost) or 'a call'}, {detail}; "
        'make that call through asyncio.to_thread(), or in a handler without `async`'
    )
    operator.fail(UsageError(f'{problem}\n{operator.advice}'))


def _running_callback(operator: Operator) -> _Callback | None:
    for thread, innermost in sys._current_frames().items():
        frames = [frame for frame, _ in traceback.walk_stack(innermost)]
        for depth, frame in enumerate(frames):
            handle = frame.f_locals['self'] if frame.f_code is asyncio.Handle._run.__code__ else None
            if handle and handle._loop is operator.loop and handle._context.get(OPERATOR) is operator:
                is_debugged = any(str(one.f_globals.get('__name__')).startswith(_DEBUGGERS) for one in frames[:depth])
                return None if is_debugged else _Callback(handle, thread, innermost)
    return None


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
