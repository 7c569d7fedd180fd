"""Decides whether a registry is reachable, and remembers a failure for a minute.

A refusal, a missing route or an unknown name means at once that it is not. Silence gets as much time as a pull would
give it, because a slow network must not turn an image into its stand-in.
"""

import asyncio
import socket

from kcore.env import Env
from kcore.ip import join_address
from kcore.tasks import start
from knode.images.registry.client import CONNECT_S
from knode.images.registry.hosts import Endpoint, Hosts, addresses_of
from knode.images.registry.proxies import proxy_of

LOOKUP_PAUSE_S = 0.5
"""The pause before a name is looked up again. A machine without a network waits this long for its first stand-in."""
REMEMBERED_S = 60.0
"""How long a registry counts as unreachable after a failure."""


class Reach:
    """Tests whether image registries accept connections."""

    def __init__(self, env: Env, hosts: Hosts) -> None:
        self._env = env
        self._hosts = hosts
        self._unreachable: dict[str, tuple[float, str]] = {}
        """Expiry and reason of the last failure, by host."""

    async def why_not(self, host: str) -> str:
        """Why a registry is unreachable; empty if a mirror, the registry or its proxy, tried in this order, answers."""
        until, why = self._unreachable.get(host, (0.0, ''))
        if self._env.clock.monotonic() < until:
            return why
        for endpoint in self._hosts.endpoints(host):
            for variant in await self._variants(endpoint):
                why = await self._try(variant)
                if not why:
                    return ''
        self._unreachable[host] = self._env.clock.monotonic() + REMEMBERED_S, why
        return why

    async def _variants(self, endpoint: Endpoint) -> list[Endpoint]:
        """An endpoint with each scheme that a pull may use. The schemes have different ports and proxies."""
        hosts = await self._hosts.resolved(endpoint.url)
        if hosts.may_have_either_scheme(endpoint):
            return [Endpoint.of(endpoint.host, scheme) for scheme in ('https', 'http')]
        return [endpoint]

    async def _try(self, endpoint: Endpoint) -> str:
        proxy = proxy_of(endpoint.url)
        url = proxy or endpoint.url
        try:
            addresses = await self._look_up(url.raw_host or '')
            async with asyncio.timeout(CONNECT_S):
                why = await self._race(addresses, url.port or 0)
        except OSError as e:
            why = str(e) or 'no answer'
        through = f' through proxy {join_address(str(proxy.host), str(proxy.port))}' if proxy else ''
        return why and f'registry {endpoint.host} cannot be reached{through}: {why}'

    async def _look_up(self, name: str) -> list[str]:
        """The addresses of a host. A temporary failure gets a second try. Raises OSError."""
        try:
            return await addresses_of(name)
        except socket.gaierror as e:
            if e.errno != socket.EAI_AGAIN:
                raise
        await asyncio.sleep(LOOKUP_PAUSE_S)
        return await addresses_of(name)

    async def _race(self, addresses: list[str], port: int) -> str:
        """Connect to all addresses at once: a pull, too, gets past one that drops packets. Returns the last failure."""
        why = 'no address'
        async with asyncio.TaskGroup() as group:
            attempts = [start(group, f'reach {address}', self._connect(address, port)) for address in addresses]
            for attempt in asyncio.as_completed(attempts):
                why = await attempt
                if not why:
                    break
            for other in attempts:
                other.cancel()
        return why

    async def _connect(self, address: str, port: int) -> str:
        try:
            transport, _ = await self._env.net.connect(asyncio.Protocol, address, port)
        except OSError as e:
            return str(e) or 'no answer'
        transport.close()
        return ''
