"""The agent's connection to the holder of its cluster's pod networks. It starts a holder if none is running.

A holder that hangs is killed, which frees its address for the next. That loses nothing: the agents and the shims keep
the namespaces, and the kernel has the links.
"""

import asyncio
import contextlib
import errno
import os
import signal
import socket
import sys
from collections import deque
from collections.abc import Callable, Sequence
from functools import cache, partial
from pathlib import Path
from typing import Any

import structlog

from kcore import hangs, tasks
from kcore.env import Env, Process
from kcore.env.readiness import watch_readable
from knode.network.netns import wire
from knode.network.netns.finding import find_holder
from knode.network.netns.spaces import NO_USER, Spaces
from knode.node.errors import NetworkError
from knode.node.linux.userns import UserIdMode

log = structlog.get_logger('knode.netns')

PROGRAM = Path(__file__).parent / '__main__.py'
ATTEMPTS = 5
"""Attempts to reach a holder. Another agent's holder may exit during an attempt."""
RETRY_S = 0.2
"""The pause when the holder's address is taken and does not listen yet."""
BACKLOG = 64
ANSWER_S = 10.0
"""A holder that is silent this long (`kcore.hangs`) is killed."""
PING = {'order': 'sockets', 'family': 0, 'kind': 0, 'protocol': 0, 'count': 0}
"""A request that does nothing, and that the holders of all releases answer."""
Answer = tuple[dict[str, Any], list[int]]


def addressed(addresses: Sequence[str]) -> dict[str, Any]:
    """The fields of a request that name a pod or a node."""
    primary, *secondary = addresses
    return {'address': primary, 'secondary': secondary} if secondary else {'address': primary}


class HolderGone(NetworkError):
    """The connection to the holder ended. The next request finds or starts another holder."""


class Connection:
    """A connection to the holder, which answers requests in order."""

    def __init__(self, sock: socket.socket, lost: Callable[[], None], find: hangs.Finder) -> None:
        """find: searches for the holder's process. The first result is kept, so that no successor is killed."""
        sock.setblocking(False)
        self._find = cache(find)
        self._sock = sock
        self._lost = lost
        self._loop = asyncio.get_running_loop()
        self._waiting: deque[asyncio.Future[Answer]] = deque()
        self._watcher = watch_readable(sock, self._readable)
        self._next_ping = self._loop.call_later(hangs.PING_S, self._start_ping)

    @property
    def alive(self) -> bool:
        return self._sock.fileno() >= 0

    async def ask(self, question: dict[str, Any] | None, descriptors: Sequence[int] = ()) -> Answer:
        """Send a request and return the answer; without a question, only read the holder's greeting.

        Raises HolderGone, or NetworkError if the holder could not do it.
        """
        if not self.alive:
            raise HolderGone('the holder of pod networks has ended')
        future: asyncio.Future[Answer] = self._loop.create_future()
        try:
            if question is not None:
                wire.send(self._sock, question, descriptors)
            self._waiting.append(future)
            async with hangs.Patience(ANSWER_S, self._find):
                answer, found = await tasks.shielded(future)
        except TimeoutError as e:
            self._kill()
            raise HolderGone(f'the holder of pod networks has not answered for {ANSWER_S:g} s') from e
        except OSError as e:
            self.close()
            raise HolderGone(f'the holder of pod networks cannot be asked: {e}') from e
        except asyncio.CancelledError:
            future.add_done_callback(_close_all)
            raise
        if 'error' in answer:
            raise NetworkError(answer['error'])
        return answer, found

    def _kill(self) -> None:
        holder = self._find()
        if holder is not None and hangs.send(holder, signal.SIGKILL):
            log.warning('holder of pod networks hung and was killed', pid=holder.pid)
        self.close()

    def _start_ping(self) -> None:
        self._pinging = tasks.start_detached('holder ping', self._ping())

    async def _ping(self) -> None:
        with contextlib.suppress(NetworkError):  # a refusal is an answer too, and `lost` gets a failure
            await self.ask(PING)
        if self.alive:
            self._next_ping = self._loop.call_later(hangs.PING_S, self._start_ping)

    def _readable(self) -> None:
        try:
            answer = wire.receive(self._sock)
        except OSError, EOFError:
            self.close()
            return
        self._waiting.popleft().set_result(answer)

    def close(self) -> None:
        if self.alive:
            self._next_ping.cancel()
            self._watcher.close()
            self._sock.close()
            self._lost()
        while self._waiting:
            self._waiting.popleft().set_exception(HolderGone('the holder of pod networks has ended'))


def _close_all(future: asyncio.Future[Answer]) -> None:
    """Close descriptors whose caller has stopped waiting."""
    if future.exception() is None:
        for fd in future.result()[1]:
            os.close(fd)


