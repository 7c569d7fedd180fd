"""A store's contents apart from its tables: for moving them from another store into ours, and back."""

import contextlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from msgpack import unpackb

from kstore.engine.layers import Engine, EngineView, Table
from kstore.errors import Corrupt
from kstore.mvcc.lease import LEASES_MAX, TTL_S_MAX, TTL_S_MIN
from kstore.mvcc.records import HEAD, LOG_KEY, Fields
from kstore.mvcc.store import leases_in
from kstore.state import auth
from kstore.state.auth import Accounts
from kstore.state.fsm import StoreFsm

type Version = tuple[int, Fields]
"""A write after its position among those of its revision. A deletion has only the key and the revision."""


@dataclass(frozen=True, slots=True)
class StoreContents:
    revision: int
    compacted: int
    versions: Iterable[Version]
    """All versions of all keys, by ascending revision and `sub`. Some that are compacted may still be among them."""
    leases: Iterable[tuple[int, int, int]] = ()
    """Each lease's id, TTL and remaining seconds, by ascending unsigned id. 0 remaining seconds mean the whole TTL."""
    auth: Accounts = field(default_factory=Accounts)


async def fill_engine(engine: Engine, contents: StoreContents, index: int) -> int:
    """Fill an empty engine, durably, as the state after log entry `index`. Returns the number of versions.

    Raises Corrupt for contents that no store can have; OSError.
    """
    fsm = StoreFsm(engine)
    store = fsm.store
    fsm.raise_level()
    leases = list(contents.leases)
    if len(leases) > LEASES_MAX:
        raise Corrupt(f'there are {len(leases)} leases, and the limit is {LEASES_MAX}')
    for lease_id, ttl_s, remaining_s in leases:
        if not lease_id or ttl_s > TTL_S_MAX:
            raise Corrupt(f'lease {lease_id} is malformed')
        store.save_lease(store.leases.grant(lease_id, max(ttl_s, TTL_S_MIN), max(0, min(remaining_s, ttl_s))))
    last = (0, 0)
    count = 0
    for sub, kv in contents.versions:
        key, _, create, mod, version, _ = kv
        if not (key and 0 <= sub < 1 << 32 and 0 <= create <= mod and version >= 0) or (mod, sub) <= last or mod < 1:
            raise Corrupt(f'the write at revision {mod} is out of order or malformed')
        last = mod, sub
        count += 1
        store.adopt(kv if version else (key, b'', 0, mod, 0, 0), sub)
        if engine.full:
            await engine.flush(0)
    store.revision = max(1, contents.revision, contents.compacted, last[0])
    store.compacted = max(0, contents.compacted)
    fsm.auth.adopt(contents.auth)
    store.save()
    await engine.flush(index)
    return count


@dataclass(frozen=True, slots=True)
class _Versions:
    view: EngineView

    def __iter__(self) -> Iterator[Version]:
        for log_key, record in self.view.visit(Table.LOG):
            if record is not None:
                yield LOG_KEY.unpack(log_key)[1], unpackb(record[HEAD:])


@dataclass(frozen=True, slots=True)
class _Leases:
    view: EngineView

    def __iter__(self) -> Iterator[tuple[int, int, int]]:
        return leases_in(self.view.scan(Table.LEASES))


@contextlib.contextmanager
def read_out(fsm: StoreFsm) -> Iterator[StoreContents]:
    """The present contents, which later writes do not change.

    Raises Stopped while a snapshot is being installed. A pass over versions or leases may raise OSError, Corrupt.
    """
    store = fsm.store
    store.check_whole()
    with contextlib.closing(fsm.engine.view()) as view:
        yield StoreContents(
            store.revision,
            store.compacted,
            _Versions(view),
            _Leases(view),
            Accounts.read(view.scan(Table.META, auth.PREFIX, auth.END)),
        )
