"""Chooses the one API server that a client uses, and leaves it with all requests and watches when it fails.

A frozen process closes no connection, and its kernel goes on acknowledging. So the client asks for `/readyz` when a
request stays unanswered, or after a 503. It leaves only if another server is ready while its own is silent or not
ready. A busy server still answers something, and without a store no server is better than another.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from typing import Any

import aiohttp

from kcore import tasks
from kcore.loggers import LibraryLogger
from kcore.network.deadlines import Deadline, Deadlines
from kcore.network.shared_route import StreamResponse

log = LibraryLogger('kclient.failover')

TICK_S = 1.0
"""The interval at which a client looks whether its server has answered anything. A probe is late after as long.

Silence is counted in ticks, so that a pause of the client is not held against the server.
"""
IDLE_TICKS = 6
"""A client that only watches probes its server after so many silent ticks. Most components renew a Lease sooner."""
PROBE_S = 2.0
"""How long another server may take to say that it is ready."""
LAST_CHANCE_S = 2.0
"""How much longer the own server may be silent once another is ready. Both may have waited for the store's election."""
DRAIN_S = 5.0
"""How long requests may go on at a server that was left for a failed connection. One that stops still answers them."""
READY = '/readyz'
LIVE = '/livez'
"""The probe of an idle client, which costs the store nothing."""

Response = aiohttp.ClientResponse | StreamResponse
Probe = Callable[[str, str], Coroutine[Any, Any, bool]]
"""Gets a health path from a server, and returns whether that is healthy. It has no time limit."""


class Failover:
    """The current server of one client, and the work that is open there."""

    def __init__(self, servers: Sequence[str], probe: Probe, deadlines: Deadlines) -> None:
        self._servers = servers
        self._probe = probe
        self._deadlines = deadlines
        self.server = servers[0]
        self.answers = 0
        """A counter of the answers that showed the current server at work."""
        self._was_unavailable = False
        """Whether the server has answered with 503 since its last probe."""
        self._requests: dict[Deadline, None] = {}
        """The requests that wait for their headers."""
        self._streams: list[Response] = []
        """The responses whose bodies may still be arriving."""
        self._monitor: asyncio.Task[None] | None = None

    def set_servers(self, servers: Sequence[str]) -> None:
        self._servers = servers
        if self.server not in servers:
            self.server = servers[0]

    async def close(self) -> None:
        await tasks.stop(self._monitor)

    async def monitored[R: Response](self, request: Awaitable[R]) -> R:
        """Await a request to the current server. It and its body fail with a ClientError when that server is left."""
        if len(self._servers) == 1:
            return await request
        if self._monitor is None or self._monitor.done():
            self._monitor = tasks.start_detached('failover', self._watch_over())
        server = self.server
        deadline = Deadline(self._deadlines, math.inf)
        self._requests[deadline] = None
        try:
            with deadline:
                response = await request
        except aiohttp.ClientError:
            raise  # some of these are TimeoutErrors too
        except TimeoutError:
            raise _left(server) from None
        finally:
            self._requests.pop(deadline, None)
        self._note(response, server)
        return response

    def _note(self, response: Response, server: str) -> None:
        if server != self.server:
            asyncio.get_running_loop().call_later(DRAIN_S, _break, [response], server)
            return
        if response.status == 503:
            self._was_unavailable = True
        else:
            self.answers += 1
        if _is_open(response):
            self._streams.append(response)

    def skip(self, failed: str) -> None:
        """Use the next server. Requests that fail together move on by one, not back to the failed server."""
        others = self._others()
        if failed == self.server and others:
            self._move(others[0], DRAIN_S)

    def _others(self) -> list[str]:
        """The other servers, beginning with the next."""
        at = self._servers.index(self.server)
        return [*self._servers[at + 1 :], *self._servers[:at]]

    def _move(self, server: str, drain_s: float) -> None:
        for deadline in self._requests:
            self._deadlines.move(deadline, drain_s)
        asyncio.get_running_loop().call_later(drain_s, _break, self._streams, self.server)
        self._requests = {}
        self._streams = []
        self._was_unavailable = False
        self.server = server

    async def _watch_over(self) -> None:
        """Probe the server whenever it is in doubt, until the client has nothing open."""
        silent_ticks = 0
        while self._requests or self._streams or self._was_unavailable:
            answers = self.answers
            was_waiting = bool(self._requests)
            await asyncio.sleep(TICK_S)
            self._streams = [response for response in self._streams if _is_open(response)]
            silent_ticks = silent_ticks + 1 if self.answers == answers else 0
            if self._was_unavailable or (was_waiting and silent_ticks):
                self._was_unavailable = False
                await self._check(READY)
            elif silent_ticks >= IDLE_TICKS:
                await self._check(LIVE)
            if self.answers != answers:
                silent_ticks = 0

    async def _check(self, path: str) -> None:
        """Probe the current server, and move to a ready one if it fails."""
        server = self.server
        answers = self.answers
        probe = tasks.start_detached('probe', self._probe(server, path))

        def is_working() -> bool:
            return probe.result() if probe.done() else self.answers != answers

        try:
            await asyncio.wait([probe], timeout=TICK_S)
            other = None if is_working() else await self._ready_other()
            await asyncio.wait([probe], timeout=LAST_CHANCE_S)
            if is_working():
                self.answers += 1
            elif other and other in self._servers and self.server == server:
                why = 'it is not ready' if probe.done() else 'it does not answer'
                log.warning('API server was left', server=server, to=other, err=why)
                self._move(other, 0)
        finally:
            await tasks.stop(probe)

    async def _ready_other(self) -> str | None:
        for server in self._others():
            try:
                async with asyncio.timeout(PROBE_S):
                    if await self._probe(server, READY):
                        return server
            except TimeoutError:
                log.debug('API server is silent too', server=server)
        return None


def _is_open(response: Response) -> bool:
    return not (response.closed or response.content.is_eof())


def _left(server: str) -> aiohttp.ClientError:
    return aiohttp.ServerDisconnectedError(f'{server} has failed, and was left for another server')


def _break(responses: Sequence[Response], server: str) -> None:
    """Make the readers of these bodies fail. They close the responses."""
    for response in filter(_is_open, responses):
        response.content.set_exception(_left(server))
