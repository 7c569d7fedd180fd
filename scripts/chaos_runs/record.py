"""The writers and the watcher of `scripts/chaos`, what they were told, and whether the members agree with it."""

import asyncio
import itertools
import random
import sys
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field

from kcore import tasks
from kstore.client import StoreClient
from kstore.errors import StoreError
from kstore.model import prefix_end
from kubeling.chaos.timeline import Timeline, Write

PREFIX = b'/chaos/'
COUNTER = b'/chaos-counter'
WRITE_PAUSE_S = 0.004
"""The pause between two writes of one writer: short enough that one is in flight whenever a member dies."""
READ_KEYS = 5_000
"""Keys read at once: one long list would keep a busy member from its heartbeats."""

State = dict[bytes, tuple[bytes, int, int]]
"""Key → value, revision, version."""


@dataclass
class Record:
    """The responses that clients received, and the events that the watcher saw."""

    acknowledged: dict[bytes, tuple[bytes, int]] = field(default_factory=dict)
    """Key → value and revision."""
    uncertain: set[bytes] = field(default_factory=set)
    increments: int = 0
    increments_uncertain: int = 0
    started: float = 0.0
    acks: int = 0
    last_ack: float = 0.0
    longest_gap_s: float = 0.0
    longest_gap_began: float = 0.0
    seen: list[tuple[int, bytes]] = field(default_factory=list)
    out_of_order: int = 0
    wrong: int = 0
    """Keys that a damaged member served with another value, left out or invented."""
    timeline: Timeline = field(default_factory=Timeline)

    def note(self, write: Write) -> None:
        self.timeline.writes.append(write)
        if write.is_acknowledged:
            if write.ended - self.last_ack > self.longest_gap_s:
                self.longest_gap_s = write.ended - self.last_ack
                self.longest_gap_began = self.last_ack
            self.last_ack = write.ended
            self.acks += 1

    def longest_pause(self) -> str:
        """The longest time without an acknowledged write, with the faults in that time, or else the last before it."""
        figure = f'{self.longest_gap_s:.2f} s'
        begun = [s for s in self.timeline.strikes if s.began < self.longest_gap_began + self.longest_gap_s]
        during = ' and '.join(f'"{strike.case}"' for strike in begun if strike.ended > self.longest_gap_began)
        if during:
            return f'{figure}, during {during}'
        if begun:
            return f'{figure}, after "{max(begun, key=lambda strike: strike.ended).case}"'
        return f'{figure}, before any fault'

    def say(self, text: str) -> None:
        passed = asyncio.get_running_loop().time() - self.started
        print(f'{passed:7.1f}s  {self.acks:7d} acknowledged  {text}', file=sys.stderr, flush=True)

    def some_bytes(self, rng: random.Random) -> bytes:
        """An acknowledged key or value."""
        key, (value, _) = rng.choice(list(self.acknowledged.items()) or [(b'', (b'', 0))])
        return rng.choice([key, value])

    async def pages(self, client: StoreClient) -> AsyncIterator[State]:
        cuts = [PREFIX, *sorted({*self.acknowledged, *self.uncertain})[READ_KEYS::READ_KEYS], prefix_end(PREFIX)]
        for start, end in itertools.pairwise(cuts):
            yield {kv.key: (kv.value, kv.mod_revision, kv.version) for kv in (await client.range(start, end)).kvs}

    async def compare(self, client: StoreClient) -> None:
        """Read everything while the writers go on, and count what is wrong. Raises StoreError."""
        due = dict(self.acknowledged)
        async for page in self.pages(client):
            for key, (value, revision, _) in page.items():
                self.wrong += (value, revision) != due.pop(key, (_value_of(key), revision))
        self.wrong += len(due)


def _value_of(key: bytes) -> bytes:
    return b'value of ' + key.removeprefix(PREFIX).replace(b'/', b':')


async def write(client: StoreClient, name: str, record: Record, until: asyncio.Event, patience_s: float | None) -> None:
    """Put keys that no other client writes, until stopped. After `patience_s`, the next put no longer waits."""
    async with asyncio.TaskGroup() as group:
        for n in itertools.count(1):
            put = tasks.start(group, 'put', _put(client, PREFIX + f'{name}/{n:08d}'.encode(), record))
            await asyncio.wait([put], timeout=patience_s)
            if until.is_set():
                break
            await asyncio.sleep(WRITE_PAUSE_S)


async def _put(client: StoreClient, key: bytes, record: Record) -> None:
    loop = asyncio.get_running_loop()
    began = loop.time()
    value = _value_of(key)
    try:
        reply = await client.put(key, value)
    except StoreError:
        record.uncertain.add(key)
    else:
        record.acknowledged[key] = (value, reply.revision)
    record.note(Write(began, loop.time(), key in record.acknowledged))


async def count(client: StoreClient, record: Record, until: asyncio.Event) -> None:
    """Increment one key by compare-and-swap: a retry applied twice would show as a wrong sum."""
    while not until.is_set():
        try:
            current = (await client.get(COUNTER)).kv
            value = int(current.value) + 1 if current else 1
            reply = await client.cas(COUNTER, current.mod_revision if current else 0, str(value).encode())
            record.increments += reply.succeeded
        except StoreError:
            record.increments_uncertain += 1
        await asyncio.sleep(WRITE_PAUSE_S)


async def follow(client: StoreClient, record: Record) -> None:
    """Watch everything from the first revision on."""
    async with client.watch(PREFIX, prefix_end(PREFIX), revision=2, prev_kv=False) as stream:
        async for batch in stream:
            for event in batch.events:
                revision = event.kv.mod_revision
                if record.seen and revision < record.seen[-1][0]:
                    record.out_of_order += 1
                record.seen.append((revision, event.kv.key))


def judge(record: Record, states: Sequence[State]) -> dict[str, int]:
    """Count the acknowledged writes, and what is lost or wrong. Every figure but the first must be 0."""
    there = states[0]
    lost = sum(
        1
        for state in states
        for key, (value, revision) in record.acknowledged.items()
        if state.get(key, (b'', 0, 0))[:2] != (value, revision)
    )
    written = {(revision, key) for key, (_, revision, _) in there.items() if key != COUNTER}
    seen = set(record.seen)
    counter = int(there[COUNTER][0])
    low = record.increments
    high = record.increments + record.increments_uncertain
    return {
        'acknowledged': len(record.acknowledged) + record.increments,
        'lost': lost + max(0, low - counter),
        'served wrong': record.wrong,
        'applied twice': sum(v > 1 for k, (_, _, v) in there.items() if k != COUNTER) + max(0, counter - high),
        'members disagree': sum(state != there for state in states),
        'watch duplicated': len(record.seen) - len(seen),
        'watch missed': len(written - seen),
        'watch invented': len(seen - written),
        'watch out of order': record.out_of_order,
    }
