"""Watch fan-out: one key, its writers, and many watchers.

| Figure | Meaning |
|---|---|
| `events_per_s` | deliveries, divided by the time from the first put to the last delivery |
| `p50_ms`, `p99_ms` | from the scheduled start of a put to a watcher's callback, at the rate `offered_puts_per_s` |
| `server_us` | CPU of the member that serves the watches, per delivery; it includes that member's part of the puts |
| `cluster_us`, `generator_us` | the same for all members, and for the writing and watching processes |
| `generator_percent` | the generators' share of all CPU used; above 50 they bound the rates more than the store does |
| `sustained_per_s` | the highest rate of deliveries found with p99 below 100 ms |

For rates and CPU each writer waits for its put, so the time of a put bounds the cases with one writer. For latencies
and `sustained_per_s`, puts start on a schedule, whether or not earlier ones have ended. It is a Poisson process,
and the same for every store. Each case offers about half of what etcd 3.4 reaches with that many writers on two cores.

Every watcher has its own callback, which counts the events of each message. A missing or extra event fails the run.
Watchers share connections, as those of one program do, unless the case says `own connections`. On a shared connection
etcd's protocol sends an event once per watcher, and the native one once in all. On own connections both send it once
per watcher.
"""

import asyncio
import gc
import math
import multiprocessing
import random
import struct
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, NamedTuple

from bench import running
from bench.common import PROCESSES, CannotRun, Settings, Target, compare, go, load, now, percentile, reusing, split
from bench.drivers import PREFIX, Driver
from bench.figures import Figures
from bench.shapes import CASES, SMOKE, Case
from tests.lab.usage import cpu_s

KEY = b'bench-watch'
STAMP = struct.Struct('d')
"""The beginning of a put's value: the time of its start, on the machine's monotonic clock."""
P99_S_MAX = 0.1
PROBES = 5
"""Steps of the search for the sustained rate. Each takes a quarter of `--seconds`."""
SAMPLES = 8
"""About how many deliveries of each put a watching process times."""
DRAIN_S = 60.0
SETTLE_S = 0.3
"""Time for a store to flush the puts of the closed loop, which are more in a faster store."""


class Place(NamedTuple):
    """The store member, processes and key with which a case is measured."""

    server: tuple[str, int]
    """The member that serves the watches."""
    pids: list[int]
    """The pids of the members, the serving one first. Those of a store that the user runs are unknown."""
    key: bytes = KEY
    lease: int = 0


class Tally:
    """The deliveries to the watchers of one process."""

    def __init__(self, watchers: int, value_of: Callable[[Any], bytes], delivered: Any) -> None:
        """delivered: a shared counter, from which the writer learns how far the watchers lag."""
        self._counts = [0] * watchers
        self._value_of = value_of
        self._delivered = delivered
        self._stride = watchers // SAMPLES + 1
        while math.gcd(self._stride, watchers) > 1:  # so that every watcher has its turn
            self._stride += 1
        self._skip = 0
        self._samples: list[float] = []

    def count(self, watcher: int, events: Sequence[Any]) -> None:
        self._counts[watcher] += len(events)
        self._skip -= len(events)
        while self._skip < 0:
            self._samples.append(now() - STAMP.unpack_from(self._value_of(events[self._skip]))[0])
            self._skip += self._stride
            self._delivered.value += self._stride

    async def drain(self, puts: int) -> list[float]:
        """Wait until every watcher has exactly `puts` events. Returns the latencies sampled since the last call."""
        deadline = now() + DRAIN_S
        while min(self._counts) < puts and now() < deadline:
            await asyncio.sleep(0.002)
        if set(self._counts) != {puts}:
            raise CannotRun(f'watchers got {min(self._counts)} to {max(self._counts)} events of {puts} puts')
        samples = self._samples
        self._samples = []
        self._delivered.value = 0
        return samples


async def watch(target: Target, options: dict[str, Any], pipe: Any) -> None:
    """Hold watches, and report to the writer whenever it sends its number of puts."""
    drivers = await replace(target, endpoints=[options['place'].server]).drivers(options['connections'])
    tally = Tally(options['watchers'], drivers[0].value_of, options['delivered'])
    numbers = range(options['watchers'])
    await asyncio.gather(
        *(drivers[i % len(drivers)].watch(options['place'].key, partial(tally.count, i)) for i in numbers)
    )
    gc.freeze()  # or collections over a thousand connections would show as latency
    await go(pipe)
    while (puts := await receive(options['writer'])) is not None:
        options['writer'].send((await tally.drain(puts), time.process_time()))
    for driver in drivers:
        await driver.close()


async def receive(pipe: Any) -> Any:
    return await asyncio.to_thread(pipe.recv)


