"""etcd's Lock and Election services.

A contender puts a key below the name, attached to its lease. The oldest key holds the lock or leads, and each of the
others waits for the one before it. etcd's clients use the same keys when they do this themselves, so both can contend.

A deletion can arrive after its client has given up and has acquired the lock again, under the same key. So each
deletion compares the key's mod revision, and a call that finds its key in place writes it again before it succeeds.

Source: etcd's client/v3/concurrency; differs: there a late deletion releases the lock.
"""

import asyncio
import contextlib
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import msgpack
import structlog

from kcore.etcd import errors
from kcore.etcd import messages as pb
from kcore.network.grpc.calls import Call
from kcore.network.grpc.status import Code, GrpcError
from kcore.pacing import run_in_slices
from kstore.command import Action, Caller
from kstore.errors import OK, LeaseNotFound, StoreError, Timeout
from kstore.etcdapi import translation
from kstore.etcdapi.core import EtcdApi, Handler
from kstore.etcdapi.lease import Leases
from kstore.etcdapi.watchers import Watcher, Watchers
from kstore.member.tickets import Respond, unpack_result
from kstore.model import Do, KeyValue, RangeQuery, Relation, SortOrder, SortTarget, Target, prefix_end

log = structlog.get_logger('kstore.etcdapi')

SESSION_TTL_S = 60
"""The time to live of the lease that is granted for a request without one."""
LEAVE_RETRY_S = 0.1
"""The pause between two attempts to delete the key of a call that has failed."""


@dataclass(slots=True)
class _Contender:
    """One call of Lock or Campaign."""

    caller: Caller | None
    name: bytes
    lease: int
    value: bytes
    entered: int = 0
    """The store's revision when the call joined the queue."""
    created: int = 0
    """The create revision of the key, which is its place in the queue."""
    owned: int = 0
    """The mod revision at which the key is deleted if the call fails; 0 while an earlier call may hold the lock."""
    has_failed: bool = False

    @property
    def key(self) -> bytes:
        return b'%b/%x' % (self.name, self.lease)

    @property
    def put(self) -> list[Any]:
        return [Do.PUT, self.key, self.value, self.lease]


