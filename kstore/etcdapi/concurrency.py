"""etcd's Lock and Election services.

A contender puts a key below the name, attached to its lease. The oldest key holds the lock or leads, and each of the
others waits for the one before it. etcd's clients use the same keys when they do this themselves, so both can contend.
Source: etcd's client/v3/concurrency.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import msgpack

from kcore.etcd import errors
from kcore.etcd import messages as pb
from kcore.network.grpc.calls import Call
from kcore.network.grpc.status import Code, GrpcError
from kstore.command import Action, Caller
from kstore.errors import LeaseNotFound, StoreError
from kstore.etcdapi import translation
from kstore.etcdapi.core import EtcdApi, Handler
from kstore.etcdapi.lease import Leases
from kstore.etcdapi.watchers import Watcher, Watchers
from kstore.member.pacing import paced
from kstore.model import Do, KeyValue, RangeQuery, Relation, SortOrder, SortTarget, Target, prefix_end

SESSION_TTL_S = 60
"""The time to live of the lease that is granted for a request without one."""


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
        mine, _, is_new = await self._enter(call, request.name, request.lease, b'')
        if not await self._await_turn(call, request.name, mine, is_new=is_new):
            raise _failure('mutex: session is expired')
        return pb.LockResponse(header=self._api.header(), key=mine.key)

    async def unlock(self, call: Call, request: pb.UnlockRequest) -> pb.UnlockResponse:
        if not request.key:
            raise _failure(errors.EMPTY_KEY())
        revision, *_ = await self._api.write(call, Action.DELETE, request.key)
        return pb.UnlockResponse(header=self._api.acknowledge(revision))

    async def campaign(self, call: Call, request: pb.CampaignRequest) -> pb.CampaignResponse:
        mine, revision, is_new = await self._enter(call, request.name, request.lease, request.value)
        leader = pb.LeaderKey(name=request.name, key=mine.key, rev=mine.create_revision, lease=mine.lease)
        if mine.value != request.value:
            await self.proclaim(call, pb.ProclaimRequest(leader=leader, value=request.value))
        if not await self._await_turn(call, request.name, mine, is_new=is_new):
            raise _failure('election: not leader')
        return pb.CampaignResponse(header=self._api.header(revision), leader=leader)

    async def proclaim(self, call: Call, request: pb.ProclaimRequest) -> pb.ProclaimResponse:
        leader = _leader_key(request)
        put = [Do.PUT, leader.key, request.value, await self._lease(call, leader.lease)]
        revision, succeeded, _ = await self._txn(call, leader.key, leader.rev, [put], [])
        if not succeeded:
            raise _failure('election: not leader')
        return pb.ProclaimResponse(header=self._api.acknowledge(revision))

    async def resign(self, call: Call, request: pb.ResignRequest) -> pb.ResignResponse:
        leader = _leader_key(request)
        revision, _, _ = await self._txn(call, leader.key, leader.rev, [[Do.DELETE, leader.key]], [])
        return pb.ResignResponse(header=self._api.acknowledge(revision))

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

    async def _txn(self, call: Call, key: bytes, created: int, success: list[Any], failure: list[Any]) -> Any:
        """Run a transaction that asks whether a key was created at a revision."""
        try:
            return await self._api.write(call, Action.TXN, [_created(key, created)], success, failure)
        except LeaseNotFound:
            raise _failure(errors.LEASE_NOT_FOUND()) from None

    async def _enter(self, call: Call, name: bytes, lease: int, value: bytes) -> tuple[KeyValue, int, bool]:
        """Join the queue of a lock or election, once per lease.

        Returns the key, the revision, and whether the key is new.
        """
        lease = await self._lease(call, lease)
        key = b'%b/%x' % (name, lease)
        read = [Do.RANGE, key]
        revision, is_new, results = await self._txn(call, key, 0, [[Do.PUT, key, value, lease], read], [read])
        self._api.acknowledge(revision)
        return KeyValue(*results[-1][3][0])._replace(lease=lease), revision, is_new

    async def _await_turn(self, call: Call, name: bytes, mine: KeyValue, *, is_new: bool) -> bool:
        """Wait until all older keys are gone, and return whether `mine` is still there. Giving up deletes it."""
        caller = self._api.caller(call)
        try:
            while True:
                await self._api.up_to_date()
                before, revision = await self._first(caller, name, SortOrder.DESCEND, mine.create_revision - 1)
                if before is None:
                    break
                is_new = True  # a contender that was in the queue before gives up its place too
                with self._tap(before.key, None, revision) as tap:
                    await tap.next()
        except (asyncio.CancelledError, StoreError):
            if is_new:
                leave: translation.Transaction
                leave = [_created(mine.key, mine.create_revision)], [[Do.DELETE, mine.key]], []
                self._api.proposer.propose(Action.TXN, leave, lambda _: None, caller)  # or else it ends with its lease
            raise
        place = self._member.store.place(mine.key)
        return place is not None and place.create == mine.create_revision

    async def _first(
        self, caller: Caller | None, name: bytes, order: int = SortOrder.ASCEND, created_max: int = 0
    ) -> tuple[KeyValue | None, int]:
        """The oldest or the newest key of a queue in the local state, and the revision of that state."""
        prefix = name + b'/'
        query = RangeQuery(prefix, prefix_end(prefix), 1, 0, 0, SortTarget.CREATE, order, max_create=created_max)
        self._member.fsm.auth.check_read(caller, query.key, query.end)
        found = await paced(self._member.store.reading(query))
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


def _leader_key(request: pb.ProclaimRequest | pb.ResignRequest) -> pb.LeaderKey:
    if not request.HasField('leader'):
        raise _failure('"leader" field must be provided')
    if not request.leader.key:
        raise _failure(errors.EMPTY_KEY())
    return request.leader


def _failure(reason: object) -> GrpcError:
    """An error with the code UNKNOWN. In etcd, Lock and Election call KV, whose errors lose their code on the way."""
    return GrpcError(Code.UNKNOWN, str(reason))
