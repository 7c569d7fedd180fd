"""The event loop of test clusters."""

import asyncio
import signal
import threading
import traceback
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any

from kcore.env.simulated.loop import CURRENT_HOST
from kcore.sim.live import LiveLoop
from kcore.sim.outside import JOB_S
from kubeling.testing.machine import cancel
from kubeling.testing.portal import FromThread, Portal


def run[T](main: Coroutine[Any, Any, T]) -> T:
    """`asyncio.run` on a loop that has virtual time."""
    with asyncio.Runner(loop_factory=LiveLoop) as runner:
        return runner.run(main)


def _is_between_callbacks(frame: FrameType | None) -> bool:
    """Whether the frame runs the event loop's own code, and not a callback that the loop has called."""
    for caller, _ in traceback.walk_stack(frame):
        if caller.f_code is asyncio.Handle._run.__code__:
            return caller is frame
        if caller.f_code is LiveLoop._run_once.__code__:
            return True
    return False


class Runner:
    """A loop that runs coroutines on the caller's thread, and keeps serving on a thread of its own between them."""

    def __init__(self, *, mostly_async: bool = False) -> None:
        self.loop = LiveLoop()
        self._runner = asyncio.Runner(loop_factory=lambda: self.loop)
        self._thread: threading.Thread | None = None
        self._owner = threading.get_ident()
        self._still_s = JOB_S if mostly_async else 0.0
        """How long time stands still after a coroutine. It then runs at real speed until the next one."""

    def run[T](self, main: Coroutine[Any, Any, T]) -> T:
        __tracebackhide__ = True
        if threading.get_ident() != self._owner or asyncio._get_running_loop() is not None:
            return FromThread(self.loop).run(main)
        self._stop_thread()
        started: list[asyncio.Task[Any]] = []

        async def tracked() -> T:
            __tracebackhide__ = True
            started.extend(filter(None, [asyncio.current_task()]))
            result = await main
            await self.loop.idle()
            return result

        try:
            with self._alarms_kept():
                return self._runner.run(tracked())
        except BaseException:
            # If the loop itself raised, the coroutine still runs, or its end has queued a call that stops the loop.
            self.loop.stop()
            self.loop.run_forever()  # one turn, which uses up that call
            if any(not task.done() for task in started):
                self._runner.run(cancel(*started))
            raise
        finally:
            self._thread = threading.Thread(target=self._serve, name='kubeling', daemon=True)
            self._thread.start()

    @contextmanager
    def _alarms_kept(self) -> Iterator[None]:
        """Pass on the error that pytest-timeout raises from a signal handler.

        A callback of the cluster would swallow it, and the loop itself would lose the callbacks that it holds.
        """
        handler = signal.getsignal(signal.SIGALRM)
        if not callable(handler) or threading.current_thread() is not threading.main_thread():
            yield
            return

        def alarm(number: int, frame: FrameType | None) -> None:
            try:
                handler(number, frame)
            except BaseException as e:
                self.loop.interrupts.append(e)
                if CURRENT_HOST.get() not in self.loop.shuffled and not _is_between_callbacks(frame):
                    raise  # the user's code may be blocked

        signal.signal(signal.SIGALRM, alarm)
        try:
            yield
        finally:
            signal.signal(signal.SIGALRM, handler)
            self.loop.interrupts.clear()

    def portal(self, target: Any) -> Portal:
        return Portal(target, self)

    def _serve(self) -> None:
        with self.loop.outside.job(self._still_s):
            self.loop.run_forever()

    def _stop_thread(self) -> None:
        if self._thread is not None:
            self.loop.call_soon_threadsafe(self.loop.stop)
            self._thread.join()
            self._thread = None

    def close(self) -> None:
        self._stop_thread()
        self._runner.get_loop()
        self._runner.close()
