"""Downloads of the files that users name by URL, for kctl's `-f` and for a build's `ADD`.

Source: cli-runtime pkg/resource/visitor.go, httpgetWithRetries.
"""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

import aiohttp
from yarl import URL

from kcore.env import Env
from kcore.network import http
from kcore.network.proxies import Proxies

ATTEMPTS = 3
"""Requests for a file, while they fail before a response or get a status from 500 on."""
PAUSE_S = 1.0
CONNECT_S = 15.0


class DownloadFailed(Exception):
    """A file was not received in full. The text has Go's form, and no password of a proxy."""


@asynccontextmanager
async def downloading(
    env: Env, url: str, headers: Mapping[str, str], *, silence_s: float, decompress: bool = True
) -> AsyncIterator[aiohttp.ClientResponse]:
    """Yield the response, whatever its status, for the block to read. Raises DownloadFailed, also for a cut body.

    Each redirect takes the proxy that the environment names for its own host.
    """
    proxies = Proxies.of_environment()
    timeout = aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_S, sock_read=silence_s)

    async def proxy_for(target: URL) -> str:
        return proxies.proxy_for(target.scheme, target.raw_host or '', target.port)

    try:
        async with (
            http.session(env, proxy_for=proxy_for, auto_decompress=decompress) as session,
            await _response(session, url, headers, timeout) as response,
        ):
            yield response
    except (aiohttp.ClientError, TimeoutError) as e:
        raise DownloadFailed(http.failure_text(e)) from e


async def _response(
    session: aiohttp.ClientSession, url: str, headers: Mapping[str, str], timeout: aiohttp.ClientTimeout
) -> aiohttp.ClientResponse:
    attempts_left = ATTEMPTS
    while True:
        attempts_left -= 1
        try:
            response = await session.get(url, headers=headers, timeout=timeout)
        except aiohttp.ClientConnectionError as e:
            # Another attempt would only repeat a long wait, or the verdict on a certificate.
            if not attempts_left or isinstance(e, aiohttp.SocketTimeoutError | aiohttp.ClientSSLError):
                raise
        except ValueError as e:
            raise DownloadFailed(f'invalid URL: {e}') from e
        else:
            if response.status < 500 or not attempts_left:
                return response
            response.close()
        await asyncio.sleep(PAUSE_S)
