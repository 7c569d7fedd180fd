"""The world `store`, in which every second client speaks etcd's protocol. One history holds what all of them saw."""

import asyncio
import contextlib
import itertools
from collections.abc import Iterator, Sequence
from typing import Any, Self

from kcore.env import Env
from kcore.etcd import messages as pb
from kcore.etcd.client import Client, StreamingCall
from kcore.network.grpc.status import GrpcError
from kstore.errors import Compacted, FutureRevision, LeaseNotFound, NoSpace, Refused, Timeout
from kstore.model import CasReply, DeleteReply, Do, Event, GetReply, KeyValue, TxnReply, WatchBatch, WriteReply
from tests.support.sim.kstore.raft_world import Violation
from tests.support.sim.kstore.store_world import PORT, StoreWorld

ERRORS = {
    'has been compacted': Compacted, 'future revision': FutureRevision, 'lease not found': LeaseNotFound,
    'space exceeded': NoSpace, 'no leader': Refused, 'too many requests': Refused, 'for learner': Refused,
    'needs a release after': Refused, 'request timed out': Timeout, 'server stopped': Timeout,
}  # fmt: skip
"""What the etcd API may answer. All but Timeout promise that nothing was written."""
SILENCE_S = 1.0


class Connector:
    """One connection at a time. After any failure that may be the member's, the next one goes to another member."""

    def __init__(self, hosts: Iterator[str], env: Env) -> None:
        self._hosts = hosts
        self._env = env
        self._client: Client | None = None
        self._connecting = asyncio.Lock()

    @contextlib.asynccontextmanager
    async def attempt(self, seconds: float | None) -> Any:
        """Yields a client. Raises StoreError."""
        client = None
        try:
            async with asyncio.timeout(seconds):
                async with self._connecting, asyncio.timeout(SILENCE_S):
                    if self._client is None or self._client.channel.failure:
                        self._client = await Client.connect(self._env, next(self._hosts), PORT)
                client = self._client
                yield client
        except (GrpcError, OSError) as e:
            kind = (
                Timeout if isinstance(e, OSError) else next((k for text, k in ERRORS.items() if text in str(e)), None)
            )
            if kind is None:
                raise Violation(f'the etcd API answers {e!r}') from e
            if client is not None and kind in (Timeout, Refused):
                client.close()
            raise kind(str(e)) from e

    def close(self) -> None:
        if self._client is not None:
            self._client.close()


class EtcdClient:
    """The verbs of `StoreClient` that the workload uses. As etcd's clients do, it never repeats a write."""

    def __init__(self, hosts: Sequence[str], env: Env, deadline_s: float) -> None:
        self.hosts = itertools.cycle(hosts)
        self.env = env
        self.deadline_s = deadline_s
        self._connector = Connector(self.hosts, env)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc: object) -> None:
        self._connector.close()

    async def _call(self, name: str, **fields: Any) -> Any:
        async with self._connector.attempt(self.deadline_s) as client:
            return await client.call(name, **fields)

    async def get(self, key: bytes, **options: Any) -> GetReply:
        found = await self._call('KV/Range', key=key, **options)
        return GetReply(found.header.revision, _key_value(found.kvs[0]) if found.kvs else None)

    async def revision(self) -> int:
        return (await self.get(b'/')).revision

    async def put(self, key: bytes, value: bytes, *, lease: int = 0) -> WriteReply:
        return WriteReply((await self._call('KV/Put', key=key, value=value, lease=lease)).header.revision)

    async def delete(self, key: bytes) -> DeleteReply:
        done = await self._call('KV/DeleteRange', key=key)
        return DeleteReply(done.header.revision, done.deleted, [])

    async def cas(self, key: bytes, expected: int, value: bytes) -> CasReply:
        request = _txn([[key, expected]], [[Do.PUT, key, value]])
        done = await self._call('KV/Txn', **request, failure=[{'request_range': {'key': key}}])
        kvs = done.responses[0].response_range.kvs
        return CasReply(done.header.revision, done.succeeded, _key_value(kvs[0]) if kvs else None)

    async def txn(self, compares: Sequence[Any], success: Sequence[Any]) -> TxnReply:
        done = await self._call('KV/Txn', **_txn(compares, success))
        return TxnReply(done.header.revision, done.succeeded, [])

    async def compact(self, revision: int) -> None:
        await self._call('KV/Compact', revision=revision)

    async def lease_grant(self, ttl_s: int) -> int:
        return (await self._call('Lease/LeaseGrant', TTL=ttl_s)).ID

    async def lease_revoke(self, lease_id: int) -> None:
        await self._call('Lease/LeaseRevoke', ID=lease_id)

    async def lease_keepalive(self, lease_id: int) -> int:
        async with self._connector.attempt(self.deadline_s) as client:
            stream = client.stream('Lease/LeaseKeepAlive')
            stream.send(ID=lease_id)
            stream.close_send()
            return (await stream.read()).TTL

    def watch(self, start: bytes, end: bytes | None, *, revision: int, progress: bool, deletes: bool) -> Watch:
        request = {'key': start, 'range_end': end, 'prev_kv': True, 'progress_notify': progress}
        return Watch(self, request | {'filters': [] if deletes else [pb.WatchCreateRequest.NODELETE]}, revision)


