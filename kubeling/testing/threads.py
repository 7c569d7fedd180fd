"""Threads for an operator's blocking code, which may never return."""

import asyncio
import os
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Executor, Future, InvalidStateError
from contextlib import suppress
from functools import partial
from typing import Any


class DaemonThreads(Executor):
    """A pool whose threads do not keep the process alive, and whose calls can be abandoned."""

    def __init__(self) -> None:
        self._max_workers = min(32, (os.cpu_count() or 1) + 4)
        """As in ThreadPoolExecutor. kopf sets it by this name."""
        self._changed = threading.Condition()
        self._queue: deque[tuple[Future[Any], Callable[[], Any]]] = deque()
        self._unfinished: set[Future[Any]] = set()
        self._workers = 0
        self._is_closed = False
        self._busy: set[int] = set()

    @property
    def unfinished(self) -> list[Future[Any]]:
        with self._changed:
            return [future for future in self._unfinished if not future.done()]

    @property
    def busy_threads(self) -> list[int]:
        with self._changed:
            return list(self._busy)

    def submit(self, function: Callable[..., Any], /, *args: Any, **options: Any) -> Future[Any]:
        future: Future[Any] = Future()
        with self._changed:
            self._queue.append((future, partial(function, *args, **options)))
            self._unfinished.add(future)
            if self._workers < min(len(self.unfinished), self._max_workers):
                self._workers += 1
                threading.Thread(target=self._work, name='operator', daemon=True).start()
            self._changed.notify()
        return future

    async def become_idle(self, limit_s: float) -> bool:
        """Wait for the present calls, and return whether all have ended in time. Their callers get the results."""
        calls = asyncio.gather(*map(asyncio.wrap_future, self.unfinished), return_exceptions=True)
        done, _ = await asyncio.wait([calls], timeout=limit_s)
        return bool(done)

    def abandon(self, error: Exception) -> None:
        """Let all unfinished calls end with an error. Their threads go on."""
        for future in self.unfinished:
            with suppress(InvalidStateError):  # it has just ended
                future.set_exception(error)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Let the threads end when they are idle. This never waits."""
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()

    def _work(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._queue or self._is_closed)
                if not self._queue:
                    self._workers -= 1
                    return
                future, call = self._queue.popleft()
                self._busy.add(threading.get_ident())
            if not future.done() and future.set_running_or_notify_cancel():
                _settle(future, call)
            with self._changed:
                self._unfinished.remove(future)
                self._busy.remove(threading.get_ident())


def _settle(future: Future[Any], call: Callable[[], Any]) -> None:
    try:
        outcome = partial(future.set_result, call())
    except BaseException as e:
        outcome = partial(future.set_exception, e)
    with suppress(InvalidStateError):  # it was abandoned
        outcome()
