"""Starts the threads of this package, which the code under test must not notice."""

import signal
import threading
from collections.abc import Callable
from contextvars import Context

NAME = 'kubeling-addresses'


def start(work: Callable[..., object], *args: object) -> None:
    """Run a function on a daemon thread that takes no signals, and that counts as no operator's."""
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    try:
        Context().run(threading.Thread(target=work, args=args, name=NAME, daemon=True).start)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
