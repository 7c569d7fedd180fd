"""Decides within a second whether a registry is reachable, and remembers a failure for a minute."""

from __future__ import annotations

import asyncio

from yarl import URL

from kcore.env import Env
from knode.images.registry.hosts import Endpoint, Hosts, proxy_of

DECIDE_S = 1.0
REMEMBERED_S = 60.0


class Reach:
    def __init__(self, env: Env, hosts: Hosts) -> None:
        self._env, self._hosts = env, hosts
        self._unreachable: dict[str, tuple[float, str]] = {}
        """Expiry and reason of the last failure, by host."""

    async def why_not(self, host: str) -> str:
        """Why a registry is unreachable; empty if a mirror, the registry or its proxy, tried in this order, answers."""
        until, why = self._unreachable.get(host, (0.0, ''))
        if self._env.clock.monotonic() < until:
            return why
        endpoints, deadline = self._hosts.endpoints(host), self._env.clock.monotonic() + DECIDE_S
        for tried, endpoint in enumerate(endpoints):
            why = await self._try(endpoint, (deadline - self._env.clock.monotonic()) / (len(endpoints) - tried))
            if not why:
                return ''
        self._unreachable[host] = self._env.clock.monotonic() + REMEMBERED_S, why
        return why

    async def _try(self, endpoint: Endpoint, timeout_s: float) -> str:
        url = URL(proxy_of(endpoint.url) or endpoint.url)
        host, port = url.host or '', url.port or 443
        try:
            async with asyncio.timeout(timeout_s):
                transport, _ = await self._env.net.connect(asyncio.Protocol, host, port)
        except (OSError, TimeoutError) as e:
            return f'registry {endpoint.host} cannot be reached: {str(e) or "no answer"}'
        transport.close()
        return ''
