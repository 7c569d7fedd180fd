"""What ends a run early: a signal, or a limit of real time."""

import asyncio
import signal
import threading
from collections.abc import Coroutine, Iterator
from contextlib import ExitStack, contextmanager
from types import FrameType
from typing import Any

from kubeling.testing import run

RUN_S = 1_200.0
"""The real time after which a run counts as hanging."""


class OutOfTime(Exception):
    """A run was ended because its real time was over."""


def run_within[T](main: Coroutine[Any, Any, T], limit_s: float = RUN_S) -> T:
    """Run a coroutine in virtual time, which stands still while an operator hangs. Raises OutOfTime."""

    async def limited() -> T:
        task = asyncio.current_task()
        assert task is not None
        timer = threading.Timer(min(limit_s, RUN_S), asyncio.get_running_loop().call_soon_threadsafe, [task.cancel])
        timer.start()
        try:
            return await main
        finally:
            timer.cancel()
            timer.join()

    try:
        return run(limited())
    except asyncio.CancelledError:
        raise OutOfTime from None


@contextmanager
def interruptible() -> Iterator[None]:
    """During the block, the signals that would end the process raise KeyboardInterrupt."""
    with ExitStack() as cleanup:
        if threading.current_thread() is threading.main_thread():
            for number in (signal.SIGTERM, signal.SIGHUP):
                if signal.getsignal(number) == signal.SIG_DFL:
                    cleanup.callback(signal.signal, number, signal.signal(number, _interrupt))
        yield


def _interrupt(number: int, frame: FrameType | None) -> None:
    handler = signal.getsignal(signal.SIGINT)
    if not callable(handler):  # a script starts its background jobs without Ctrl-C
        raise KeyboardInterrupt
    handler(signal.SIGINT, frame)
