"""One connection to the shim: lines of JSON both ways, descriptors beside them (SCM_RIGHTS)."""

import json
import os
import socket
from collections.abc import Callable
from typing import Any

from knode.node.linux.passing import receive_with_fds, send_with_fds

REQUEST_BYTES_MAX = 16 * 1024 * 1024
"""Size limit of one request, including a container's environment. A longer one breaks the connection."""
RECEIVE_BYTES = 1 << 15
"""Bytes read at once: enough for a usual request. A much larger buffer would be mapped anew for every read."""
BACKLOG_BYTES_MAX = 4 * 1024 * 1024
"""Limit of unread answers. A client that falls further behind is disconnected, and rereads the state later."""


class Client:
    """One connection of an agent to the shim."""

    def __init__(self, sock: socket.socket) -> None:
        self._sock = sock
        sock.setblocking(False)
        self.fd = sock.fileno()
        self.broken = False
        self.send_fd_next = -1
        """A descriptor to go with the next answer."""
        self.on_backlog: Callable[[bool], object] = lambda _: None
        self._in = bytearray()
        self._out = bytearray()
        self._fds: list[int] = []

    def receive(self) -> list[tuple[dict[str, Any], list[int]]]:
        """Complete requests with the descriptors that came with each; sets `broken` at the end of the stream."""
        try:
            data, fds = receive_with_fds(self._sock, RECEIVE_BYTES)
        except BlockingIOError:
            return []
        except OSError:
            data = b''
            fds = []
        self._fds += fds
        self._in += data
        if not data or len(self._in) > REQUEST_BYTES_MAX:
            self.broken = True
        requests: list[tuple[dict[str, Any], list[int]]] = []
        if b'\n' not in data:
            return requests
        *lines, rest = self._in.split(b'\n')
        self._in = bytearray(rest)
        for line in lines:
            try:
                request = json.loads(line)
            except ValueError:
                self.broken = True
                break
            requests.append((request, self._fds))
            self._fds = []
        return requests

    def send(self, message: dict[str, Any]) -> None:
        if self.broken:
            return
        data = json.dumps(message).encode() + b'\n'
        if self.send_fd_next >= 0 and not self._out:
            fd = self.send_fd_next
            self.send_fd_next = -1
            try:
                sent = send_with_fds(self._sock, data, fd)
            except OSError:
                self.broken = True
                return
            data = data[sent:]
        self._out += data
        self.flush()
        if len(self._out) > BACKLOG_BYTES_MAX:
            self.broken = True

    def flush(self) -> None:
        try:
            while self._out:
                del self._out[: self._sock.send(self._out)]
        except BlockingIOError:
            pass
        except OSError:
            self.broken = True
        self.on_backlog(bool(self._out))

    def flush_blocking(self) -> None:
        """Send the pending output before the shim exits. A client that does not read for a second loses it."""
        try:
            self._sock.settimeout(1.0)
            self._sock.sendall(self._out)
        except OSError:
            self.broken = True

    def wait_for_close(self) -> None:
        """Block until the other side closes the connection."""
        self._sock.setblocking(True)
        self.receive()

    def close(self) -> None:
        for fd in self._fds:
            os.close(fd)
        self._sock.close()
