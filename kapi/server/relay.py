"""Relays another server's response, for logs, a pod's proxy and aggregated API servers."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from functools import partial

import aiohttp
from aiohttp import web
from multidict import CIMultiDict, MultiMapping

from kapi.server import audit, browsers, sniffing
from kapi.server.context import Context
from kapi.server.http2 import when_abandoned
from kapi.server.websockets import Sink
from kcore.network.http import read_after_break
from kcore.network.served_request import HttpRequest
from kcore.network.streamed import Relayed

SNIFF_WAIT_S = 0.2
"""How long the headers of a response without a media type wait for its first bytes; upstream's flush interval."""
HOP_BY_HOP = frozenset(
    (
        'connection', 'keep-alive', 'proxy-authenticate', 'proxy-authorization', 'te', 'trailer', 'transfer-encoding',
        'upgrade', 'host', 'authorization', 'content-length', 'expect',
    )
)  # fmt: skip


def end_to_end(headers: MultiMapping[str]) -> CIMultiDict[str]:
    """The headers that a proxy passes on. `Connection` can name further ones that it must not."""
    named = {name.strip().lower() for value in headers.getall('Connection', ()) for name in value.split(',')}
    dropped = HOP_BY_HOP | named
    return CIMultiDict(
        (k, v) for k, v in headers.items() if k.lower() not in dropped and not k.lower().startswith('impersonate-')
    )


def forwarded(raw: HttpRequest) -> CIMultiDict[str]:
    """The headers of a proxied request, which also say where it came from."""
    headers = end_to_end(raw.headers)
    if raw.remote:
        headers['X-Forwarded-For'] = ', '.join((*headers.getall('X-Forwarded-For', ()), raw.remote))
    return headers


async def pass_back(
    ctx: Context, answer: aiohttp.ClientResponse, headers: CIMultiDict[str], *, begun: bytes = b''
) -> web.StreamResponse:
    """Stream another server's answer to our client, with these headers. `begun`: what was read of its body."""
    response = Relayed(status=answer.status, reason=answer.reason, headers=browsers.confine(ctx.raw, headers))
    if 'Content-Type' not in headers and 'Content-Encoding' not in headers:
        with contextlib.suppress(TimeoutError, aiohttp.ClientPayloadError):  # `pour` meets the break again
            async with asyncio.timeout(SNIFF_WAIT_S):
                begun = begun or await answer.content.readany()
        if begun:
            response.headers['Content-Type'] = sniffing.media_type(begun)
    response.content_length = answer.content_length
    await pour(ctx, answer, response, begun=begun)
    return response


async def pour(ctx: Context, answer: aiohttp.ClientResponse, sink: Sink, *, begun: bytes = b'') -> None:
    """Stream another server's response body to the client.

    If that server breaks off, so does the client's connection, after the data that have arrived.
    """
    audit.started(ctx, sink.status)
    await sink.prepare(ctx.raw)
    try:
        if begun:
            await sink.write(begun)
        async with while_connected(ctx.raw):
            while chunk := await answer.content.readany():
                await sink.write(chunk)
        await sink.write_eof()
    except ConnectionResetError:
        pass  # the client left
    except aiohttp.ClientPayloadError:
        with contextlib.suppress(ConnectionResetError):
            if rest := read_after_break(answer):
                await sink.write(rest)
        if ctx.raw.transport is not None:  # without the final chunk
            ctx.raw.transport.close()


@contextlib.asynccontextmanager
async def while_connected(request: HttpRequest) -> AsyncIterator[None]:
    """End the block with ConnectionResetError when the client leaves, however silent the other server is.

    After an inner block of this kind, an outer one has no effect.
    """
    try:
        async with asyncio.timeout(None) as left:
            when_abandoned(request, partial(left.reschedule, 0))
            yield
    except TimeoutError:
        if left.expired():
            raise ConnectionResetError from None
        raise
    finally:
        when_abandoned(request, lambda: None)