class Concurrency:
    """The handlers of etcd's Lock and Election services."""

    def __init__(self, api: EtcdApi, watchers: Watchers) -> None:
        self._api = api
        self._member = api.member
        self._watchers = watchers

    def handlers(self) -> dict[str, Handler]:
        return {
            'Lock/Lock': self.lock,
            'Lock/Unlock': self.unlock,
            'Election/Campaign': self.campaign,
            'Election/Proclaim': self.proclaim,
            'Election/Leader': self.leader,
            'Election/Observe': self.observe,
            'Election/Resign': self.resign,
        }

    async def lock(self, call: Call, request: pb.LockRequest) -> pb.LockResponse:
        won = await self._contend(call, request.name, request.lease, b'')
        if won is None:
            raise _failure('mutex: session is expired')
        return pb.LockResponse(header=self._api.header(), key=won.key)

    async def unlock(self, call: Call, request: pb.UnlockRequest) -> pb.UnlockResponse:
        if not request.key:
            raise _failure(errors.EMPTY_KEY())
        return pb.UnlockResponse(header=await self._release(call, request.key))

    async def campaign(self, call: Call, request: pb.CampaignRequest) -> pb.CampaignResponse:
        won = await self._contend(call, request.name, request.lease, request.value)
        if won is None:
            raise _failure('election: not leader')
        leader = pb.LeaderKey(name=request.name, key=won.key, rev=won.created, lease=won.lease)
        return pb.CampaignResponse(header=self._api.header(won.entered), leader=leader)

    async def proclaim(self, call: Call, request: pb.ProclaimRequest) -> pb.ProclaimResponse:
        leader = _leader_key(request)
        put = [Do.PUT, leader.key, request.value, await self._lease(call, leader.lease)]
        revision, succeeded, _ = await self._txn(self._api.caller(call), [_created(leader.key, leader.rev)], [put])
        if not succeeded:
            raise _failure('election: not leader')
        return pb.ProclaimResponse(header=self._api.acknowledge(revision))

    async def resign(self, call: Call, request: pb.ResignRequest) -> pb.ResignResponse:
        leader = _leader_key(request)
        return pb.ResignResponse(header=await self._release(call, leader.key, created=leader.rev))

    async def leader(self, call: Call, request: pb.LeaderRequest) -> pb.LeaderResponse:
        await self._api.up_to_date()
        first, revision = await self._first(self._api.caller(call), request.name)
        if first is None:
            raise _failure('election: no leader')
        return pb.LeaderResponse(header=self._api.header(revision), kv=translation.key_value(first))

    async def observe(self, call: Call, request: pb.LeaderRequest) -> None:
        """Send the present leader, each value that it proclaims, and then the same for its successor."""
        prefix = request.name + b'/'
        caller = self._api.caller(call)
        await self._api.up_to_date()
        while True:
            await call.drain()
            first, revision = await self._first(caller, request.name)
            if first is not None:
                kv = translation.key_value(first)
            else:
                with self._tap(prefix, prefix_end(prefix), revision) as tap:
                    event = await tap.next()
                    if event is None:
                        continue
                kv = event.kv
                revision = event.kv.mod_revision
            call.send(self._leader_response(kv, revision))
            with self._tap(kv.key, None, revision) as tap:
                while (event := await tap.next()) and event.type == pb.Event.PUT:
                    await call.drain()
                    call.send(self._leader_response(event.kv, event.kv.mod_revision))

    def _leader_response(self, kv: pb.KeyValue, revision: int) -> bytes:
        return bytes(pb.LeaderResponse(header=self._api.header(revision), kv=kv).SerializeToString())

    # -- the queue -----------------------------------------------------------------------------------------------

    async def _lease(self, call: Call, lease: int) -> int:
        return lease or int((await Leases(self._api).grant(call, pb.LeaseGrantRequest(TTL=SESSION_TTL_S))).ID)

    async def _txn(
        self,
        caller: Caller | None,
        compares: Sequence[Any],
        success: Sequence[Any],
        failure: Sequence[Any] = (),
        *,
        on_settled: Respond | None = None,
    ) -> Any:
        asked = (compares, success, failure)
        try:
            return await self._api.write_as(caller, Action.TXN, asked, on_settled=on_settled, client=self)
        except LeaseNotFound:
            raise _failure(errors.LEASE_NOT_FOUND()) from None

    async def _contend(self, call: Call, name: bytes, lease: int, value: bytes) -> _Contender | None:
        """Join the queue, once per lease, and wait until first. Returns None if the key was deleted meanwhile."""
        contender = _Contender(self._api.caller(call), name, await self._lease(call, lease), value)
        try:
            return contender if await self._queue(contender) else None
        except BaseException:
            contender.has_failed = True
            self._leave_if_failed(contender)
            raise

    async def _queue(self, contender: _Contender) -> bool:
        store = self._member.store
        key = contender.key
        while True:
            contender.entered, is_new, results = await self._claim(contender, [_created(key, 0)])
            contender.created = KeyValue(*results[-1][3][0]).create_revision
            await self._await_turn(contender)
            place = store.place(key)
            if place is None or place.create != contender.created:
                if is_new or contender.lease not in store.leases:
                    return False
                continue  # the key was that of an earlier call, whose deletion has arrived late
            if place.mod == contender.owned:
                return True
            # Another call has written the key last, and its deletion may be on its way.
            revision, is_kept, _ = await self._txn(contender.caller, [_written(key, place.mod)], [contender.put])
            if is_kept:
                self._api.acknowledge(revision)
                return True

    async def _claim(self, contender: _Contender, compares: Sequence[Any]) -> Any:
        """Write the key if the compares hold, and read it. A call that has written it so must delete it if it fails."""

        def settled(result: bytes) -> None:  # the call may have failed long before
            if result[0] == OK:
                match unpack_result(result):
                    case [revision, True, _]:
                        contender.owned = revision
                        self._leave_if_failed(contender)

        read = [Do.RANGE, contender.key]
        return await self._txn(contender.caller, compares, [contender.put, read], [read], on_settled=settled)

    async def _await_turn(self, contender: _Contender) -> None:
        """Wait until all older keys are gone."""
        while True:
            await self._api.up_to_date()
            older = contender.created - 1
            before, revision = await self._first(contender.caller, contender.name, SortOrder.DESCEND, older)
            if before is None:
                return
            if not contender.owned:  # take over an earlier call's key, which holds no lock while it is not first
                still_queued = [
                    _created(contender.key, contender.created),
                    _created(before.key, before.create_revision),
                ]
                await self._claim(contender, still_queued)
            with self._tap(before.key, None, revision) as tap:
                await tap.next()

    def _leave_if_failed(self, contender: _Contender) -> None:
        if contender.has_failed and contender.owned and not self._api.is_closed:
            self._api.start('leave a queue', self._leave(contender))

    async def _leave(self, contender: _Contender) -> None:
        """Delete the key of a call that has failed, however long this member has to wait for a leader."""
        key = contender.key
        while True:
            try:
                await self._txn(contender.caller, [_written(key, contender.owned)], [[Do.DELETE, key]])
            except StoreError as e:
                if e.retriable or isinstance(e, Timeout):
                    await asyncio.sleep(LEAVE_RETRY_S)
                    continue
                log.warning('the key of a failed lock call stays until its lease ends', err=str(e))
            return

    async def _release(self, call: Call, key: bytes, *, created: int | None = None) -> pb.ResponseHeader:
        """Delete the present version of a key, unless it has another create revision than `created`."""
        while True:
            await self._api.up_to_date()
            place = self._member.store.place(key)
            written = place.mod if place is not None and created in (None, place.create) else 0
            # Without a key to delete, the transaction only checks the caller's permission.
            revision, is_done, _ = await self._txn(self._api.caller(call), [_written(key, written)], [[Do.DELETE, key]])
            if is_done or not written:
                return self._api.acknowledge(revision)

    async def _first(
        self, caller: Caller | None, name: bytes, order: int = SortOrder.ASCEND, created_max: int = 0
    ) -> tuple[KeyValue | None, int]:
        """The oldest or the newest key of a queue in the local state, and the revision of that state."""
        prefix = name + b'/'
        query = RangeQuery(prefix, prefix_end(prefix), 1, 0, 0, SortTarget.CREATE, order, max_create=created_max)
        self._member.fsm.auth.check_read(caller, query.key, query.end)
        found = await run_in_slices(self._member.store.reading(query))
        return KeyValue(*msgpack.unpackb(found.kvs[0])) if found.kvs else None, found.revision

    @contextlib.contextmanager
    def _tap(self, key: bytes, end: bytes | None, after: int) -> Iterator[_Tap]:
        tap = _Tap(self._watchers, key, end, after + 1)
        try:
            yield tap
        finally:
            tap.watcher.close()
            self._watchers.forget(tap)


