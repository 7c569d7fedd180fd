"""Fills a store and opens watches in bulk, through etcd's protocol, so that the same code loads etcd too."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from itertools import islice
from typing import Any

from bench.common import VALUE, Target
from bench.drivers import ENV
from kcore.etcd.client import Client, StreamingCall
from kstore.model import prefix_end

CLIENTS = 50
TXN_PUTS = 128


@contextlib.asynccontextmanager
async def connected(target: Target) -> AsyncIterator[Client]:
    with contextlib.closing(await Client.connect(ENV, *target.endpoints[0])) as client:
        await client.call('Maintenance/Status')  # our store loads etcd's API for its first call
        yield client


def under(prefix: bytes) -> dict[str, Any]:
    """The fields of a request for all keys with a prefix."""
    return {'key': prefix, 'range_end': prefix_end(prefix)}


async def each(count: int, request: Callable[[int], Awaitable[object]]) -> None:
    """Make a request for each number below `count`, CLIENTS at a time."""
    numbers = iter(range(count))

    async def work() -> None:
        for number in numbers:
            await request(number)

    await asyncio.gather(*(work() for _ in range(CLIENTS)))


async def fill(client: Client, keys: Iterable[bytes], *, lease: int = 0) -> None:
    """Put keys in large transactions, which is the quickest way."""
    puts = ({'request_put': {'key': key, 'value': VALUE, 'lease': lease}} for key in keys)
    while some := list(islice(puts, TXN_PUTS)):
        await client.call('KV/Txn', success=some)


async def watch_all(client: Client, requests: Sequence[dict[str, Any]], *, events: int = 0) -> StreamingCall:
    """Open watches on one stream, and wait until all exist and so many events have come."""
    stream = client.stream('Watch/Watch')
    for request in requests:
        stream.send(create_request=request)
    missing = len(requests)
    while missing or events > 0:
        response = await stream.read()
        if response.canceled:
            raise RuntimeError(f'a watch was refused: {response}')
        missing -= response.created
        events -= len(response.events)
    return stream


async def passing_watch(client: Client, stream: StreamingCall, number: int) -> None:
    """Watch a new prefix, get one event, and cancel."""
    prefix = b'/passing/%d/' % number
    stream.send(create_request=under(prefix))
    created = await stream.read()
    await client.call('KV/Put', key=prefix + b'key')
    await stream.read()
    stream.send(cancel_request={'watch_id': created.watch_id})
    await stream.read()
