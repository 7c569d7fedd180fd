"""`/debug/store`: role, term and log position of each store member. `/debug/store/watch` streams the changes.

Each member is asked directly, so both work without a quorum. The connections last only as long as the request.
"""

import asyncio
import contextlib
from urllib.parse import urlsplit

import orjson
from aiohttp import web

from kapi.server import audit, websockets
from kapi.server.context import Context, Reply
from kcore.network.streamed import Streamed

PATH = '/debug/store'
WATCH_PATH = '/debug/store/watch'
SAMPLE_S = 0.25


async def members(ctx: Context) -> Reply | web.StreamResponse:
    """Answer with the status of each store member. The list is empty for `memory://`."""
    from kapi.storage.etcd.members import EtcdMembers  # noqa: PLC0415 — a start need not load every driver
    from kapi.storage.kstore import Members  # noqa: PLC0415

    url = urlsplit(ctx.server.config.storage)
    env = ctx.server.env
    store = EtcdMembers(url, env) if url.scheme == 'etcd' else Members(url, env)
    async with contextlib.aclosing(store):

        async def sample() -> bytes:
            return orjson.dumps({'driver': url.scheme, 'members': await store.reports()}) + b'\n'

        if not ctx.info.long_running:
            return Reply(await sample())
        sink: websockets.Sink = (
            websockets.Lines(ctx.raw, None)
            if websockets.wanted(ctx.raw)
            else Streamed(headers={'Content-Type': 'application/json'})
        )
        audit.started(ctx, sink.status)
        await sink.prepare(ctx.raw)
        sent = b''
        with contextlib.suppress(ConnectionResetError):  # the client left
            while ctx.raw.transport is not None and not ctx.server.cache.closing:
                current = await sample()
                if current != sent:
                    sent = current
                    await sink.write(sent)
                await asyncio.sleep(SAMPLE_S)
            await sink.write_eof()
    return sink.socket if isinstance(sink, websockets.Messages) else sink
