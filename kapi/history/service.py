"""Assembles the parts of one API server's history of objects."""

import asyncio
from collections import Counter
from collections.abc import Callable
from functools import partial

from kapi.config import ApiConfig
from kapi.errors import Unavailable
from kapi.history.archive import FAILURES, Archive
from kapi.history.notes import CURRENT_REQUEST_NOTE, Notes
from kapi.history.recorder import Recorder
from kapi.history.records import REMARK, SECOND, Gap, Record, RecordType
from kapi.storage.base import Storage
from kapi.storage.cache import Cache
from kapi.storage.encryption import ENCRYPTED_PREFIXES, EncryptedStorage, UndecryptableValue, temporary_sealer
from kcore import tasks
from kcore.env import Env

MEMORY_MIB_MAX = 32
"""The size limit of a history that has no directory and lives in memory."""
QUERIES_MAX = 2
"""How many queries may read at once. Others wait."""
REMARKS_MAX: dict[RecordType, int] = {'refused': 120, 'verdicts': 10_000}
"""How many remarks of each type are kept per user and minute."""
FLUSH_WAIT_S = 10.0


class History:
    def __init__(self, config: ApiConfig, env: Env, cache: Cache, storage: Storage) -> None:
        self._cache = cache
        self.enabled = config.history_retention_s > 0
        mib = config.history_max_mib if config.history_dir else min(config.history_max_mib, MEMORY_MIB_MAX)
        retention = config.history_retention_s * SECOND
        self.archive = Archive(env, config.history_dir, bytes_max=mib * 2**20, retention=retention)
        self._sealer = storage if isinstance(storage, EncryptedStorage) else temporary_sealer()
        notes = Notes(storage, '' if config.storage.startswith('memory:') else env.new_uid())
        self.recorder = Recorder(cache, env.clock, self.archive, notes, self._sealer.seal)
        self._queries = asyncio.Semaphore(QUERIES_MAX)
        self._minute = 0
        self._remarks: Counter[tuple[str, RecordType]] = Counter()

    @property
    def is_running(self) -> bool:
        return self.recorder in self._cache.observers

    def remark(self, key: str, kind: RecordType, value: bytes) -> None:
        """Record a remark about an unchanged object, such as a refused write or the scheduler's verdicts."""
        now = self.recorder.now()
        note = CURRENT_REQUEST_NOTE.get()
        minute = now // (60 * SECOND)
        if minute != self._minute:
            self._minute = minute
            self._remarks = Counter()
        self._remarks[note.user, kind] += 1
        if self.is_running and self._remarks[note.user, kind] <= REMARKS_MAX[kind]:
            self.recorder.remark(Record(REMARK + key, now, kind, self._cache.revision, value, note))

    async def settle(self) -> None:
        """Make the history as new as the store. Raises Unavailable, StorageUnavailable."""
        await self._cache.fresh()
        if not self.is_running:
            raise Unavailable('this API server records no history (see its flag --history-retention-s)')
        try:
            async with asyncio.timeout(FLUSH_WAIT_S):
                await self.recorder.flushed()
        except TimeoutError:
            raise Unavailable('the history lags behind the store; try again') from None
        if not self.archive.segments:
            raise Unavailable(f'the history is empty: {self.recorder.failure or "its files are damaged"}')

    async def read[T](self, query: Callable[[], T]) -> T:
        """Run a blocking query of the archive. Raises Unavailable."""
        await self._queries.acquire()
        # A thread outlives a cancelled request. It keeps its slot, so that the writer always finds a free thread.
        reading = tasks.start_detached('history query', self.archive.run(partial(self.archive.read, query)))
        reading.add_done_callback(lambda _: self._queries.release())
        try:
            return await tasks.shielded(reading)
        except FAILURES as e:
            raise Unavailable(f'the history cannot be read: {e}') from e

    def opened(self, record: Record) -> bytes | None:
        """The record's value in clear text; None if its encryption key is gone."""
        try:
            return (
                self._sealer.open(record.key, record.value)
                if record.key.startswith(ENCRYPTED_PREFIXES)
                else record.value
            )
        except UndecryptableValue:
            return None

    @property
    def since(self) -> int:
        """The earliest time that the history covers."""
        segments = self.archive.segments
        return min((segment.span.start for segment in segments), default=self.recorder.now())

    def gaps(self, since: int, until: int) -> list[Gap]:
        found = self.archive.gaps()
        segments = self.archive.segments
        if segments:
            reason = self.recorder.failure or self.archive.failure
            if reason:
                found.append(Gap(segments[-1].span.end, self.recorder.now() + 1, reason))
        return [gap for gap in found if gap.start < until and since < gap.end]