class _Tap:
    """A watch that the Lock and Election services read themselves, instead of sending it to a client."""

    def __init__(self, watchers: Watchers, key: bytes, end: bytes | None, start: int) -> None:
        self._events: deque[pb.Event] = deque()
        self._changed = asyncio.Event()
        self._on_writable: Callable[[], object] | None = None
        self.watcher = Watcher(watchers, self, watchers.scope(key, end), start)
        self.watcher.on_settled = self._changed.set

    @property
    def writable(self) -> bool:
        return not self._events

    def send_all(self, messages: Sequence[bytes]) -> None:
        for message in messages:
            self._events += pb.WatchResponse.FromString(message).events
            self._changed.set()

    def when_writable(self, callback: Callable[[], object]) -> None:
        self._on_writable = callback

    async def next(self) -> pb.Event | None:
        """The next event; None once a compaction has overtaken the watch."""
        while not (self._events or self.watcher.compacted):
            callback = self._on_writable
            self._on_writable = None
            if callback is not None:
                callback()
            self._changed.clear()
            await self._changed.wait()
        return self._events.popleft() if self._events else None


def _created(key: bytes, revision: int) -> list[Any]:
    return [key, None, Target.CREATE, Relation.EQUAL, revision]


def _written(key: bytes, revision: int) -> list[Any]:
    return [key, None, Target.MOD, Relation.EQUAL, revision]


def _leader_key(request: pb.ProclaimRequest | pb.ResignRequest) -> pb.LeaderKey:
    if not request.HasField('leader'):
        raise _failure('"leader" field must be provided')
    if not request.leader.key:
        raise _failure(errors.EMPTY_KEY())
    return request.leader


def _failure(reason: object) -> GrpcError:
    """An error with the code UNKNOWN. In etcd, Lock and Election call KV, whose errors lose their code on the way."""
    return GrpcError(Code.UNKNOWN, str(reason))
