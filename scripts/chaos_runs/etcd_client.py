"""The calls of `StoreClient` that `scripts/chaos` makes, over etcd's protocol. So one client can load both stores.

That protocol has no request ids. A write that may have arrived is therefore never repeated: it fails with Timeout, and
the judge allows for both outcomes.
"""

import asyncio
import contextlib
import itertools
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Self

from kcore import tasks
from kcore.env import Env
from kcore.etcd import messages as pb
from kcore.etcd.client import Client
from kcore.network.grpc.status import Code, GrpcError
from kstore.client import WatchStream
from kstore.errors import FutureRevision, LeaseNotFound, StoreError, Timeout
from kstore.model import (
    CasReply,
    DeleteReply,
    Do,
    Event,
    GetReply,
    KeyValue,
    RangeReply,
    TxnReply,
    WatchBatch,
    WatchFlag,
    WriteReply,
)

CONNECT_S = 0.5
"""The wait for a member that accepts a connection and stays silent, as a stopped one does."""
RETRY_S = 0.02
REFUSALS = {Code.NOT_FOUND: LeaseNotFound, Code.OUT_OF_RANGE: FutureRevision}
"""The errors after which nothing has been done."""


class EtcdClient:
    """A client that stays with one member until its connection breaks. All methods raise StoreError."""

    def __init__(self, endpoints: Sequence[tuple[str, int]], env: Env, *, deadline_s: float) -> None:
        self.deadline_s = deadline_s
        self._endpoints = itertools.cycle(endpoints)
        self._env = env
        self._connection: Client | None = None
        self._connecting = asyncio.Lock()
        self._feeders: dict[WatchStream, asyncio.Task[None]] = {}

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def start(self) -> None:
        """Do nothing, because the first call connects."""

    async def close(self) -> None:
        await tasks.stop(*self._feeders.values())
        if self._connection:
            self._connection.close()

    async def _connect(self) -> Client:
        """Connect to the next member that answers."""
        while True:
            with contextlib.suppress(OSError):
                async with asyncio.timeout(CONNECT_S):
                    return await Client.connect(self._env, *next(self._endpoints))
            await asyncio.sleep(RETRY_S)

    async def _attempt(self, request: Callable[[Client], Awaitable[Any]]) -> Any:
        try:
            async with asyncio.timeout(self.deadline_s):
                async with self._connecting:
                    if not self._connection or self._connection.channel.failure:
                        self._connection = await self._connect()
                return await request(self._connection)
        except (OSError, GrpcError) as e:
            if isinstance(e, GrpcError) and e.code in REFUSALS:
                raise REFUSALS[e.code](str(e)) from e
            await asyncio.sleep(RETRY_S)
            raise Timeout(str(e) or 'no reply in time') from e

    async def _call(self, name: str, **fields: Any) -> Any:
        return await self._attempt(lambda connection: connection.call(name, **fields))

    async def status(self) -> dict[str, Any]:
        reply = await self._call('Maintenance/Status')
        return {'member': reply.header.member_id, 'leader': reply.leader, 'term': reply.raftTerm}

    async def revision(self) -> int:
        return (await self.get(b'/')).revision

    async def get(self, key: bytes, *, revision: int = 0, serializable: bool = False) -> GetReply:
        reply = await self._call('KV/Range', key=key, revision=revision, serializable=serializable)
        return GetReply(reply.header.revision, _found(reply))

    async def range(self, start: bytes, end: bytes) -> RangeReply:
        reply = await self._call('KV/Range', key=start, range_end=end)
        return RangeReply(reply.header.revision, reply.count, reply.more, list(map(_key_value, reply.kvs)))

    async def put(self, key: bytes, value: bytes, *, lease: int = 0) -> WriteReply:
        reply = await self._call('KV/Put', key=key, value=value, lease=lease)
        return WriteReply(reply.header.revision)

    async def delete(self, key: bytes) -> DeleteReply:
        reply = await self._call('KV/DeleteRange', key=key)
        return DeleteReply(reply.header.revision, reply.deleted, [])

    async def cas(self, key: bytes, expected_mod_revision: int, value: bytes) -> CasReply:
        reply = await self._call(
            'KV/Txn',
            compare=[_is_at(key, expected_mod_revision)],
            success=[{'request_put': {'key': key, 'value': value}}],
            failure=[{'request_range': {'key': key}}],
        )
        return CasReply(reply.header.revision, reply.succeeded, _found(reply.responses[0].response_range))

    async def txn(self, compare: Sequence[Any], success: Sequence[Any]) -> TxnReply:
        """Send a transaction that compares revisions for equality, and then puts or deletes single keys."""
        compares = [_is_at(key, revision) for key, *_, revision in compare]
        steps = [
            {'request_put': {'key': key, 'value': value}} if do == Do.PUT else {'request_delete_range': {'key': key}}
            for do, key, value, _ in success
        ]
        reply = await self._call('KV/Txn', compare=compares, success=steps)
        return TxnReply(reply.header.revision, reply.succeeded, [])

    async def lease_grant(self, ttl_s: int) -> int:
        return (await self._call('Lease/LeaseGrant', TTL=ttl_s)).ID

    async def lease_revoke(self, lease: int) -> None:
        await self._call('Lease/LeaseRevoke', ID=lease)

    async def lease_keepalive(self, lease: int) -> int:
        async def renew(connection: Client) -> int:
            call = connection.stream('Lease/LeaseKeepAlive')
            try:
                call.send(ID=lease)
                return (await call.read()).TTL
            finally:
                call.cancel()

        return await self._attempt(renew)

    def watch(
        self,
        start: bytes,
        end: bytes | None,
        *,
        revision: int,
        prev_kv: bool = True,
        deletes: bool = True,
        progress: bool = False,
    ) -> WatchStream:
        wanted = {WatchFlag.PREV_KV: prev_kv, WatchFlag.NO_DELETE: not deletes, WatchFlag.PROGRESS: progress}
        flags = sum(flag for flag, is_wanted in wanted.items() if is_wanted)
        return _UnfilteredStream(self, start, end, revision, flags)

    # --- what a `WatchStream` needs of its client

    def register(self, stream: WatchStream) -> None:
        stream.id = id(stream)
        self._feeders[stream] = tasks.start_detached('watch', self._feed(stream))

    def unregister(self, stream: WatchStream) -> None:
        self._feeders.pop(stream).cancel()

    def unavailable(self) -> StoreError:
        return Timeout('no member has started the watch')

    async def _feed(self, stream: WatchStream) -> None:
        """Pass events to a stream. When its member fails, resume at the next one."""
        while True:
            with contextlib.suppress(OSError, GrpcError), contextlib.closing(await self._connect()) as connection:
                call = connection.stream('Watch/Watch')
                call.send(create_request=_watch_request(stream))
                async for reply in call:
                    if reply.canceled:
                        stream.fail(StoreError(f'the watch was cancelled: {reply.cancel_reason}'))
                    elif reply.created:
                        stream.began(reply.header.revision + 1)
                    elif reply.events:
                        events = tuple(map(_event, reply.events))
                        stream.deliver(WatchBatch(events[-1].kv.mod_revision, events), more=False)
                    else:
                        stream.progress(reply.header.revision)
            await asyncio.sleep(RETRY_S)


