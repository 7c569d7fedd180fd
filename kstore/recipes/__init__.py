"""Session, lock, election and barrier over the store's own verbs: leases, compare-and-swap, watches.

The invariant: of the contenders for one prefix, at most one is at work, whether they are processes or tasks. Work is
the block of a `Lock`, or a coroutine under `Session.until_lost`. It is cancelled before the store can end its lease.

A process that is frozen cannot stop its work in time. So a lock gives out a *fencing token*, a number that only grows
from holder to holder. Hand it to whatever the lock guards, which refuses smaller ones. For keys of this store, `guard`
does it: a write in the same transaction as a check that the lock is still held.

Source: etcd client/v3/concurrency; Kleppmann, "How to do distributed locking" (2016).
"""

from kstore.recipes.barrier import Barrier
from kstore.recipes.election import Election
from kstore.recipes.lease import LockLost
from kstore.recipes.lock import Lock
from kstore.recipes.session import Session

__all__ = ['Barrier', 'Election', 'Lock', 'LockLost', 'Session']