@dataclass
class Writer:
    """Writes the watched key in rounds. A round ends when all its events are delivered."""

    driver: Driver
    case: Case
    place: Place
    watchers: list[tuple[Any, Any]]
    """Pipe and counter of each watching process."""
    puts: int = 0

    async def closed_loop(self, seconds: float) -> None:
        """Put as fast as possible.

        It stops early if the watchers lag, so that their backlog too ends after about `seconds`.
        """
        began = now()
        before = self.puts

        async def one() -> None:
            await self._put(now())  # on a busy machine, a short round may be over before its first put
            while (spent := now() - began) < seconds / 5 or spent < seconds * self._share_delivered(before):
                await self._put(now())

        await asyncio.gather(*(one() for _ in range(self.case.writers)))

    async def open_loop(self, seconds: float, puts_per_s: float) -> None:
        rng = random.Random(1)
        moments = sorted(rng.uniform(0, seconds) for _ in range(math.ceil(seconds * puts_per_s)))
        began = now()
        async with asyncio.TaskGroup() as group:
            for moment in moments:
                due = began + moment
                while due > now():
                    await asyncio.sleep(max(0.001, due - now()))
                group.create_task(self._put(due))

    async def measure(self, writing: Awaitable[None]) -> dict[str, float]:
        _, cpu_before = await self._drain()
        began = now()
        before = self.puts
        await writing
        samples, cpu_after = await self._drain()
        seconds = now() - began
        puts = self.puts - before
        events = puts * self.case.watchers
        generator, *members = ((b - a) / events * 1e6 for a, b in zip(cpu_before, cpu_after, strict=True))
        found = {
            'events_per_s': events / seconds,
            'p50_ms': percentile(samples, 0.5) * 1000,
            'p99_ms': percentile(samples, 0.99) * 1000,
            'puts_per_s': puts / seconds,
        }
        if not members:
            return found | {'generator_us': generator}
        return found | {
            'server_us': members[0],
            'cluster_us': sum(members),
            'generator_us': generator,
            'generator_percent': 100 * generator / (generator + sum(members)),
        }

    async def sustained(self, seconds: float, puts_per_s: float) -> float:
        """Raise or lower the rate until the limit is bracketed, then bisect. 0 if no rate passed."""
        passed = failed = best = 0.0
        for _ in range(PROBES):
            found = await self.measure(self.open_loop(seconds, puts_per_s))
            if found['p99_ms'] < P99_S_MAX * 1000:
                passed = puts_per_s
                best = max(best, min(found['puts_per_s'], puts_per_s) * self.case.watchers)
            else:
                failed = puts_per_s
            puts_per_s = math.sqrt(passed * failed) or 2 * passed or failed / 3
        return best

    async def _put(self, began: float) -> None:
        value = STAMP.pack(began).ljust(self.case.value_bytes, b'\0')
        await self.driver.put(self.place.key, value, lease=self.place.lease)
        self.puts += 1

    def _share_delivered(self, before: int) -> float:
        delivered: int = sum(counter.value for _, counter in self.watchers)
        return min(1.0, delivered / max(1, (self.puts - before) * self.case.watchers))

    async def _drain(self) -> tuple[list[float], list[float]]:
        """Sorted latencies; CPU seconds so far of the generators together, then of each member."""
        for pipe, _ in self.watchers:
            pipe.send(self.puts)
        reports = [await receive(pipe) for pipe, _ in self.watchers]
        generators = time.process_time() + sum(cpu for _, cpu in reports)
        return sorted(t for samples, _ in reports for t in samples), [generators, *map(cpu_s, self.place.pids)]


async def write(target: Target, options: dict[str, Any], pipe: Any) -> dict[str, float]:
    case = options['case']
    seconds = options['seconds']
    writer = Writer(await target.open(), case, options['place'], options['watchers'])
    await go(pipe)
    try:
        found = await writer.measure(writer.closed_loop(seconds / 2))
        await asyncio.sleep(SETTLE_S)
        paced = await writer.measure(writer.open_loop(seconds, case.offered))
        found |= {'p50_ms': paced['p50_ms'], 'p99_ms': paced['p99_ms'], 'offered_puts_per_s': case.offered}
        if case.search:
            found['sustained_per_s'] = await writer.sustained(seconds / 4, 0.7 * found['puts_per_s'])
        return found
    finally:
        for watcher, _ in writer.watchers:
            watcher.send(None)
        await writer.driver.close()


async def role(target: Target, options: dict[str, Any], pipe: Any) -> Any:
    return await options['role'](target, options, pipe)


async def leader_of(target: Target) -> tuple[str, int]:
    driver = await target.open()
    await driver.close()
    return driver.endpoint


def measure(case: Case, seconds: float, target: Target) -> Figures:
    leader = asyncio.run(leader_of(target))
    if not target.pids:
        with running.leased(target, _duration_s(case, seconds)) as lease:
            return _measure(case, seconds, target, Place(leader, [], PREFIX + KEY, lease))
    server = (target.endpoints.index(leader) + case.on_follower) % len(target.pids)
    pids = target.pids[server:] + target.pids[:server]
    return _measure(case, seconds, target, Place(target.endpoints[server], pids))


def _duration_s(case: Case, seconds: float) -> float:
    """About how long one measurement takes."""
    return 1.5 * seconds + case.search * PROBES * seconds / 4 + 1


def _measure(case: Case, seconds: float, target: Target, place: Place) -> Figures:
    shares: list[dict[str, Any]] = []
    links = []
    for watchers, connections in zip(split(case.watchers, PROCESSES), split(case.connections, PROCESSES), strict=True):
        ours, theirs = multiprocessing.Pipe()
        delivered = multiprocessing.RawValue('q')
        links.append((ours, delivered))
        shares.append(
            {
                'role': watch,
                'place': place,
                'watchers': watchers,
                'connections': connections,
                'writer': theirs,
                'delivered': delivered,
            }
        )
    shares.append({'role': write, 'case': case, 'seconds': seconds, 'place': place, 'watchers': links})
    figures = Figures()
    figures.add(**load(role, target, shares)[-1])
    return figures


@reusing
def run(settings: Settings) -> None:
    for case in settings.watches or (SMOKE if settings.smoke else CASES):
        measured = partial(measure, case, settings.seconds)
        compare(settings, 'watch', case.name, measured, 'events_per_s', each_s=_duration_s(case, settings.seconds))
