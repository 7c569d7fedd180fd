"""The proxy's idle connections to pods, Services and ports of nodes."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

import aiohttp

from kcore.env import Env
from kcore.env.net import Network
from kcore.network import http

KEPT_MAX = 64
"""The most idle connections. The one that was unused for the longest time is closed first."""
IDLE_S = 30.0


class WorkloadConnections:
    """Lends sessions of one connection each, so no request waits for another, and the idle ones can be counted."""

    def __init__(self, env: Env) -> None:
        self._env = env
        self._idle: list[tuple[tuple[str, str, str, Network], aiohttp.ClientSession, float]] = []
        """The sessions with their keys and the times of their last use, oldest first."""
        self._is_closed = False

    @asynccontextmanager
    async def session(self, net: Network, origin: str, pod_uid: str, user: str) -> AsyncIterator[aiohttp.ClientSession]:
        """A session for one request. Only a request with equal arguments gets its connection again.

        A new pod may have the name and the address of an old one, but never its uid.
        Users share no connection: a response that a server sends unasked can cross the next request on the wire.
        """
        key = origin, pod_uid, user, net
        at = next((at for at in reversed(range(len(self._idle))) if self._idle[at][0] == key), None)
        session = http.session(replace(self._env, net=net), idle_s=IDLE_S) if at is None else self._idle.pop(at)[1]
        try:
            yield session
        finally:
            now = self._env.clock.monotonic()
            self._idle.append((key, session, now))
            while self._idle and (len(self._idle) > KEPT_MAX or self._is_closed or self._idle[0][2] < now - IDLE_S):
                await self._idle.pop(0)[1].close()

    async def close(self) -> None:
        self._is_closed = True
        while self._idle:
            await self._idle.pop()[1].close()
