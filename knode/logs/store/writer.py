"""Copies logs into the store, and keeps the store within its size, its age and the free space of the disk.

Irreversible: lines are dropped only by those measurements. A damaged store is renamed.
"""

import contextlib
import shutil
import sqlite3
from collections import deque
from collections.abc import Iterable, Iterator
from pathlib import Path

from kcore import presence, sqlfile
from kcore.ages import RunningTime
from kcore.env import Env
from knode.logs.store.settings import DATABASE, LOSSES, Metrics, Retention
from knode.logs.store.source import READ_BYTES, Chunk, Source
from knode.logs.store.store import Store

STREAMS_MAX = 50_000
"""The most sets of labels. Beyond it the oldest lines are dropped."""
FREE_BYTES_MIN = 256 << 20
"""The disk space that the store leaves free by shrinking: twice the default threshold for evicting pods."""
SIZE_MIN = 1 << 20
"""The size that the store keeps even on a full disk, so that recent lines can be searched and followed."""
RESERVE_BYTES = 4 << 20
"""The size of a reserve file that is deleted when the disk is full, because SQLite needs space to delete."""


class Writer:
    """Writes to the log store. Its methods block and raise OSError, and only one thread at a time may call them."""

    def __init__(self, env: Env, directory: Path, retention: Retention, metrics: Metrics) -> None:
        self._env = env
        self._directory = directory
        self._retention = retention
        self._metrics = metrics
        self._reserve = directory / 'reserve'
        self.store: Store | None = None
        self.warnings: deque[tuple[str, str]] = deque()
        """Reason and text of events for the caller to emit."""

    def copy(self, sources: Iterable[Source]) -> None:
        """Copy one chunk of each source into the store. Small chunks share a transaction."""
        with self._opened() as store:
            batch: list[Chunk] = []
            size = 0
            for source in sources:
                chunk = self._read(store, source)
                if chunk:
                    batch.append(chunk)
                    size += chunk.size
                if size >= READ_BYTES // 2:
                    self._commit(store, batch)
                    batch = []
                    size = 0
            if batch:
                self._commit(store, batch)

    def maintain(self, pods: Path) -> None:
        with self._opened() as store:
            self._fit(store)
            while self._drop(store, 'age', age=self._retention.age):
                pass
            while store.stream_count() > STREAMS_MAX and self._drop(store, 'streams'):
                pass
            store.drop_cursors(pods)
            store.save_running_time()
            store.shrink()
            self._metrics.size.set(store.size())

    def close(self) -> None:
        if self.store is not None:
            self.store.close()
            self.store = None

    def _read(self, store: Store, source: Source) -> Chunk | None:
        try:
            return source.read(store.cursor(source.path))
        except OSError as e:  # its next change retries
            source.behind = False
            self.warnings.append(('LogStoreFailed', f'{source.path} cannot be read: {e}'))
            return None

    def _commit(self, store: Store, batch: list[Chunk]) -> None:
        if self._free() < RESERVE_BYTES:
            self._fit(store)
        store.append(batch)
        self._metrics.lines.inc(sum(len(lines.texts) for chunk in batch for _, lines in chunk.streams))
        self._fit(store)

    def _fit(self, store: Store) -> None:
        while (excess := store.size() - self._retention.size) > 0 and self._drop(store, 'size', size=excess):
            pass
        if self._free() < FREE_BYTES_MIN:
            self._env.disk.remove(self._reserve)
        elif (
            store.size() > SIZE_MIN
            and self._free() > FREE_BYTES_MIN + RESERVE_BYTES
            and not presence.exists(self._reserve)
        ):
            self._env.disk.replace(self._reserve, bytes(RESERVE_BYTES), sync=False)
        while (excess := min(FREE_BYTES_MIN - self._free(), store.size() - SIZE_MIN)) > 0:
            if not self._drop(store, 'disk', size=excess):
                break
            with contextlib.suppress(sqlite3.OperationalError):  # no room for the newest blocks yet: drop more
                store.shrink()
            self.warnings.append(('LogsDropped', f'The log store drops its oldest lines: {LOSSES["disk"]}'))
        self._metrics.size.set(store.size())

    def _drop(self, store: Store, reason: str, **bounds: int) -> bool:
        lines = store.drop_oldest(reason, **bounds)
        self._metrics.dropped.labels(reason).inc(lines)
        return bool(lines)

    def _free(self) -> int:
        return shutil.disk_usage(self._directory).free

    @contextlib.contextmanager
    def _opened(self) -> Iterator[Store]:
        """Yield the open store.

        A damaged one is set aside, and the next call starts anew from the remaining log files.
        """
        path = self._directory / DATABASE
        try:
            if self.store is None:
                self._directory.mkdir(0o700, exist_ok=True)
                if self._free() < RESERVE_BYTES:
                    self._env.disk.remove(self._reserve)
                self.store = Store(path, self._retention.age // 8, RunningTime(self._env.clock))
            yield self.store
        except sqlfile.FAILURES as e:
            if sqlfile.is_damage(e, path):
                self.close()
                self._env.disk.remove(Path(f'{path}-wal'))
                self._env.disk.rename(path, Path(f'{path}.damaged'))
                self.warnings.append(('LogStoreDamaged', f'The log store starts anew. The old one is {path}.damaged'))
            raise OSError(f'{path}: {e}') from e