class Watch:
    """Resumes after the last event or progress notification, as clientv3 does, and drops nothing that comes twice."""

    _batches = ()

    def __init__(self, client: EtcdClient, request: dict[str, Any], revision: int) -> None:
        self._connector = Connector(client.hosts, client.env)
        self._deadline_s = client.deadline_s
        self._request = request
        self.next = revision
        self._stream: StreamingCall | None = None

    async def __aenter__(self) -> Self:
        try:
            async with self._connector.attempt(self._deadline_s) as client:
                await self._create(client)
        except BaseException:
            self._connector.close()
            raise
        return self

    async def __aexit__(self, *exc: object) -> None:
        self._connector.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> WatchBatch:
        while True:
            try:
                async with self._connector.attempt(None) as client:
                    response = await self._read(client)
            except Timeout, Refused:
                self._stream = None
                self._connector.close()
                await asyncio.sleep(0.1)
                continue
            if response.canceled:
                raise Compacted(compact_revision=response.compact_revision)
            events = tuple(map(_event, response.events))
            self.next = (events[-1].kv.mod_revision if events else response.header.revision) + 1
            if events or self._request['progress_notify']:
                return WatchBatch(self.next - 1, events)

    async def _create(self, client: Client) -> None:
        client.metadata[b'hasleader'] = b'true'
        self._stream = client.stream('Watch/Watch')
        self._client = client
        self._stream.send(create_request=self._request | {'start_revision': self.next})
        created = await self._stream.read()
        self.next = self.next or created.header.revision + 1

    async def _read(self, client: Client) -> pb.WatchResponse:
        """A silent member is asked for progress. Raises TimeoutError if it stays silent."""
        async with asyncio.timeout(3 * SILENCE_S):
            if self._stream is None or client is not self._client:
                await self._create(client)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(SILENCE_S):
                    return await self._stream.read()
            self._stream.send(progress_request={})
            return await self._stream.read()


def _txn(compares: Sequence[Any], success: Sequence[Any]) -> dict[str, Any]:
    """The workload compares only the revision of a key's last write."""
    unchanged = [{'key': key, 'target': pb.Compare.MOD, 'mod_revision': mod} for key, *_, mod in compares]
    return {'compare': unchanged, 'success': [_operation(*op) for op in success]}


def _operation(kind: int, first: Any, second: Any, *_: Any) -> dict[str, Any]:
    if kind == Do.TXN:
        return {'request_txn': _txn(first, second)}
    if kind == Do.PUT:
        return {'request_put': {'key': first, 'value': second}}
    return {'request_delete_range': {'key': first, 'range_end': second}}


def _key_value(kv: pb.KeyValue) -> KeyValue:
    return KeyValue(kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease)


def _event(event: pb.Event) -> Event:
    previous = _key_value(event.prev_kv) if event.HasField('prev_kv') else None
    return Event('delete' if event.type == pb.Event.DELETE else 'put', _key_value(event.kv), previous)


class EtcdApiWorld(StoreWorld):
    def __init__(self, seed: int, **options: Any) -> None:
        super().__init__(seed, **options)
        self.options['watch_progress_s'] = 0.7
        self._native = seed // 2 % 2
        """Which half of the clients keeps the store's own protocol."""

    def client(self, *, follow: bool = True) -> Any:
        if self.clients % 2 == self._native:
            return super().client(follow=follow)
        hosts = [machine.host.name for machine in self.machines]
        self.clients += 1
        env = self.world.host(f'client {self.clients - 1}').env
        return EtcdClient(self.rng.sample(hosts, len(hosts)), env, self.deadline_s)


def simulate(seed: int, seconds: float = 8.0, **options: Any) -> EtcdApiWorld:
    """One seeded run. Raises Violation, or what a member died of."""
    world = EtcdApiWorld(seed, **options)
    world.run(seconds)
    return world
