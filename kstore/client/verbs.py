"""The public methods of the client: each builds a request and decodes its reply."""

from collections.abc import AsyncIterator, Iterator, Sequence
from typing import Any

from kstore.client.calls import Calls
from kstore.client.watchstream import WatchStream
from kstore.command import Action
from kstore.errors import LeaseExists, ResultTooLarge, StoreError
from kstore.model import (
    CasReply,
    DeleteReply,
    Do,
    GetReply,
    KeyValue,
    LeaseReply,
    PutFlag,
    RangeFlag,
    RangeQuery,
    RangeReply,
    Relation,
    SortOrder,
    SortTarget,
    Target,
    TxnReply,
    WatchFlag,
    WriteReply,
    key_value,
)
from kstore.wire import Op

_MOD, _EQUAL, _PUT, _RANGE = map(int, (Target.MOD, Relation.EQUAL, Do.PUT, Do.RANGE))


class StoreClient(Calls):
    """A client of one store. All methods raise StoreErrors; safe for concurrent use on one event loop."""

    # -- reads ---------------------------------------------------------------------------------------------------

    async def get(self, key: bytes, *, revision: int = 0, serializable: bool = False) -> GetReply:
        """Read one key, now or at an old revision. Raises Compacted, FutureRevision."""
        flags = RangeFlag.SERIALIZABLE if serializable else 0
        now, _, _, kvs, _ = await self._call(Op.RANGE, key, None, 0, revision, int(flags))
        return GetReply(now, KeyValue(*kvs[0]) if kvs else None)

    async def range(
        self,
        start: bytes,
        end: bytes | None,
        *,
        limit: int = 0,
        revision: int = 0,
        count_only: bool = False,
        keys_only: bool = False,
        serializable: bool = False,
        sort: tuple[int, int] = (0, 0),
        bounds: tuple[int, int, int, int] = (0, 0, 0, 0),
    ) -> RangeReply:
        """Keys of [start, end), ascending; a long answer is fetched in pieces, all at one revision.

        sort:    (SortTarget, SortOrder). bounds: min and max mod revision, min and max create revision; 0 for none.
        Returns: `.revision` is the store's; for `revision=0` it is the one the answer is true at.
        Raises:  Compacted, FutureRevision.
        """
        flags = int(RangeFlag.COUNT_ONLY) if count_only else 0
        flags |= int(RangeFlag.KEYS_ONLY) if keys_only else 0
        flags |= int(RangeFlag.SERIALIZABLE) if serializable else 0
        found: list[KeyValue] = []
        total = -1
        at = revision
        first = start
        left = limit
        while True:
            now, count, more, kvs, cut = await self._call(
                Op.RANGE, first, end, left, at, int(flags), int(sort[0]), int(sort[1]), *bounds
            )
            if total < 0:
                total = count
                shown = now
                at = at or now  # the rest at the same revision
            found += [KeyValue(*kv) for kv in kvs]
            if not cut or sort[0] != SortTarget.KEY or sort[1] == SortOrder.DESCEND:
                return RangeReply(shown, total, more, found)
            first = found[-1].key + b'\x00'
            left = limit - len(found) if limit else 0

    async def revision(self) -> int:
        """The store's revision, linearizable: at least that of every write acknowledged before this call."""
        return int(await self._call(Op.REVISION))

    async def status(self) -> dict[str, Any]:
        """The connected member's own status; not linearizable."""
        return dict(await self._call(Op.STATUS))

    # -- writes --------------------------------------------------------------------------------------------------

    async def put(self, key: bytes, value: bytes, *, lease: int = 0, prev_kv: bool = False) -> WriteReply:
        """Write a key. Raises LeaseNotFound, TooLarge, NoSpace."""
        flags = int(PutFlag.PREV_KV) if prev_kv else 0
        revision, previous = await self._write(Action.PUT, key, value, lease, flags)
        return WriteReply(revision, key_value(previous))

    async def delete(self, key: bytes, *, prev_kv: bool = False) -> DeleteReply:
        return await self.delete_range(key, None, prev_kv=prev_kv)

    async def delete_range(self, start: bytes, end: bytes | None, *, prev_kv: bool = False) -> DeleteReply:
        """Delete all keys of a range at one revision, with one event each."""
        flags = int(PutFlag.PREV_KV) if prev_kv else 0
        revision, deleted, previous = await self._write(Action.DELETE, start, end, flags)
        return DeleteReply(revision, deleted, [KeyValue(*kv) for kv in previous])

    async def cas(self, key: bytes, expected_mod_revision: int, value: bytes, *, lease: int = 0) -> CasReply:
        """Put if the key is at `expected_mod_revision` (0: does not exist); else `.kv` is the current version."""
        compare = [[key, None, _MOD, _EQUAL, expected_mod_revision]]
        revision, succeeded, results = await self._write(
            Action.TXN, compare, [[_PUT, key, value, lease]], [[_RANGE, key]]
        )
        if succeeded:
            return CasReply(results[0][0], True, None)
        return CasReply(revision, False, key_value(results[0][3][0] if results[0][3] else None))

    async def cad(self, key: bytes, expected_mod_revision: int) -> CasReply:
        """Delete if the key is at `expected_mod_revision`; `.kv` is what was deleted, or the current version."""
        compare = [[key, None, _MOD, _EQUAL, expected_mod_revision]]
        revision, succeeded, results = await self._write(
            Action.TXN, compare, [[int(Do.DELETE), key, None, int(PutFlag.PREV_KV)]], [[_RANGE, key]]
        )
        kvs = results[0][2] if succeeded else results[0][3]
        return CasReply(results[0][0] if succeeded else revision, succeeded, key_value(kvs[0] if kvs else None))

    async def txn(self, compare: Sequence[Any], success: Sequence[Any], failure: Sequence[Any] = ()) -> TxnReply:
        """If all compares hold do `success`, else `failure`, at one revision.

        compare: `[key, end or None, Target, Relation, operand]`
        success, failure: `[Do.PUT, key, value, lease, flags]`, `[Do.DELETE, key, end, flags]`,
                 `[Do.RANGE, *RangeQuery]`, `[Do.TXN, compare, success, failure]`
        Raises:  BadRequest, TooLarge, LeaseNotFound, KeyNotFound, Compacted, FutureRevision. ResultTooLarge if it was
                 applied, but one of its reads was too long for one answer and could not be completed.
        """
        raw = await self._write(
            Action.TXN, [list(c) for c in compare], [list(o) for o in success], [list(o) for o in failure]
        )
        await self._complete(list(_steps(success, failure, raw)), raw[0])
        return _txn_reply(success, failure, raw)

    async def _complete(self, steps: list[tuple[Sequence[Any], list[Any]]], revision: int) -> None:
        """Read again, at the revision that they saw, the ranges of a transaction whose results were cut."""
        writes = [at for at, (op, raw) in enumerate(steps) if op[0] == Do.PUT or (op[0] == Do.DELETE and raw[1])]
        for at, (op, raw) in enumerate(steps):
            if op[0] != Do.RANGE or not raw[4]:
                continue
            applied = f'the transaction was applied at revision {revision}, but a range in it is too long'
            query = RangeQuery(*op[1:])
            if query.revision <= 0 and writes and writes[0] < at < writes[-1]:
                raise ResultTooLarge(f'{applied}: read it before or after all writes')
            try:
                found = await self.range(
                    query.key,
                    query.end,
                    limit=max(query.limit, 0),
                    revision=query.revision if query.revision > 0 else raw[0],
                    keys_only=bool(query.flags & RangeFlag.KEYS_ONLY),
                    sort=(query.sort_target, query.sort_order),
                    bounds=(query.min_mod, query.max_mod, query.min_create, query.max_create),
                )
            except StoreError as e:
                raise ResultTooLarge(f'{applied}, and reading it again failed: {e}') from e
            if found.more and len(found.kvs) != query.limit:
                raise ResultTooLarge(f'{applied} to be sorted')
            raw[2:4] = found.more, found.kvs

    async def compact(self, revision: int) -> int:
        """Forget what only reads below `revision` need; returns the store's revision.

        Raises Compacted, FutureRevision.
        """
        return int((await self._write(Action.COMPACT, revision))[0])

    # -- operating -----------------------------------------------------------------------------------------------

    async def member_add(self, member: int, address: str) -> None:
        """Bring a member in as a learner; then start it with `--join`. Raises Refused, BadRequest, Timeout."""
        await self._call(Op.ADMIN, 'add', member, address)

    async def member_promote(self, member: int) -> None:
        """Make a learner a voter. Raises Refused while it is not in sync."""
        await self._call(Op.ADMIN, 'promote', member)

    async def member_remove(self, member: int) -> None:
        """Remove a member. Raises Refused if the remaining members would have no quorum."""
        await self._call(Op.ADMIN, 'remove', member)

    async def move_leader(self, member: int) -> None:
        """Ask that `member` lead; `status` shows when it does. Raises Refused."""
        await self._call(Op.ADMIN, 'move-leader', member)

    async def content_hash(self, revision: int = 0) -> tuple[int, int]:
        """The revision and checksum of the connected member's contents at `revision` (0: now).

        Raises Compacted, FutureRevision.
        """
        at, crc = await self._call(Op.HASH, revision)
        return int(at), int(crc)

    async def usage(self, prefix: bytes = b'', *, depth: int = 2) -> list[tuple[bytes, int, int]]:
        """`(prefix, keys, bytes)` of live keys at the connected member, the biggest first."""
        return [(name, keys, size) for name, keys, size in await self._call(Op.USAGE, prefix, depth)]

    async def defragment(self) -> tuple[int, int]:
        """Shrink the connected member's file; bytes before and after. Raises Refused."""
        before, after = await self._call(Op.DEFRAG)
        return int(before), int(after)

    async def snapshot(self) -> AsyncIterator[bytes]:
        """A consistent copy of the whole state, in chunks: see `kstore.ops.backup`. Raises BadRequest, Refused."""
        chunk = 0
        while data := await self._call(Op.SNAPSHOT, chunk):
            yield data
            chunk += 1

    # -- leases --------------------------------------------------------------------------------------------------

    async def lease_grant(self, ttl_s: int) -> int:
        """Create a lease, and return its id."""
        while True:
            lease_id = self._env.rng.getrandbits(62) + 1
            try:
                await self._write(Action.GRANT, lease_id, ttl_s)
            except LeaseExists:
                continue
            return lease_id

    async def lease_keepalive(self, lease_id: int) -> int:
        """Start the lease's TTL again; returns it in seconds, 0 when the lease has ended."""
        return int((await self._call(Op.KEEPALIVE, lease_id))[1])

    async def lease_revoke(self, lease_id: int) -> None:
        """End a lease and delete its keys. Raises LeaseNotFound."""
        await self._write(Action.REVOKE, lease_id)

    async def lease_ttl(self, lease_id: int) -> LeaseReply:
        """Describe a lease. The reply's `ttl_s` is -1 when there is no such lease."""
        number, ttl_s, remaining, keys = await self._call(Op.LEASE_TTL, lease_id)
        return LeaseReply(number, ttl_s, remaining, keys)

    async def leases(self) -> list[int]:
        return list(await self._call(Op.LEASES))

    # -- watch ---------------------------------------------------------------------------------------------------

    def watch(
        self,
        start: bytes,
        end: bytes | None = None,
        *,
        revision: int = 0,
        prev_kv: bool = True,
        progress: bool = False,
        puts: bool = True,
        deletes: bool = True,
    ) -> WatchStream:
        """Changes of [start, end) from `revision` on (0: after now): ordered, unique, complete, whole revisions.

        Without `end` it watches the one key `start`.
        An async context manager and iterator of WatchBatch. A batch without events is a progress notice (`progress`).
        Raises: Compacted while iterating: list again, and watch from there.
        """
        flags = int(WatchFlag.PREV_KV) if prev_kv else 0
        flags |= int(WatchFlag.PROGRESS) if progress else 0
        flags |= 0 if puts else int(WatchFlag.NO_PUT)
        flags |= 0 if deletes else int(WatchFlag.NO_DELETE)
        return WatchStream(self, start, end, revision, int(flags))