class _UnfilteredStream(WatchStream):
    """A watch that does not drop repeated events. etcd's own client does not either, so the judge has to see them."""

    def deliver(self, batch: WatchBatch, more: bool) -> None:
        self.next = batch.revision + 1
        self._push(batch)


def _watch_request(stream: WatchStream) -> dict[str, Any]:
    return {
        'key': stream.start,
        'range_end': stream.end or b'',
        'start_revision': stream.next,
        'prev_kv': bool(stream.flags & WatchFlag.PREV_KV),
        'progress_notify': bool(stream.flags & WatchFlag.PROGRESS),
        'filters': [pb.WatchCreateRequest.NODELETE] if stream.flags & WatchFlag.NO_DELETE else [],
    }


def _is_at(key: bytes, revision: int) -> dict[str, Any]:
    return {'target': pb.Compare.MOD, 'key': key, 'mod_revision': revision}


def _key_value(kv: pb.KeyValue) -> KeyValue:
    return KeyValue(kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease)


def _found(reply: pb.RangeResponse) -> KeyValue | None:
    return _key_value(reply.kvs[0]) if reply.kvs else None


def _event(event: pb.Event) -> Event:
    previous = _key_value(event.prev_kv) if event.HasField('prev_kv') else None
    return Event('put' if event.type == pb.Event.PUT else 'delete', _key_value(event.kv), previous)
