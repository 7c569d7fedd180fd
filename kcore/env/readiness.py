"""Callbacks and waits for descriptors that become readable or writable. Use these, not the loop's `add_reader`.

After an error on a socket, uvloop runs the callback of `add_reader` or `add_writer` once more and then never again,
although data or the error itself may still be unread. asyncio's loop goes on. So a `ReadinessWatcher` has its
descriptor in an epoll instance of ours, on which no error can occur, and the loop watches only that. It behaves alike
on both loops. Source: uvloop's handles/poll.pyx, `UVPoll._fatal_error`; libuv's unix/poll.c, `uv__poll_io`.
"""

import asyncio
import contextvars
import select
import socket
from collections.abc import Callable
from typing import Protocol
from weakref import WeakValueDictionary

READABLE = 0x001
WRITABLE = 0x004
ERROR = 0x008
"""The socket has an error that no call has returned yet. Linux reports it whatever a watcher wants."""
HANG_UP = 0x010
"""Both directions have ended. Linux reports it whatever a watcher wants."""
EVENTS_MAX = 256
"""Descriptors that are served before the loop's other work has its turn."""

Descriptor = int | socket.socket


def _number_of(descriptor: Descriptor) -> int:
    return descriptor if isinstance(descriptor, int) else descriptor.fileno()


class ReadinessWatcher:
    """Calls back in each turn of the loop in which a descriptor is ready. Close it before the descriptor."""

    __slots__ = ('_poller', 'context', 'fd', 'on_events', 'wanted')

    def __init__(self, descriptor: Descriptor, on_events: Callable[[int], None], wanted: int) -> None:
        """on_events: gets a mask of this module's events, which an earlier callback may have made stale."""
        self.fd = _number_of(descriptor)
        self.on_events: Callable[[int], None] | None = on_events
        self.context = contextvars.copy_context()
        self.wanted = wanted
        self._poller = _poller_of(asyncio.get_running_loop())
        self._poller.add(self)

    def want(self, events: int) -> None:
        """Wait for these events from now on. With none, an error or a hang-up is reported once, when it occurs."""
        if events != self.wanted and self.on_events is not None:
            self.wanted = events
            self._poller.change(self)

    def close(self) -> None:
        """Call back no more. Closing twice does nothing."""
        if self.on_events is not None:
            self.on_events = None
            self._poller.remove(self)


def watch_readable(descriptor: Descriptor, read: Callable[[], object]) -> ReadinessWatcher:
    """Call `read` whenever a read would not block: there are data, an end or an error."""

    def on_events(_events: int) -> None:
        read()

    return ReadinessWatcher(descriptor, on_events, READABLE)


async def wait_readable(descriptor: Descriptor) -> None:
    """Wait until a read would not block."""
    loop = asyncio.get_running_loop()
    await _first_call(_number_of(descriptor), loop.add_reader, loop.remove_reader)


async def wait_writable(descriptor: Descriptor) -> None:
    """Wait until a write would not block."""
    loop = asyncio.get_running_loop()
    await _first_call(_number_of(descriptor), loop.add_writer, loop.remove_writer)


async def _first_call(fd: int, add: Callable[[int, Callable[[], None]], None], remove: Callable[[int], bool]) -> None:
    """Wait for a callback of the loop itself. Both loops make the first call, also after an error."""
    ready = asyncio.Event()
    add(fd, ready.set)
    try:
        await ready.wait()
    finally:
        remove(fd)


class _Poller(Protocol):
    def add(self, watcher: ReadinessWatcher) -> None: ...

    def change(self, watcher: ReadinessWatcher) -> None: ...

    def remove(self, watcher: ReadinessWatcher) -> None: ...


class _Epoll:
    """The watchers of one loop. It ends with the last of them."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._watchers: dict[int, ReadinessWatcher] = {}
        self._epoll = select.epoll()
        loop.add_reader(self._epoll.fileno(), self._dispatch)

    def add(self, watcher: ReadinessWatcher) -> None:
        self._epoll.register(watcher.fd, _epoll_mask(watcher))
        self._watchers[watcher.fd] = watcher

    def change(self, watcher: ReadinessWatcher) -> None:
        self._epoll.modify(watcher.fd, _epoll_mask(watcher))

    def remove(self, watcher: ReadinessWatcher) -> None:
        del self._watchers[watcher.fd]
        self._epoll.unregister(watcher.fd)
        if not self._watchers:
            del _epolls[id(self._loop)]
            self._loop.remove_reader(self._epoll.fileno())
            self._epoll.close()

    def _dispatch(self) -> None:
        # A callback may close a descriptor and open another with its number, which must not get the old events.
        watchers = self._watchers
        ready = [(watchers[fd], events) for fd, events in self._epoll.poll(0, EVENTS_MAX)]
        for watcher, events in ready:
            if watcher.on_events is None:
                continue
            try:
                watcher.context.run(watcher.on_events, events)
            except Exception as e:
                self._loop.call_exception_handler({'message': 'the callback of a descriptor failed', 'exception': e})


def _epoll_mask(watcher: ReadinessWatcher) -> int:
    """Edge-triggered if nothing is wanted: a hang-up cannot be masked, and would be reported without end."""
    return watcher.wanted or select.EPOLLET


class _LoopCallbacks:
    """For systems without epoll, where libuv does not treat an error on a socket as fatal."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop

    def add(self, watcher: ReadinessWatcher) -> None:
        assert watcher.on_events is not None
        if watcher.wanted & READABLE:
            self._loop.add_reader(watcher.fd, watcher.on_events, READABLE)
        if watcher.wanted & WRITABLE:
            self._loop.add_writer(watcher.fd, watcher.on_events, WRITABLE)

    def change(self, watcher: ReadinessWatcher) -> None:
        self.remove(watcher)
        self.add(watcher)

    def remove(self, watcher: ReadinessWatcher) -> None:
        self._loop.remove_reader(watcher.fd)
        self._loop.remove_writer(watcher.fd)


_epolls: WeakValueDictionary[int, _Epoll] = WeakValueDictionary()
"""By the id of the loop, which each of them keeps alive."""


def _poller_of(loop: asyncio.AbstractEventLoop) -> _Poller:
    if not hasattr(select, 'epoll'):
        return _LoopCallbacks(loop)
    epoll = _epolls.get(id(loop))
    if epoll is None:
        epoll = _epolls[id(loop)] = _Epoll(loop)
    return epoll
