"""What a loop in virtual time must wait for in real time: bytes on real sockets, threads, programs and debuggers."""

import asyncio
import contextlib
import socket
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from typing import Any, Protocol

ANSWER_S = 5.0
"""Time stands still this long at most for sent bytes to arrive, or for a server outside the loop to answer."""
JOB_S = 1.0
"""Time stands still this long for a thread or a program. It may be waiting for the cluster, so time then runs."""
REACTION_S = 0.05
"""Time runs at real speed this long after traffic with a client outside the loop, and for JOB_S after it connected."""
_BREAKPOINTS = {('pdb', 'interaction'), ('pydevd', 'do_wait_suspend')}
"""Module and function in which pdb, and the debuggers of PyCharm and VS Code, hold a thread."""

Ends = tuple[Any, Any]


class Follower(Protocol):
    """A program that reads the loop's clock, and whose timers are timers of the loop."""

    ports: set[int]
    """The ports of its sockets. No guess is needed about what it will send from them."""

    def works(self) -> bool:
        """Whether time must wait for it. The call may set timers."""


class Outside:
    """Tracks the real sockets, threads and programs for which virtual time must wait."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self.sockets: dict[Ends, CountedSocket] = {}
        self._jobs: dict[object, tuple[float, Callable[[], bool]]] = {}
        self.news_at = 0.0
        self.followers: list[Follower] = []

    @contextlib.contextmanager
    def following(self, follower: Follower) -> Iterator[None]:
        self.followers.append(follower)
        try:
            yield
        finally:
            for one in self.sockets.values():
                one.paired = not self._is_foreign(one)
            self.followers.remove(follower)

    def _is_foreign(self, one: CountedSocket) -> bool:
        """Whether the other end of a socket belongs neither to the loop nor to a follower."""
        return not (one.paired or any(one.ends[1][1] in follower.ports for follower in self.followers))

    def note_news(self) -> None:
        """Note that the next data on open streams may make an outside client react. Other data count as keep-alives."""
        self.news_at = time.monotonic()

    def add_job(self, running: Callable[[], bool], still_s: float | None = None) -> None:
        if len(self._jobs) % 100 == 99:
            self._forget_jobs()
        self._jobs[running] = time.monotonic() + (JOB_S if still_s is None else still_s), running

    @contextlib.contextmanager
    def job(self, still_s: float = JOB_S) -> Iterator[None]:
        running = True
        self.add_job(lambda: running, still_s)
        try:
            yield
        finally:
            running = False

    def _forget_jobs(self) -> None:
        self._jobs = {key: job for key, job in self._jobs.items() if job[1]()}

    @property
    def has_jobs(self) -> bool:
        return bool(self._jobs)

    def stops_time(self) -> bool:
        now = time.monotonic()
        if self._anyio_works() and self._anyio_works not in self._jobs:
            self.add_job(self._anyio_works)
        self._forget_jobs()
        if self._jobs and (any(now < until for until, _ in self._jobs.values()) or _at_breakpoint()):
            return True
        return any(now < s.used_at + ANSWER_S and self._under_way(s) for s in self.sockets.values())

    def may_react(self) -> bool:
        """Whether a client outside the loop may be about to send."""
        now = time.monotonic()
        clients = (s for s in self.sockets.values() if s.accepted and self._is_foreign(s))
        return any(now < max(s.prompted_at + REACTION_S, s.opened_at + JOB_S) for s in clients)

    def _under_way(self, one: CountedSocket) -> bool:
        other = self.sockets.get(one.ends[::-1])
        if other is not None:
            return one.sent > other.received
        return one.sent_last and not one.accepted and self._is_foreign(one)

    def _anyio_works(self) -> bool:
        """Whether one of anyio's own worker threads is busy. Source: anyio/_backends/_asyncio.py, WorkerThread.

        From anyio 4.17 on, all loops share those threads.
        """
        return any(
            thread.name == 'AnyIO worker thread'
            and getattr(thread, 'loop', self._loop) is self._loop
            and getattr(getattr(thread, 'queue', None), 'unfinished_tasks', 0)
            for thread in threading.enumerate()
        )


class CountedSocket:
    """A connected socket that counts its bytes, for asyncio's transports."""

    def __init__(self, sock: socket.socket, outside: Outside, *, accepted: bool) -> None:
        self._socket = sock
        self._sockets = outside.sockets
        self.accepted = accepted
        self._outside = outside
        self.sent = self.received = 0
        self.sent_last = self.paired = False
        self.opened_at = self.used_at = self.prompted_at = time.monotonic()
        self.ends: Ends = (None, None)
        with contextlib.suppress(OSError):  # it is not TCP, or already reset
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.ends = sock.getsockname(), sock.getpeername()
            self._sockets[self.ends] = self
            other = self._sockets.get(self.ends[::-1])
            if other is not None:
                self.paired = other.paired = True

    def __getattr__(self, name: str) -> Any:
        return getattr(self._socket, name)

    def _count(self, sent: int, received: int) -> int:
        self.sent = self.sent + sent
        self.received = self.received + received
        self.used_at = time.monotonic()
        if received or not self.sent_last or self.used_at < self._outside.news_at + REACTION_S:
            self.prompted_at = self.used_at
        self.sent_last = bool(sent)
        return sent + received

    def send(self, data: Any) -> int:
        return self._count(self._socket.send(data), 0)

    def sendmsg(self, buffers: Any) -> int:
        return self._count(self._socket.sendmsg(buffers), 0)

    def recv_into(self, buffer: Any) -> int:
        return self._count(0, self._socket.recv_into(buffer))

    def recv(self, size: int) -> bytes:
        data = self._socket.recv(size)
        self._count(0, len(data))
        return data

    def close(self) -> None:
        self._sockets.pop(self.ends, None)
        self._socket.close()


def _at_breakpoint() -> bool:
    others = (top for thread, top in sys._current_frames().items() if thread != threading.get_ident())
    frames = (frame for top in others for frame, _ in traceback.walk_stack(top))
    return any((frame.f_globals.get('__name__'), frame.f_code.co_name) in _BREAKPOINTS for frame in frames)
