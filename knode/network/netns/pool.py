"""A pool of sockets in the router's namespace. One request to the holder returns dozens as fast as one."""

import asyncio
import socket
from collections import deque
from collections.abc import Awaitable, Callable
from functools import partial

import structlog

from kcore.ip import FAMILIES, Family
from kcore.tasks import start_detached
from knode.node.errors import NetworkError

log = structlog.get_logger('knode.netns')

FETCHED = 64
"""The number of sockets that are fetched at once."""
LOW = 32
"""The number of sockets that are left when the next fetch begins."""
Then = Callable[[socket.socket | None], None]


class Pool:
    def __init__(self, fetch: Callable[[int], Awaitable[list[int]]]) -> None:
        """fetch: returns the descriptors of the given number of new sockets. It may raise NetworkError."""
        self._fetch = fetch
        self._ready: deque[socket.socket] = deque()
        self._waiting: deque[Then] = deque()
        self._fetching = False

    def take(self, then: Then) -> None:
        """Call `then` with a socket, at once or when there are new ones; with None if none can be had."""
        self._waiting.append(then)
        self._hand_out()

    def drain(self) -> None:
        while self._ready:
            self._ready.pop().close()

    def _hand_out(self) -> None:
        while self._waiting and self._ready:
            self._waiting.popleft()(self._ready.popleft())
        if (self._waiting or len(self._ready) < LOW) and not self._fetching:
            self._fetching = True
            start_detached('sockets of pod networks', self._refill())

    async def _refill(self) -> None:
        try:
            self._ready.extend(socket.socket(fileno=fd) for fd in await self._fetch(FETCHED))
        except NetworkError as e:
            log.warning('no sockets of pod networks', err=str(e))
            while self._waiting:
                self._waiting.popleft()(None)
            return
        finally:
            self._fetching = False
        self._hand_out()


def pools(fetch: Callable[[Family, int, int], Awaitable[list[int]]]) -> dict[tuple[Family, int], Pool]:
    """An empty pool for each family and kind of socket. fetch: takes these two, and the number of sockets."""
    kinds = socket.SOCK_STREAM, socket.SOCK_DGRAM
    return {(family, kind): Pool(partial(fetch, family, kind)) for family in FAMILIES for kind in kinds}


async def awaited(take: Callable[[Then], None]) -> socket.socket:
    """Await a socket from a callback-style function such as `Pool.take`. Raises NetworkError."""
    future: asyncio.Future[socket.socket | None] = asyncio.get_running_loop().create_future()

    def then(sock: socket.socket | None) -> None:
        if not future.cancelled():
            future.set_result(sock)
        elif sock is not None:
            sock.close()

    take(then)
    sock = await future
    if sock is None:
        raise NetworkError('no socket of the pod networks can be had')
    return sock
