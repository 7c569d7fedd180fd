"""Lets a search end at SIGTERM and SIGHUP as it does at Ctrl-C."""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from types import FrameType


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
