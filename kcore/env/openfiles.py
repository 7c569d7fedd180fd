"""The limit of open files, and the part of it that a server keeps from its clients.

A login shell has a limit of 1,024 or 256, and Go's servers raise theirs at their start.

The last quarter is a reserve. Its first half is for connections that may be a peer's, and the rest for the process's
own files and connections. Nothing is counted: a new descriptor gets the lowest free number, so that number tells how
many are taken. That also holds for several components in one process. Source: POSIX, "File Descriptor Allocation".
"""

from __future__ import annotations

import contextlib
import functools
import os
import resource
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import asyncio
    import socket

OPEN_FILES_MAX = 65_536
"""The soft limit is raised to this, as far as the hard limit allows."""
MACOS_MAX = 10_240
"""The limit of open files that macOS always accepts.

Its kernel may refuse more, although the hard limit is infinite.
"""
RESERVE_DIVISOR = 4
"""The reserve is the limit of open files divided by this."""
SHORTAGE = 'is near its limit of open files; close some connections, or raise `ulimit -Hn` or LimitNOFILE'
"""The reason for a refused client, after the name of the server."""
WARN_S = 60.0
"""The period in which a lack of file descriptors is logged once."""


class Peak:
    """The most descriptors that were open when a connection was accepted. Its reader may lower it."""

    descriptors = 0


def raise_open_files() -> int:
    """Raise this process's soft limit of open files, and return the new limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY:
        return OPEN_FILES_MAX
    most = OPEN_FILES_MAX if hard == resource.RLIM_INFINITY else min(hard, OPEN_FILES_MAX)
    for wanted in (most, min(most, MACOS_MAX)):
        if wanted > soft:
            with contextlib.suppress(ValueError, OSError):  # a limit that proves too low is logged then
                resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
                return wanted
    return soft


def _limit() -> int:
    soft = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    return OPEN_FILES_MAX if soft == resource.RLIM_INFINITY else soft


def client_descriptors() -> int:
    """The number of descriptors that are not in reserve."""
    limit = _limit()
    return limit - limit // RESERVE_DIVISOR


def may_accept(connection: socket.socket) -> bool:
    """Whether a new connection may stay. It may take the first half of the reserve, since it could be a peer's."""
    Peak.descriptors = max(Peak.descriptors, connection.fileno())
    limit = _limit()
    return _is_below(connection.fileno(), limit - limit // (2 * RESERVE_DIVISOR))


def may_serve_client(transport: asyncio.BaseTransport) -> bool:
    """Whether a connection lies outside the reserve. A server that has peers on its port closes other clients."""
    sock = transport.get_extra_info('socket')
    return sock is None or _is_below(sock.fileno(), client_descriptors())


def may_open_for_client() -> bool:
    """Whether a further file or connection that a client will hold for long would lie outside the reserve."""
    try:
        number = os.open(os.devnull, os.O_RDONLY)
    except OSError:
        number = _limit()
    else:
        os.close(number)
    return _is_below(number, client_descriptors())


def _is_below(number: int, bound: int) -> bool:
    if number >= bound:
        _warn(int(time.monotonic() // WARN_S))
    return number < bound


@functools.lru_cache(maxsize=1)
def _warn(_period: int) -> None:
    """Log a warning, once in a period."""
    import structlog  # noqa: PLC0415 — slow to import, and most commands of kctl do without

    structlog.get_logger('kcore.net').warning(
        'open files are running out, so clients are refused; raise `ulimit -Hn` or LimitNOFILE', limit=_limit()
    )
