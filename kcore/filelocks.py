"""Locks on files and directories, between processes. The kernel releases a lock however its holder ends."""

import contextlib
import fcntl
import os
from collections.abc import Callable, Iterator


def lock(fd: int, *, shared: bool = False, wait: bool = True, on_wait: Callable[[], object] | None = None) -> None:
    """Lock an open file until it is closed. `on_wait` is called before waiting for another holder.

    Raises BlockingIOError if the lock is taken and `wait` is false.
    """
    kind = fcntl.LOCK_SH if shared else fcntl.LOCK_EX
    try:
        fcntl.flock(fd, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        if not wait:
            raise
        if on_wait is not None:
            on_wait()
        fcntl.flock(fd, kind)


@contextlib.contextmanager
def locked(
    path: str | os.PathLike[str],
    flags: int = os.O_RDWR | os.O_CREAT,
    *,
    shared: bool = False,
    wait: bool = True,
    on_wait: Callable[[], object] | None = None,
) -> Iterator[int]:
    """Open a path and `lock` it during the block. Yields the descriptor. A directory needs the flags `os.O_RDONLY`."""
    fd = os.open(path, flags, 0o600)
    try:
        lock(fd, shared=shared, wait=wait, on_wait=on_wait)
        yield fd
    finally:
        os.close(fd)
