"""Runs work in a forked child, and ties a child's life to its parent."""

import contextlib
import ctypes
import os
import pickle
import signal
import traceback
from collections.abc import Callable
from typing import cast

from kubeling.cluster.errors import ClusterError

PR_SET_PDEATHSIG = 1


def in_a_fork[T](work: Callable[[], T]) -> T:
    """Run `work` in a forked child, and return or raise its outcome.

    This process then keeps nothing that `work` imports or reads.
    """
    reading, writing = os.pipe()
    parent = os.getpid()
    child = os.fork()
    if not child:
        try:
            die_with_parent(parent)
            outcome: tuple[T | None, Exception | None]
            try:
                outcome = work(), None
            except Exception as e:
                e.add_note(traceback.format_exc())  # a pickle has no traceback
                outcome = None, e
            with os.fdopen(writing, 'wb') as pipe:
                pickle.dump(outcome, pipe)
        finally:
            os._exit(0)
    os.close(writing)
    try:
        with os.fdopen(reading, 'rb') as pipe:
            answer = pipe.read()
    except BaseException:  # the caller may remove what the child still writes
        os.kill(child, signal.SIGTERM)
        raise
    finally:
        os.waitpid(child, 0)
    if not answer:
        raise ClusterError('a process of this command was killed; run the command again.')
    result, error = pickle.loads(answer)  # noqa: S301 — from our own fork
    if error is not None:
        raise error
    return cast('T', result)


def die_with_parent(parent: int, number: signal.Signals = signal.SIGTERM) -> None:
    """Ask the kernel for a signal when the parent dies (Linux; elsewhere see `supervisor/fresh.py`)."""
    prctl(PR_SET_PDEATHSIG, ctypes.c_int(number))
    if os.getppid() != parent:  # it died before the kernel was asked
        os._exit(1)


def prctl(option: int, argument: ctypes.c_char_p | ctypes.c_int) -> None:
    """Call prctl(2). On systems without it, nothing that matters is lost."""
    with contextlib.suppress(OSError, AttributeError):
        ctypes.CDLL(None, use_errno=True).prctl(option, argument)
