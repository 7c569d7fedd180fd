"""Replaces a forked child with a new interpreter, on systems other than Linux.

The system libraries of macOS may crash in a fork without exec, for example when it resolves a host name.
Source: the manual of Python's `os.fork`.
"""

import os
import pickle
import select
import signal
import sys
import tempfile
import threading
from collections.abc import Callable, Iterable
from functools import partial
from typing import NoReturn

from kcore import own_code
from kubeling.cluster.settings.systems import IS_LINUX

PARENT_POLL_S = 0.5


def where_needed(main: Callable[[], int], *kept: int) -> Callable[[], int]:
    """What a child of this process must call to run `main` with the descriptors `kept`. On Linux that is `main`."""
    return main if IS_LINUX else partial(execute, main, kept, os.getpid())


def execute(main: Callable[[], int], kept: Iterable[int], parent: int = 0) -> NoReturn:
    """Become a new interpreter that runs `main` and exits with its result. It inherits the descriptors `kept`.

    parent: if given, the new interpreter gets SIGTERM when this process has died.
    """
    with tempfile.TemporaryFile() as call:
        pickle.dump(main, call)
        call.flush()
        call.seek(0)
        for fd in (call.fileno(), *kept):
            if fd >= 0:
                os.set_inheritable(fd, True)
        os.execv(sys.executable, own_code.command(__name__, str(call.fileno()), str(parent)))  # noqa: S606


def _end_with(parent: int) -> None:
    """Send this process SIGTERM once its parent has died. Only Linux's kernel can be asked to do that."""
    while os.getppid() == parent:
        select.select([], [], [], PARENT_POLL_S)
    os.kill(os.getpid(), signal.SIGTERM)


def _resume(fd: int, parent: int) -> int:
    """Make the call that `execute` has left in a file."""
    if parent:
        threading.Thread(target=_end_with, args=(parent,), name='parent', daemon=True).start()
    with os.fdopen(fd, 'rb') as call:
        main: Callable[[], int] = pickle.load(call)  # noqa: S301 — from this process itself
    return main()


if __name__ == '__main__':
    sys.exit(_resume(*map(int, sys.argv[1:])))
