"""The writes that may take long: transactions with ranges, and the ends of leases.

Such a write runs in steps on a draft of the store, and its last step commits the draft. Until then reads, flushes and
snapshots see the state before it. No other command is applied meanwhile, so the pauses cannot change its result.
"""

from collections.abc import Callable

import structlog

from kcore.steps import PAUSE, Steps
from kstore.engine.draft import Draft
from kstore.engine.layers import Engine
from kstore.mvcc.changes import Changes, PackedChanges
from kstore.mvcc.runs import Runs
from kstore.mvcc.store import Store

log = structlog.get_logger('kstore.state')

LARGE_WRITE_KEYS = 1_000
"""A write that changes more keys is logged, and its events are encoded in steps."""


class LongWrites:
    """Runs long writes one at a time, and collects the changes of all writes for the watches."""

    def __init__(self, engine: Engine, store: Store) -> None:
        self._engine = engine
        self._store = store
        self.changes: Changes = []
        """The changes that are applied and not published yet."""
        self.large_keys = LARGE_WRITE_KEYS
        self.prepare: Callable[[Store, Runs], Steps[None]] | None = None
        """Gets the draft and the changes of a large write before its commit: see `WatchHub.prepare_large_write`."""

    def run[T](self, write: Callable[[Store, Changes], Steps[T]]) -> Steps[T]:
        """Run a write atomically. It gets the store to change, and a list for its changes."""
        tables = Draft(self._engine)
        draft = self._store.over(tables)
        changes = PackedChanges(plain=self.large_keys)
        result = yield from write(draft, changes)
        if len(changes) > self.large_keys:
            log.info('one write changed many keys, and later requests waited', keys=len(changes))
            yield PAUSE  # earlier changes are published now, so that these are published alone
            if self.prepare is not None:
                yield from self.prepare(draft, changes.runs)
        tables.commit()
        self._store.revision = draft.revision
        if len(changes) > self.large_keys and not self.changes:
            self.changes = changes  # a copy would take too long
        else:
            self.changes.extend(changes)
        return result
