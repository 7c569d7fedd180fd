"""Downloads a manifest for a caller without an event loop, or for one that cannot wait on its own."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

from kclient.blocking.errors import CommandError
from kcore import __version__
from kcore.env import Env
from kcore.network.download import DownloadFailed, downloading
from kcore.network.http import read_prefix

SILENCE_S = 30.0
"""How long the download may stall."""


def fetch(url: str, bytes_max: int) -> bytes:
    """The file at a URL, or its first `bytes_max` bytes if it has more. Raises CommandError."""
    if asyncio._get_running_loop() is None:  # in this thread, Ctrl-C ends the download
        return _fetch_on_own_loop(url, bytes_max)
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(_fetch_on_own_loop, url, bytes_max).result()


def _fetch_on_own_loop(url: str, bytes_max: int) -> bytes:
    with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:
        try:
            return runner.run(_fetch(url, bytes_max))
        finally:
            # A TLS connection that aiohttp has closed still waits for its peer, and nothing public ends that wait.
            for transport in [*getattr(runner.get_loop(), '_transports', {}).values()]:
                transport.abort()


async def _fetch(url: str, bytes_max: int) -> bytes:
    headers = {'User-Agent': f'kctl/{__version__}'}
    try:
        async with downloading(Env.real(), url, headers, silence_s=SILENCE_S) as response:
            status = response.status
            if status != 200:
                reported = f'server reported {status} {response.reason}, status code={status}'
                raise CommandError(f'unable to read URL "{url}", {reported}')
            return await read_prefix(response, bytes_max)
    except DownloadFailed as e:
        raise CommandError(f'unable to read URL "{url}": {e}') from None
