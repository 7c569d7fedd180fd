"""The client for calls to other people's servers, such as webhooks, identity providers and log stores.

`Client.send` makes one attempt, through a proxy where one applies. `call` adds the deadline and
follows `Retry-After`. Source: client-go rest/request.go and rest/with_retry.go.
"""

import asyncio
import errno
import re
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, NamedTuple, Self

import aiohttp
from yarl import URL

from kcore.env import Env
from kcore.network import http
from kcore.network.proxy_choice import ProxyChoice

RETRIES_MAX = 10
"""How often a call is repeated because of `Retry-After`."""
SUCCESS_CODES = range(200, 207)
"""The status codes that client-go takes for a success."""
_SECONDS = re.compile(r'[+-]?[0-9]{1,18}')
_NO_TIMEOUT = aiohttp.ClientTimeout()
"""Replaces the session's limit for connecting, so that a slow handshake may use all of the call's time."""


class Reply(NamedTuple):
    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def retry_after_s(self) -> int | None:
        """The pause after which the server wants the request again. client-go ignores a date in the header."""
        if self.status != 429 and self.status < 500:
            return None
        text = self.headers.get('Retry-After', '')
        return max(0, int(text)) if _SECONDS.fullmatch(text) else None


class NoReply(Exception):
    """A server was not reached, or its response was not read in full. The text has Go's form."""

    @property
    def is_reset(self) -> bool:
        """Whether the server has reset the connection."""
        return getattr(self.__cause__, 'errno', None) == errno.ECONNRESET


class Client(http.Pool):
    """A pool of connections. Without `proxies`, it reaches every server directly."""

    def __init__(self, env: Env, connections: int, proxies: ProxyChoice | None = None) -> None:
        super().__init__(env, connections, proxy_for=proxies.proxy_for if proxies and proxies.has_proxy else None)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def send(self, method: str, url: str | URL, *, bytes_max: int, **options: Any) -> Reply:
        """Make one attempt, without a deadline. `options` are those of aiohttp's requests. Raises NoReply."""
        try:
            async with self.request(method, url, timeout=_NO_TIMEOUT, **options) as response:
                return Reply(response.status, response.headers, await http.read_all(response, bytes_max))
        except (aiohttp.ClientError, OSError, ValueError) as e:  # ValueError: a text that no header can hold
            raise NoReply(http.failure_text(e)) from e


async def call(send: Callable[[], Awaitable[Reply]], timeout_s: float, *, retries: int = RETRIES_MAX) -> Reply:
    """Send a request, and again while the server asks for that. One deadline covers it all. Raises NoReply."""
    waited_for = ''
    try:
        async with asyncio.timeout(timeout_s):
            reply = await send()
            while retries and (pause_s := reply.retry_after_s) is not None:
                retries -= 1
                waited_for = f', after the status {reply.status} with Retry-After: {pause_s}'
                await asyncio.sleep(pause_s)
                reply = await send()
            return reply
    except TimeoutError:
        raise NoReply(f'context deadline exceeded{waited_for}') from None
