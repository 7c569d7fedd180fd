"""One listening socket on 127.0.0.1 that unrelated processes of one user accept from. Needs Linux.

With SO_REUSEPORT each process has a queue of its own, and a frozen one keeps getting its share of the connections.
From a single queue it takes none. So a process that starts asks the others for their socket, over Unix sockets.
"""

import asyncio
import contextlib
import os
import socket
import struct
from collections.abc import Callable

import structlog

from kcore.env.acceptor import RealAcceptor
from kcore.env.net import BACKLOG
from kcore.env.readiness import ReadinessWatcher, wait_readable, watch_readable

log = structlog.get_logger('kcore.common_port')

HOST = '127.0.0.1'
OFFERS_MAX = 8
"""How many of the processes offer the socket to later ones."""
PATIENCE_S = 5.0
"""How long a process that starts waits for another, which may be frozen."""
RETRY_S = 0.02
HESITATION_S = 0.2
"""How long an unfit process leaves a connection to the others. If all are unfit, the client still gets an answer."""
_CREDENTIALS = struct.Struct('iII')
"""The process, user and group of a peer. Source: unix(7), SO_PEERCRED."""


async def open_common_port(port: int, is_fit: Callable[[], bool]) -> CommonPort:
    """Take the socket from another process, or else bind one. Raises OSError."""
    with _unix_socket() as lock:  # of the processes that start together, only the first may bind
        for _ in range(round(PATIENCE_S / RETRY_S)):
            if _claim(lock, _name(port, 'lock')):
                break
            await asyncio.sleep(RETRY_S)
        # SO_REUSEPORT remains for processes that are frozen now, or of a release that offers no socket.
        listener = await _borrow(port) or socket.create_server((HOST, port), backlog=BACKLOG, reuse_port=True)
        listener.setblocking(False)
        return CommonPort(listener, is_fit)


class CommonPort(RealAcceptor):
    """An `Acceptor` that offers its socket to other processes until it is closed."""

    def __init__(self, listener: socket.socket, is_fit: Callable[[], bool]) -> None:
        super().__init__(listener)
        self._is_fit = is_fit
        self._watcher: ReadinessWatcher | None = None
        self._offer = _unix_socket()
        if any(_claim(self._offer, _name(self.address[1], number)) for number in range(OFFERS_MAX)):
            self._offer.listen()
            self._watcher = watch_readable(self._offer, self._lend)

    async def _next(self) -> socket.socket:
        while True:
            await wait_readable(self._socket)
            if not self._is_fit():
                await asyncio.sleep(HESITATION_S)
            with contextlib.suppress(BlockingIOError):  # another process was quicker
                connection, _ = self._socket.accept()
                connection.setblocking(False)
                return connection

    def close(self) -> None:
        if self._watcher is not None:
            self._watcher.close()
        self._offer.close()
        super().close()

    def _lend(self) -> None:
        try:
            with self._offer.accept()[0] as peer:
                if _is_same_user(peer):
                    socket.send_fds(peer, [b'.'], [self._socket.fileno()])
        except OSError as e:
            log.info('the common port was not passed on', err=str(e))


async def _borrow(port: int) -> socket.socket | None:
    """The listening socket of another process; None if none passes it on."""
    for number in range(OFFERS_MAX):
        with _unix_socket() as peer:
            if peer.connect_ex(_name(port, number)) or not _is_same_user(peer):
                continue
            try:
                async with asyncio.timeout(PATIENCE_S):
                    await wait_readable(peer)
                _, descriptors, _, _ = socket.recv_fds(peer, 1, 1)
            except OSError as e:
                log.warning('a process did not pass on the common port', err=repr(e))
                continue
            if descriptors:
                os.set_inheritable(descriptors[0], False)
                return socket.socket(fileno=descriptors[0])
    return None


def _name(port: int, suffix: int | str) -> str:
    """An abstract address. Like the port, it belongs to the network namespace and ends with its process."""
    return f'\0kubeling/common-port/{port}/{suffix}'


def _unix_socket() -> socket.socket:
    return socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)


def _claim(sock: socket.socket, name: str) -> bool:
    """Bind a socket, and return whether the name was free."""
    try:
        sock.bind(name)
    except OSError:
        return False
    return True


def _is_same_user(peer: socket.socket) -> bool:
    _, user, _ = _CREDENTIALS.unpack(peer.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size))
    return bool(user == os.geteuid())
