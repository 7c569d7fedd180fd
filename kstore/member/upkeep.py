"""Background work on the state: flush it to the tables, defragment them, and compact old revisions.

Irreversible: old revisions are compacted by a committed entry with an explicit revision: for their age or count, for
the quota, or at a client's request.
"""

import asyncio
from collections import deque
from typing import NoReturn

import structlog

from kcore.buckets import Buckets
from kcore.env import Clock, is_full
from kcore.tasks import set_within
from kstore.command import Action, Command
from kstore.config import StoreConfig
from kstore.errors import Refused
from kstore.member.space import RETRY_S, Space
from kstore.member.tickets import Respond
from kstore.mvcc.store import Store
from kstore.replication.logwriter import DISK_BUCKETS_S
from kstore.replication.node import Node
from kstore.state.fsm import StoreFsm
from kstore.wire import failure, pack, success

log = structlog.get_logger('kstore.member')

COMPACT_CHECK_S = 10.0
BRIEF_HISTORY_S = 300
"""A history that is kept no longer than this is compacted at the quota. A longer one is its owner's to give up."""
COMPACT_SAMPLES = 64
"""Points of (time, revision) remembered for compaction by age: revisions are kept up to 1/64 longer than asked."""
FEW_ENTRIES = 128
"""The number of log entries that are not worth a flush of their own, such as the leases of an idle cluster."""
FEW_BYTES = 256 * 1024
"""The size of changes that are not worth a flush of their own."""
CALM_INTERVALS = 20
"""The number of flush intervals without a large flush after which a member counts as calm."""
LINGER_INTERVALS = 80
"""The number of flush intervals for which a calm member lets a few changes wait."""


class Flusher:
    """Writes applied changes to the tables after `interval_s`. Until then the log keeps them durable."""

    def __init__(self, fsm: StoreFsm, space: Space, clock: Clock, interval_s: float) -> None:
        self._fsm = fsm
        self._space = space
        self._clock = clock
        self._interval_s = interval_s
        self.linger_s = LINGER_INTERVALS * interval_s
        self._busy_at = clock.monotonic()
        self._unflushed = asyncio.Event()
        self._flush_now = asyncio.Event()
        self._worthwhile = asyncio.Event()
        """Signals that a flush is worth its cost. It is clear only while a few changes wait for more."""
        self._worthwhile.set()
        self._defrags: list[Respond] = []
        self.commits = Buckets(DISK_BUCKETS_S)
        """A histogram of the time that a flush takes."""
        fsm.on_applied = self._applied
        fsm.on_flush_needed = self._flush_now.set

    def defragment(self, respond: Respond) -> None:
        """Shrink the file after the next flush, and answer with its size before and after."""
        self._defrags.append(respond)
        self._hurry()

    def _hurry(self) -> None:
        self._unflushed.set()
        self._worthwhile.set()
        self._flush_now.set()

    def _applied(self) -> None:
        self._unflushed.set()
        if not self._worthwhile.is_set() and not self._few(FEW_ENTRIES):
            self._worthwhile.set()

    def _few(self, entries: int) -> bool:
        fsm = self._fsm
        urgent = self._flush_now.is_set() or fsm.store.sweeping or self._space.alarms
        return not urgent and fsm.applied_index - fsm.durable_index < entries and fsm.engine.pending_bytes < FEW_BYTES

    async def _gather(self) -> None:
        """Wait for more changes. A flush of one change costs a member as much as the rest of its write."""
        calm = self._clock.monotonic() - self._busy_at > CALM_INTERVALS * self._interval_s
        if calm and self.linger_s and self._few(FEW_ENTRIES):
            self._worthwhile.clear()
            await set_within(self._worthwhile, self.linger_s)
            self._worthwhile.set()
        await set_within(self._flush_now, self._interval_s)
        if not self._few(2 * FEW_ENTRIES):
            self._busy_at = self._clock.monotonic()

    async def run(self) -> NoReturn:
        self._unflushed.set()  # the last run may have left something to sweep
        while True:
            await self._unflushed.wait()
            await self._gather()
            self._unflushed.clear()
            self._flush_now.clear()
            if self._fsm.store.sweeping:
                if self._fsm.store.sweep():
                    self._hurry()
                    await asyncio.sleep(0)  # a slice that deletes nothing causes no flush to wait for
                else:
                    self._unflushed.set()  # a read may be holding it back
            await self._flush_once()
            if self._defrags:
                await self._defrag_now()

    async def _flush_once(self) -> None:
        if self._fsm.applied_index > self._fsm.durable_index or self._fsm.engine.dirty or self._space.disk_full:
            began = self._clock.monotonic()
            try:
                await self._fsm.flush()
            except OSError as e:
                if not is_full(e):
                    raise
                self._space.refused(e)
                self._unflushed.set()
                await asyncio.sleep(RETRY_S)
            else:
                self.commits.add(self._clock.monotonic() - began)
                self._space.flushed(self._fsm.engine.backend.used_bytes)

    async def _defrag_now(self) -> None:
        waiting = self._defrags
        self._defrags = []
        backend = self._fsm.engine.backend
        before = backend.size_bytes
        try:
            await self._fsm.engine.compact()
            result = success(pack([before, backend.size_bytes]))
            log.info('state was defragmented', before=before, after=backend.size_bytes)
        except OSError as e:
            result = failure(Refused(f'not defragmented: {e}'))
        for respond in waiting:
            respond(result)


async def compact_history(config: StoreConfig, store: Store, node: Node, space: Space, clock: Clock) -> NoReturn:
    """Propose compactions by age and by count, while this member leads."""
    age = config.compact_age_s
    count = config.compact_count
    samples: deque[tuple[float, int]] = deque()
    previous = 0
    while True:
        await asyncio.sleep(min(COMPACT_CHECK_S, age / COMPACT_SAMPLES or COMPACT_CHECK_S))
        now = clock.monotonic()
        revision = store.revision
        target = 0
        if age:
            samples.append((now, revision))
            while samples[0][0] <= now - age:
                target = samples.popleft()[1]
        if count:
            target = max(target, revision - count)
        if space.over_quota and 0 < age <= BRIEF_HISTORY_S:  # deletes free space only once their past is compacted
            target = max(target, previous)
        previous = revision
        least = 1 if space.over_quota else min(config.compact_step, count or config.compact_step)
        if node.is_leader and target - store.compacted >= least:
            node.propose(Command(Action.COMPACT, [target]).encode(), lambda _: None)  # the next check repeats a failure
