"""A restart of the agent that refuses no connection.

1. The new agent connects to a Unix socket in the data directory.
2. The old one stops managing pods, sends its listening sockets and keeps serving them.
3. The new one adopts the pods, serves the same sockets, and closes the connection.
4. The old one closes its copies of the sockets, finishes its connections and exits.
"""

import asyncio
import contextlib
import os
import socket
from pathlib import Path

import structlog

from kcore.bad_setting import BadSetting
from knode.network.proxy.listeners import Listeners

log = structlog.get_logger('knode.handover')

NAME = 'handover.sock'
BATCH = 250
"""Most descriptors in one message. Linux allows 253 (unix(7), SCM_MAX_FD)."""
ANSWER_S = 60.0


class Handover:
    """Passes the listening sockets of a running agent to the agent that replaces it."""

    def __init__(self, data_dir: Path) -> None:
        self._data_dir = data_dir
        self._open = contextlib.ExitStack()
        self._predecessor: socket.socket | None = None
        self._successor: socket.socket | None = None
        self.listeners = Listeners()

    def close(self) -> None:
        self.release()
        self._open.close()

    def _endpoint(self) -> tuple[socket.socket, str]:
        """A new socket and a short path for it. The directory's own path may exceed a socket address's 107 bytes."""
        folder = os.open(self._data_dir, os.O_RDONLY | os.O_DIRECTORY)
        self._open.callback(os.close, folder)
        sock = self._open.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET))
        return sock, f'/proc/self/fd/{folder}/{NAME}'

    def take(self) -> None:
        """Take over the listening sockets of a running agent, if any. Blocks, so call it first. Raises BadSetting."""
        inherited: list[socket.socket] = []
        try:
            self._predecessor, path = self._endpoint()
            self._predecessor.settimeout(ANSWER_S)
            self._predecessor.connect(path)
            while batch := socket.recv_fds(self._predecessor, 1, BATCH)[1]:
                inherited += [socket.socket(fileno=fd) for fd in batch]
        except FileNotFoundError, ConnectionError:
            log.info('no agent to take over from')
        except TimeoutError:
            raise BadSetting(f'the agent of {self._data_dir} did not hand over within {ANSWER_S:g} s') from None
        for sock in inherited:
            sock.set_inheritable(False)
        self.listeners = Listeners(inherited)

    def release(self) -> None:
        """Tell the previous agent that this one serves."""
        self.listeners.close_unused()
        if self._predecessor is not None:
            self._predecessor.close()

    async def requested(self) -> None:
        """Return when a new agent asks to take over."""
        try:
            self._successor = self._open.enter_context(await self._accept())
        except OSError as e:
            log.warning('this agent cannot be replaced without a gap', err=str(e))
            await asyncio.Event().wait()

    async def _accept(self) -> socket.socket:
        sock, path = self._endpoint()
        with contextlib.suppress(FileNotFoundError):
            os.unlink(path)
        sock.bind(path)
        try:
            os.chmod(path, 0o600)
            sock.setblocking(False)
            sock.listen()
            return (await asyncio.get_running_loop().sock_accept(sock))[0]
        finally:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(path)

    async def give(self) -> None:
        """Send the listening sockets. Return when the new agent serves them, or has died. Raises OSError."""
        assert self._successor is not None
        numbers = self.listeners.descriptors()
        log.info('handing over to a new agent', listeners=len(numbers))
        for at in range(0, len(numbers), BATCH):
            socket.send_fds(self._successor, [b'+'], numbers[at : at + BATCH])
        self._successor.send(b'.')
        await asyncio.get_running_loop().sock_recv(self._successor, 1)