class HolderClient:
    """Keeps a connection to the holder of this name, whichever agent started it."""

    def __init__(self, env: Env, name: str, ids: UserIdMode, lost: Callable[[], None]) -> None:
        """lost: called when a holder has ended; the next one may have other namespaces."""
        self._env = env
        self._name = name
        self._ids = ids
        self._lost = lost
        self._changing = asyncio.Lock()
        self._connection: Connection | None = None
        self._closed = False
        self.spaces: Spaces | None = None
        """The cluster's namespaces. They stay the same as long as one process keeps them."""

    async def ask(self, order: str, descriptors: Sequence[int] = (), **fields: Any) -> list[int]:
        """Send a request to the holder, and return the descriptors in its answer. Raises NetworkError."""
        for _ in range(ATTEMPTS):
            connection = await self.connected()
            try:
                return (await connection.ask({'order': order, **fields}, descriptors))[1]
            except HolderGone as e:
                log.warning('holder of pod networks did not answer', err=str(e))
        raise NetworkError('the holder of pod networks ends again and again')

    async def sockets(
        self, family: int, kind: int, protocol: int = 0, *, count: int = 1, inside: int | None = None
    ) -> list[int]:
        """Non-blocking sockets of the router's namespace, or of the namespace `inside`. Raises NetworkError."""
        namespace = [] if inside is None else [inside]
        kind = kind | socket.SOCK_NONBLOCK
        return await self.ask('sockets', namespace, family=family, kind=kind, protocol=protocol, count=count)

    async def connected(self) -> Connection:
        """The connection to the holder, opened again if it has ended. Raises NetworkError."""
        async with self._changing:
            if self._connection is None or not self._connection.alive:
                self._connection = await self._connect()
            if self._closed:  # meanwhile
                self.close()
                raise NetworkError('this agent ends')
            return self._connection

    async def _connect(self) -> Connection:
        for _ in range(ATTEMPTS):
            started = await self._start()
            sock = started or self._dial()
            if sock is None:
                await asyncio.sleep(RETRY_S)
                continue
            connection = Connection(sock, self._lost, partial(find_holder, self._name, os.getuid()))
            try:
                _, found = await (connection.ask(None) if started else _introduce(connection))
            except HolderGone:  # it ended just now
                continue
            except BaseException:
                connection.close()
                raise
            self._take(found)
            return connection
        raise NetworkError('no holder of pod networks can be reached')

    def _dial(self) -> socket.socket | None:
        """Connect to a running holder; None if there is none. Raises NetworkError if another user has its address."""
        sock = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)
        try:
            sock.connect(wire.address(self._name, os.getuid()))
            if wire.user_of(sock) != os.geteuid():
                raise NetworkError(f'another user has the address of the holder of pod networks {self._name}')
        except OSError:
            sock.close()
            return None
        except NetworkError:
            sock.close()
            raise
        return sock

    async def _start(self) -> socket.socket | None:
        """Start a holder and return the first connection to it; None if there is one already.

        Only one process can have its address, so agents that start together start one holder.
        """
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
            try:
                listener.bind(wire.address(self._name, os.getuid()))
            except OSError as e:
                if e.errno != errno.EADDRINUSE:
                    raise
                return None
            listener.listen(BACKLOG)
            return await self._spawn(listener)

    async def _spawn(self, listener: socket.socket) -> socket.socket:
        """Start the holder's process. It is not our child, because it outlives agents."""
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        kept = self.spaces
        arguments = kept.arguments(self._name) if kept else [f'network={self._name}']
        try:
            with theirs:
                process = await self._env.processes.spawn(
                    [sys.executable, '-I', '-S', str(PROGRAM), *arguments, f'ids={self._ids}'],
                    stdin=theirs.fileno(),
                    stdout=listener.fileno(),
                    env={'PATH': os.environ.get('PATH', os.defpath)},  # for `newuidmap`
                    new_session=True,
                    pass_fds=kept.descriptors if kept else (),
                )
            await _detached(process)
        except BaseException:
            ours.close()
            raise
        return ours

    def _take(self, descriptors: Sequence[int]) -> None:
        """Take the namespaces that a holder sent. Known ones keep their old descriptors, which other code uses."""
        found = Spaces(NO_USER if len(descriptors) == 1 else descriptors[0], descriptors[-1])
        if self.spaces is not None and found.router_id == self.spaces.router_id:
            found.close()
            return
        if self.spaces is not None:
            self.spaces.close()
        self.spaces = found

    def close(self) -> None:
        """Close the connection and the namespaces. The client cannot be used again."""
        self._closed = True
        if self._connection is not None:
            self._connection.close()
        if self.spaces is not None:
            self.spaces.close()
            self.spaces = None


async def _detached(process: Process) -> None:
    """Wait until a new holder has forked. One that hangs before is killed, which its connection then tells."""
    try:
        async with hangs.Patience(ANSWER_S, partial(hangs.process_of, process.pid)):
            await process.wait()
    except TimeoutError:
        process.signal(signal.SIGKILL)
        await process.wait()


async def _introduce(connection: Connection) -> Answer:
    """Prove to the holder that this process sees the machine's root directory, which no container does."""
    root = os.open('/', os.O_PATH | os.O_CLOEXEC)
    try:
        return await connection.ask({}, [root])
    finally:
        os.close(root)
