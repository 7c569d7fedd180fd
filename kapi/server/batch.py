"""Serves a batch of writes (`kcore.contracts.batch`).

Each item passes the whole pipeline in a task of its own. So it has its own flow control, authorization, admission,
audit event, history and metrics. The batch itself has none of them, so ordinary users may not send one.
"""

from __future__ import annotations

import asyncio
import contextlib

import msgpack
from aiohttp import web

from kapi import requestinfo
from kapi.authn.user import MASTERS
from kapi.authz.components import ROLES
from kapi.errors import ApiError, BadRequest, DeadlineExceeded, TooLarge, Unauthorized, UnsupportedMediaType
from kapi.server.bodies import read_body
from kapi.server.connection import Answer
from kapi.server.context import Context, Reply
from kapi.server.pipeline import reply_to
from kapi.server.respond import error_reply, finish
from kcore import tasks
from kcore.contracts import batch, causes

_ITEM_TYPES = [str, str, str, str, bytes]


async def may_send_batch(ctx: Context) -> bool:
    """Whether the request comes from one of the cluster's components, or from an administrator."""
    try:
        user = await ctx.server.authn.authenticate(ctx.raw)
    except Unauthorized:
        return False
    return user.name in ROLES or MASTERS in user.groups


async def serve_batch(ctx: Context) -> Answer:
    """Serve the items concurrently, and stream their results."""
    try:
        items = await _read_items(ctx)
    except ApiError as e:
        return await finish(ctx, error_reply(e))
    response = web.StreamResponse(headers={'Content-Type': batch.MEDIA_TYPE})
    results: asyncio.Queue[batch.Result] = asyncio.Queue()
    async with asyncio.TaskGroup() as group:
        for position, item in enumerate(items):
            tasks.start(group, 'batched request', _serve_item(ctx, position, item, results))
        with contextlib.suppress(ConnectionError):  # like single requests, the items outlive a client that leaves
            await _send_results(ctx, response, results, len(items))
    return response


async def _read_items(ctx: Context) -> list[batch.Item]:
    """Read and check the whole batch. Raises ApiError."""
    if ctx.raw.content_type != batch.MEDIA_TYPE:
        raise UnsupportedMediaType(f'a batch must have the media type {batch.MEDIA_TYPE}')
    try:
        async with asyncio.timeout(ctx.server.config.request_timeout_s):
            rows = msgpack.unpackb(await read_body(ctx))
    except TimeoutError as e:
        raise DeadlineExceeded from e
    except ValueError as e:
        raise BadRequest(f'the batch is not msgpack: {e}') from None
    if not isinstance(rows, list) or not rows:
        raise BadRequest('a batch must be an array of at least one item')
    if len(rows) > batch.ITEMS_MAX:
        raise TooLarge(f'the batch has {len(rows)} items, the limit is {batch.ITEMS_MAX}')
    return [_checked(position, row) for position, row in enumerate(rows)]


def _checked(position: int, row: object) -> batch.Item:
    if not isinstance(row, list) or [type(field) for field in row] != _ITEM_TYPES:
        raise BadRequest(f'item {position} must be an array of {", ".join(batch.Item._fields)}')
    item = batch.Item(*row)
    if not batch.may_contain(item.method, item.path):
        raise BadRequest(f'item {position} is not a write of one pod or Event')
    return item


async def _serve_item(outer: Context, position: int, item: batch.Item, results: asyncio.Queue[batch.Result]) -> None:
    headers = outer.raw.headers.copy()
    headers['Content-Type'] = item.content_type
    headers[causes.HEADER] = item.cause
    request = outer.raw.clone(method=item.method, rel_url=item.path, headers=headers)
    info = requestinfo.of(item.method, item.path)
    reply = await reply_to(Context(outer.server, request, info, outer.server.env.new_uid(), batched_body=item.body))
    assert isinstance(reply, Reply), 'no request of a batch is answered with a stream'
    assert isinstance(reply.body, bytes), 'no request of a batch is answered with a list'
    results.put_nowait(batch.Result(position, reply.status, reply.headers.get('Retry-After', ''), reply.body))


async def _send_results(
    ctx: Context, response: web.StreamResponse, results: asyncio.Queue[batch.Result], count: int
) -> None:
    """Send `count` results as they come. Those that are ready together go out in one write."""
    while count:
        ready = [await results.get()]
        while not results.empty():
            ready.append(results.get_nowait())
        count -= len(ready)
        chunk = b''.join(map(msgpack.packb, ready))
        await response.prepare(ctx.raw)
        if count:
            await response.write(chunk)
        else:
            await response.write_eof(chunk)
