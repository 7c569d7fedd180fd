"""Events to many watchers, and what watchers cost a write that concerns none of them."""

import asyncio
import contextlib
import itertools
import re
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from functools import partial
from typing import cast

import orjson

from bench.api.harness import PODS, Cases, cost, load
from bench.api.lists import placed_pod
from bench.common import now, percentile
from bench.figures import Figures
from tests.lab.apiserver import Server, request
from tests.lab.waiting import until

CONFIGMAPS = '/api/v1/namespaces/default/configmaps'
WRITERS = (1, 32)
TIMED_EVERY = 50
"""The sampling of watchers: one in this many measures the delay of its events."""


class Watching(asyncio.Protocol):
    """One watch that counts its events. Given the times of the writes, it also measures their delays."""

    def __init__(self, opening: bytes) -> None:
        self._opening = opening
        self._rest = b''
        self.sent: list[float] | None = None
        self.delays: list[float] = []
        self.seen = -1
        """The number of events seen; -1 before the head of the response."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        cast(asyncio.Transport, transport).write(self._opening)

    def data_received(self, data: bytes) -> None:
        data = self._rest + data
        end = data.rfind(b'\n') + 1
        self._rest = data[end:]
        self.seen += data.count(b'}\n') + (self.seen < 0)
        if self.sent is not None:
            arrived = now()
            self.delays += [arrived - self.sent[int(n)] for n in re.findall(rb'"n":"(\d+)"', data[:end])]


@contextlib.asynccontextmanager
async def watching(server: Server, paths: Iterable[str]) -> AsyncIterator[list[Watching]]:
    connect = partial(asyncio.get_running_loop().create_connection, host='127.0.0.1', port=server.port, ssl=server.tls)
    slots = asyncio.Semaphore(16)

    async def open_one(path: str) -> tuple[asyncio.Transport, Watching]:
        async with slots:
            return await connect(partial(Watching, request('GET', path)))

    opened = await asyncio.gather(*map(open_one, paths))
    watches = [watch for _, watch in opened]
    try:
        await delivered(watches, 0)
        yield watches
    finally:
        for transport, _ in opened:
            transport.close()


async def delivered(watches: Sequence[Watching], events: int) -> None:
    await until(lambda: all(watch.seen >= events for watch in watches), every_s=0.002, what='the events')


async def fanout(server: Server, seconds: float, watchers: int) -> Cases:
    """Measure events to many watchers. The server's CPU time includes that of the writes."""
    sent: list[float] = []

    def writes() -> Iterator[bytes]:
        for i in itertools.count(len(sent)):
            sent.append(now())
            yield request('POST', CONFIGMAPS, orjson.dumps({'metadata': {'name': f'f-{i}'}, 'data': {'n': str(i)}}))

    async with watching(server, [f'{CONFIGMAPS}?watch=true'] * watchers) as watches:
        timed = watches[::TIMED_EVERY]
        for writers in WRITERS:
            for watch in timed:
                watch.sent = sent
                watch.delays = []
            cpu = server.cpu_s()
            before = len(sent)
            await load(server, writers, writes(), seconds)
            await delivered(watches, len(sent))
            figures = Figures()
            events = watchers * (len(sent) - before)
            delays = sorted(delay for watch in timed for delay in watch.delays)
            figures.add(
                events_per_s=events / (now() - sent[before]),
                p50_ms=percentile(delays, 0.5) * 1000,
                p99_ms=percentile(delays, 0.99) * 1000,
                **cost(server.cpu_s() - cpu, events),
            )
            yield f'watch-{watchers}/{writers}-writers', figures


async def bystanders(server: Server, seconds: float, watchers: int) -> Cases:
    """Measure creates of pods while watchers follow the pods of other nodes."""
    creates = (request('POST', PODS, placed_pod(i, 'elsewhere')) for i in itertools.count())
    for count in (1, watchers):
        paths = (f'/api/v1/pods?watch=true&fieldSelector=spec.nodeName%3Didle-{i}' for i in range(count))
        async with watching(server, paths):
            yield f'create-beside-{count}-watchers', await load(server, 32, creates, seconds)
