"""The agent's end of a shim: requests with answers, events in between, descriptors beside them."""

import asyncio
import contextlib
import dataclasses
import json
import os
import socket
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import orjson
import psutil

from kcore import hangs
from kcore.env.readiness import wait_readable
from knode.node.errors import ShimError, ShimGone
from knode.node.linux import host

ANSWER_TIMEOUT_S = 30.0
"""How long a shim may be silent (`kcore.hangs`) before it counts as gone. It normally answers in microseconds."""
UNIX_PATH_MAX = 100

Event = dict[str, Any]


def connect_socket(directory: str, name: str) -> socket.socket:
    """A connected Unix socket; a directory too deep for a socket address is reached through /proc. Raises OSError."""
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
    try:
        path = os.path.join(directory, name)
        if len(path.encode()) <= UNIX_PATH_MAX:
            sock.connect(path)
        else:
            fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            try:
                sock.connect(f'/proc/self/fd/{fd}/{name}')
            finally:
                os.close(fd)
        sock.setblocking(False)
    except OSError:
        sock.close()
        raise
    return sock


def at_work_for(pid: int) -> psutil.Process | None:
    """The process on which the answer of a zygote or a shim depends: itself, or the busy fork that it waits for."""
    process = hangs.process_of(pid)
    if process is None or hangs.is_stopped(process) or hangs.is_busy(process):
        return process
    youngest = hangs.process_of([0, *host.children(pid)][-1])
    return youngest if youngest is not None and hangs.is_busy(youngest) else process


class ShimConnection(asyncio.Protocol):
    """The agent's connection to one shim. The callbacks given to `attend` run on the event loop."""

    def __init__(self) -> None:
        self.pid = 0
        """The shim's pid, once it is known."""
        self._on_event: Callable[[Event], None] = lambda _: None
        self._on_lost: Callable[[], None] = lambda: None
        self._transport: asyncio.Transport | None = None
        self._rest = b''
        self._waiting: dict[int, asyncio.Future[Any]] = {}
        self._serial = 0

    @classmethod
    async def open(cls, directory: str, name: str) -> ShimConnection:
        """Connect to a shim. Raises ShimGone when the socket has no listener."""
        try:
            sock = connect_socket(directory, name)
        except OSError as e:
            raise ShimGone(f'{directory}: no shim: {e.strerror}') from e
        connection = cls()
        await connection._connect(sock)
        return connection

    @classmethod
    async def born(cls, sock: socket.socket) -> tuple[ShimConnection, Any]:
        """Take over a new shim's first connection, and read the status that the shim sends unasked.

        Raises ShimError (it could not be made) or ShimGone.
        """
        connection = cls()
        first = connection._expect(0)
        await connection._connect(sock)
        try:
            return connection, await first
        except BaseException:
            connection.close()
            raise

    async def _connect(self, sock: socket.socket) -> None:
        await asyncio.get_running_loop().create_unix_connection(lambda: self, sock=sock)

    def attend(self, on_event: Callable[[Event], None], on_lost: Callable[[], None]) -> None:
        """Register the callbacks for the shim's events and for the loss of the connection."""
        self._on_event = on_event
        self._on_lost = on_lost
        if not self.alive:
            on_lost()

    @property
    def alive(self) -> bool:
        return self._transport is not None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport) or hasattr(transport, 'write')
        self._transport = transport  # type: ignore[assignment]

    def data_received(self, data: bytes) -> None:
        *lines, self._rest = (self._rest + data).split(b'\n')
        for line in lines:
            message = orjson.loads(line)
            if 'event' in message:
                self._on_event(message)
                continue
            future = self._waiting.pop(message['id'], None)
            if future is None or future.done():
                continue
            if 'error' in message:
                future.set_exception(ShimError(message['error']))
            else:
                future.set_result(message['ok'])

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        for future in self._waiting.values():
            if not future.done():
                future.set_exception(ShimGone('the shim is gone'))
        self._waiting.clear()
        self._on_lost()

    async def call(self, op: str, **fields: Any) -> Any:
        """Send a request and return the answer. Raises ShimError if the shim refuses, or ShimGone."""
        if self._transport is None:
            raise ShimGone('the shim is gone')
        self._serial += 1
        future = self._expect(self._serial)
        self._transport.write(_encode({'id': self._serial, 'op': op, **fields}) + b'\n')
        try:
            async with hangs.Patience(ANSWER_TIMEOUT_S, self._resumed):
                return await future
        except TimeoutError:
            self.close()
            raise ShimGone('the shim does not answer') from None

    def _resumed(self) -> psutil.Process | None:
        """The silent shim. A stopped one is resumed, since its containers would end if it counted as gone."""
        hangs.resume(hangs.process_of(self.pid))
        return at_work_for(self.pid)

    def _expect(self, number: int) -> asyncio.Future[Any]:
        future: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        self._waiting[number] = future
        return future

    def close(self) -> None:
        if self._transport is not None:
            self._transport.close()


class FdChannel:
    """A connection of its own for requests that carry descriptors; used for one exec or attach, then closed."""

    def __init__(self, directory: str, name: str) -> None:
        try:
            self._sock = connect_socket(directory, name)
        except OSError as e:
            raise ShimGone(f'{directory}: no shim: {e.strerror}') from e
        self._rest = b''
        self.received_fds: list[int] = []

    async def call(self, request: Mapping[str, Any], fds: Sequence[int]) -> Any:
        """Send a request with descriptors and return the answer. Raises ShimError if the shim refuses, or ShimGone."""
        data = json.dumps({**request, 'id': 1}).encode() + b'\n'
        try:
            sent = socket.send_fds(self._sock, [data], list(fds))
            await asyncio.get_running_loop().sock_sendall(self._sock, data[sent:])
        except OSError as e:
            raise ShimGone(f'the shim is gone: {e.strerror}') from e
        answer = await self.next()
        if 'error' in answer:
            raise ShimError(answer['error'])
        return answer['ok']

    async def next(self) -> Event:
        """The next message that is an answer or about this channel's request."""
        while True:
            while b'\n' not in self._rest:
                self._rest += await self._receive()
            line, _, self._rest = self._rest.partition(b'\n')
            message: Event = json.loads(line)
            if message.get('event') != 'container':  # other people's news
                return message

    async def _receive(self) -> bytes:
        await wait_readable(self._sock)
        try:
            data, fds, _, _ = socket.recv_fds(self._sock, 1 << 16, 4)
        except OSError as e:
            raise ShimGone(f'the shim is gone: {e.strerror}') from e
        self.received_fds += fds
        if not data:
            raise ShimGone('the shim is gone')
        return data

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._sock.close()


def _encode(request: dict[str, Any]) -> bytes:
    try:
        return orjson.dumps(request)
    except orjson.JSONEncodeError:  # a variable from a binary Secret has lone surrogates, which only `json` escapes
        return json.dumps(request, default=dataclasses.asdict).encode()
