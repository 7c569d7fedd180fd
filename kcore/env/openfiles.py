"""The limit of open files. A login shell has 1,024 or 256, and Go's servers raise theirs at their start."""

from __future__ import annotations

import contextlib
import errno
import os
import resource
import time

OPEN_FILES_MAX = 65_536
"""The soft limit is raised to this, as far as the hard limit allows."""
MACOS_MAX = 10_240
"""The limit of open files that macOS always accepts.

Its kernel may refuse more, although the hard limit is infinite.
"""
SPARE_FILES = 16
"""The number of free file descriptors below which a server warns."""
WARN_S = 60.0
"""The shortest time between two warnings about a lack of file descriptors."""


def raise_open_files() -> int:
    """Raise this process's soft limit of open files, and return the new limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY:
        return OPEN_FILES_MAX
    most = OPEN_FILES_MAX if hard == resource.RLIM_INFINITY else min(hard, OPEN_FILES_MAX)
    for wanted in (most, min(most, MACOS_MAX)):
        if wanted > soft:
            with contextlib.suppress(ValueError, OSError):  # `Gauge` reports a limit that proves too low
                resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
                return wanted
    return soft


class Gauge:
    """Warns when a listener's process runs out of descriptors. uvloop then drops new connections in silence."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._warned_at = -WARN_S

    def check(self) -> None:
        """Warn if few file descriptors are left. Call this for each accepted connection."""
        limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        if limit == resource.RLIM_INFINITY or _lowest_free(limit) < limit - SPARE_FILES:
            return
        if time.monotonic() - self._warned_at >= WARN_S:
            import structlog  # noqa: PLC0415 — slow to import, and most commands of kctl do without

            self._warned_at = time.monotonic()
            structlog.get_logger('kcore.net').warning(
                'open files are running out, so connections will be dropped; raise `ulimit -Hn` or LimitNOFILE',
                limit=limit,
                address=self._address,
            )


def _lowest_free(limit: int) -> int:
    """The number that the next descriptor would get, below which all are taken."""
    try:
        number = os.open(os.devnull, os.O_RDONLY)
    except OSError as e:
        return limit if e.errno in (errno.EMFILE, errno.ENFILE) else 0
    os.close(number)
    return number