def _steps(success: Sequence[Any], failure: Sequence[Any], raw: Any) -> Iterator[tuple[Sequence[Any], list[Any]]]:
    """The puts, deletes and reads that a transaction has run, each with its result."""
    for operation, result in zip(success if raw[1] else failure, raw[2], strict=True):
        if operation[0] == Do.TXN:
            yield from _steps(operation[2], operation[3], result)
        else:
            yield operation, result


def _txn_reply(success: Sequence[Any], failure: Sequence[Any], raw: Any) -> TxnReply:
    revision, succeeded, results = raw
    operations = success if succeeded else failure
    return TxnReply(revision, succeeded, [_result(o, r) for o, r in zip(operations, results, strict=True)])


def _result(operation: Sequence[Any], raw: Any) -> WriteReply | DeleteReply | RangeReply | TxnReply:
    what = operation[0]
    if what == Do.TXN:
        return _txn_reply(operation[2], operation[3], raw)
    if what == Do.PUT:
        return WriteReply(raw[0], key_value(raw[1]))
    if what == Do.DELETE:
        return DeleteReply(raw[0], raw[1], [KeyValue(*kv) for kv in raw[2]])
    return RangeReply(raw[0], raw[1], raw[2], [KeyValue(*kv) for kv in raw[3]])
