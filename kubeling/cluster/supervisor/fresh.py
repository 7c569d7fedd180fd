"""Replaces a forked child with a new interpreter, on systems other than Linux.

The system libraries of macOS may crash in a fork without exec, for example when it resolves a host name.
Source: the manual of Python's `os.fork`.
"""

from __future__ import annotations

import os
import pickle
import sys
import tempfile
from collections.abc import Callable, Iterable
from typing import NoReturn


def execute(main: Callable[[], int], kept: Iterable[int]) -> NoReturn:
    """Become a new interpreter that runs `main` and exits with its result. It inherits the descriptors `kept`."""
    with tempfile.TemporaryFile() as call:
        pickle.dump(main, call)
        call.flush()
        call.seek(0)
        for fd in (call.fileno(), *kept):
            if fd >= 0:
                os.set_inheritable(fd, True)
        os.execv(sys.executable, [sys.executable, '-P', '-m', __name__, str(call.fileno())])  # noqa: S606


def _resume(fd: int) -> int:
    with os.fdopen(fd, 'rb') as call:
        main: Callable[[], int] = pickle.load(call)  # noqa: S301 — from this process itself
    return main()


if __name__ == '__main__':
    sys.exit(_resume(int(sys.argv[1])))
