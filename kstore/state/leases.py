"""The commands of the state machine that grant, end and checkpoint leases."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from kcore.steps import Steps
from kstore.errors import BadRequest, LeaseExists, LeaseNotFound, TooLarge
from kstore.mvcc import operations, txn
from kstore.mvcc.changes import Changes
from kstore.mvcc.lease import LEASES_MAX, TTL_S_MAX, TTL_S_MIN
from kstore.mvcc.store import Store
from kstore.state.writes import LongWrites
from kstore.wire import pack


class LeaseCommands:
    """The handlers of lease commands. Each checks its arguments, and returns a packed result or raises StoreError."""

    def __init__(self, store: Store, writes: LongWrites, *, level: Callable[[], int]) -> None:
        self._store = store
        self._writes = writes
        self._level = level
        self.on_granted: Callable[[int], None] = lambda lease_id: None
        self.on_revoked: Callable[[int, int], None] = lambda lease_id, revision: None
        """Called with a lease that has ended, and the revision from which its keys are gone."""

    def grant(self, lease_id: Any, ttl_s: Any) -> bytes:
        operations.check_lease(lease_id, level=self._level())
        if operations.check_int(ttl_s, 'ttl') > TTL_S_MAX:
            raise TooLarge('too large lease TTL')
        if not lease_id:
            raise BadRequest('lease is not provided')
        if lease_id in self._store.leases:
            raise LeaseExists('lease already exists')
        if len(self._store.leases) >= LEASES_MAX:
            raise TooLarge(f'more than {LEASES_MAX} leases')
        ttl_s = max(ttl_s, TTL_S_MIN)
        self._store.save_lease(self._store.leases.grant(lease_id, ttl_s))
        self.on_granted(lease_id)
        return pack([lease_id, ttl_s])

    def revoke(self, lease_id: Any) -> Steps[bytes]:
        if operations.check_lease(lease_id) not in self._store.leases:
            raise LeaseNotFound('requested lease not found')
        return self._end_leases([lease_id])

    def expire(self, lease_ids: Any) -> Steps[bytes]:
        if not isinstance(lease_ids, list):
            raise BadRequest('leases must be a list')
        return self._end_leases([lease for lease in lease_ids if type(lease) is int and lease in self._store.leases])

    def _end_leases(self, lease_ids: Sequence[int]) -> Steps[bytes]:
        revisions = yield from self._writes.run(partial(_empty_leases, lease_ids))
        for lease_id, revision in revisions.items():
            self._store.drop_lease(lease_id)
            self.on_revoked(lease_id, revision)
        return pack([self._store.revision])

    def checkpoint(self, pairs: Any) -> bytes:
        if not isinstance(pairs, list) or not all(isinstance(p, list) and len(p) == 2 for p in pairs):
            raise BadRequest('checkpoints must be pairs')
        for lease_id, remaining_s in pairs:
            operations.check_lease(lease_id, level=self._level())
            operations.check_int(remaining_s, 'remaining')
            lease = self._store.leases.get(lease_id)
            if lease is not None:
                lease.remaining_s = min(max(remaining_s, 1), lease.ttl_s)
                self._store.save_lease(lease)
        return pack([self._store.revision])


def _empty_leases(lease_ids: Sequence[int], store: Store, changes: Changes) -> Steps[dict[int, int]]:
    """Delete the keys of each lease in a revision of its own. Returns the store's revision after each lease."""
    revisions = {}
    for lease_id in lease_ids:
        yield from txn.delete_leased(store, lease_id, changes)
        revisions[lease_id] = store.revision
    return revisions
