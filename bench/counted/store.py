"""The store's rows: three members and their clients in one process, with real files and a simulated network."""

import asyncio
import contextlib
import gc
import random
import tempfile
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from bench.counted.marks import counting
from kcore import log
from kcore.env import Env, RealDisk
from kcore.env.simulated.host import host_parts
from kcore.env.simulated.loop import SimClock, SimLoop
from kcore.env.simulated.net import Switch
from kcore.process import GC_THRESHOLDS
from kstore import server
from kstore.client import StoreClient
from kstore.config import StoreConfig

HOSTS = {number: f'127.0.0.{number}' for number in (1, 2, 3)}
PORT = 2390
VALUE = b'x' * 256
DELAY_S = 2**-10
"""The delay of every message. It gives the writers about their real rate, and so the timers their real share."""
FLUSH_S = 0.3
"""The pause in which the members write their tables, which is part of a put's cost."""
PUTTERS = 100
WRITERS = 16
WATCH_CONNECTIONS_MAX = 10


class _Loop(SimLoop):
    """A loop in virtual time that keeps asyncio's order, and does the work of threads at once."""

    def __init__(self) -> None:
        self.clock = SimClock()
        super().__init__(self.clock, random.Random(0))

    def _reorder(self) -> None:
        """Shuffle nothing, since that would be counted."""

    def run_in_executor[T](self, executor: Any, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:  # type: ignore[override]
        done: asyncio.Future[T] = self.create_future()
        done.set_result(func(*args))
        return done


class _QuickDisk(RealDisk):
    """Real files whose syncs count as quick, however long they take."""

    @property
    def quick(self) -> bool:
        return True

    def sync_now[T](self, call: Callable[..., T], *args: Any) -> T:
        return call(*args)


def run(row: Coroutine[Any, Any, None]) -> None:
    log.setup('bench', level='error')
    gc.set_threshold(*GC_THRESHOLDS)
    with asyncio.Runner(loop_factory=_Loop) as runner:
        runner.run(row)


@contextlib.asynccontextmanager
async def _clients(count: int) -> AsyncIterator[list[StoreClient]]:
    """Start a fresh store, and yield so many clients, each with its own connection."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, _Loop)
    switch = Switch(random.Random(0))
    switch.delay_s = (DELAY_S, DELAY_S)
    peers = {number: f'{host}:{PORT}' for number, host in HOSTS.items()}

    def env_of(host: str) -> Env:
        return replace(Env(*host_parts(0, host, loop.clock, switch)), disk=_QuickDisk())

    async with contextlib.AsyncExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix='bench-'))
        members = await stack.enter_async_context(asyncio.TaskGroup())
        ready = asyncio.Semaphore(0)
        for number, host in HOSTS.items():
            config = StoreConfig(id=number, data_dir=Path(folder, host), listen=peers[number], peers=peers)
            stack.callback(members.create_task(server.run(config, env_of(host), ready.release)).cancel)
        for _ in HOSTS:
            await ready.acquire()
        endpoints = [(host, PORT) for host in HOSTS.values()]
        env = env_of('127.0.0.9')
        yield [await stack.enter_async_context(StoreClient(endpoints, env)) for _ in range(count)]


async def _write(writers: Sequence[StoreClient], keys: Iterable[bytes]) -> None:
    """Let the writers share the puts of these keys, and wait until the members have flushed them."""
    left = iter(keys)

    async def write(client: StoreClient) -> None:
        for key in left:
            await client.put(key, VALUE)

    await asyncio.gather(*map(write, writers))
    await asyncio.sleep(FLUSH_S)


async def put(count: int) -> None:
    """Count puts of new keys by 100 clients."""
    async with _clients(PUTTERS) as clients:
        await _write(clients, (b'first/%d' % n for n in range(2 * PUTTERS)))
        with counting(count):
            await _write(clients, (b'bench/%d/%d' % (n % PUTTERS, n) for n in range(count)))


async def watch(count: int, watchers: int) -> None:
    """Count the events of `count` puts of one key, by 16 writers on one connection. Each has its share of the put."""
    key = b'watched'
    first = 4 * WRITERS
    sizes: list[int] = []
    endings: list[Exception] = []
    async with _clients(1 + min(watchers, WATCH_CONNECTIONS_MAX)) as (writer, *readers):
        for n in range(watchers):
            stream = await readers[n % len(readers)].watch(key, None, prev_kv=False).__aenter__()
            stream.follow(lambda batch: sizes.append(len(batch.events)), endings.append)
        await _write([writer] * WRITERS, [key] * first)
        with counting(count * watchers):
            await _write([writer] * WRITERS, [key] * count)
        assert sum(sizes) == (first + count) * watchers, f'only {sum(sizes)} events arrived: {endings}'
