"""The open TCP connections of this process, whichever library has made them."""

import os
import socket
import stat
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from kubeling.guard.own import Endpoint, normal_host


class Connection(NamedTuple):
    socket: socket.socket
    """A duplicate, which is open until the next connection is taken."""
    local: Endpoint
    peer: Endpoint

    def cut(self) -> None:
        """End the connection. Its owner sees that as if the peer had closed it."""
        with suppress(OSError):  # it has ended already
            self.socket.shutdown(socket.SHUT_RDWR)


def connections() -> Iterator[Connection]:
    for name in os.listdir('/dev/fd'):
        try:
            duplicate = _duplicate(int(name))
        except OSError:  # it was closed meanwhile
            continue
        if duplicate is not None:
            with duplicate:
                try:
                    ends = duplicate.getsockname(), duplicate.getpeername()
                except OSError:  # it is not connected
                    continue
                if duplicate.type == socket.SOCK_STREAM and isinstance(ends[0], tuple):
                    yield Connection(duplicate, *(Endpoint(normal_host(end[0]), end[1]) for end in ends))


def inodes() -> set[int]:
    """Those of all open sockets, also of the ones that are no longer connected."""
    found = set()
    for name in os.listdir('/dev/fd'):
        with suppress(OSError):  # it was closed meanwhile
            status = os.fstat(int(name))
            if stat.S_ISSOCK(status.st_mode):
                found.add(status.st_ino)
    return found


def _duplicate(descriptor: int) -> socket.socket | None:
    if not stat.S_ISSOCK(os.fstat(descriptor).st_mode):
        return None
    is_blocking = os.get_blocking(descriptor)
    duplicate = socket.socket(fileno=os.dup(descriptor))
    if socket.getdefaulttimeout() is not None:  # Python has applied that to the original too
        os.set_blocking(duplicate.fileno(), is_blocking)
    return duplicate
