"""The two stores behind one set of verbs, for the load generators.

The native protocol is loaded through its real client, with everything it does for a user (request ids, failover,
deadlines). etcd's protocol is loaded through `kcore.etcd.client`, which does nothing but send and receive, whichever
store serves it. `generator_us` shows the cost of each.
"""

import asyncio
import contextlib
import secrets
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Protocol, Self

from kcore.env import Env
from kcore.etcd import messages as pb
from kcore.etcd.client import Client, StreamingCall
from kcore.network.grpc.status import GrpcError
from kcore.network.tls import ClientTls
from kstore.client import StoreClient
from kstore.errors import Stopped, StoreError
from kstore.model import Event
from tests.lab.waiting import until

Endpoints = list[tuple[str, int]]
OnEvents = Callable[[Sequence[Any]], None]
ENV = Env.real()
PREFIX = f'/kubeling-bench-{secrets.token_hex(8)}/'.encode()
"""The random prefix of all keys of this run. In a store that the user runs, no other key is touched."""


class Driver(Protocol):
    """One connection to the leader, or to the only endpoint given."""

    endpoint: tuple[str, int]

    def put(self, key: bytes, value: bytes, *, lease: int = 0) -> Awaitable[object]: ...

    async def get(self, key: bytes, *, serializable: bool = False) -> int:
        """The key's mod revision; 0 without it."""

    async def cas(self, key: bytes, mod: int, value: bytes) -> tuple[bool, int]:
        """Compare and swap. Returns whether it succeeded, and if not, the current mod revision."""

    async def watch(self, key: bytes, on_events: OnEvents) -> None:
        """Returns once the watch is registered. `on_events` gets the events of each message."""

    def value_of(self, event: Any) -> bytes:
        """The value of an event."""

    def renewal(self, lease: int) -> Callable[[], Awaitable[object]]:
        """A function that renews the lease once."""

    async def grant(self, ttl_s: int) -> int:
        """Grant a lease, and return its id."""

    async def revoke(self, lease: int) -> None: ...

    async def close(self) -> None: ...


class KstoreDriver:
    """The driver for Kubeling's store, built on `kstore.client`."""

    def __init__(self, client: StoreClient) -> None:
        assert client.endpoint is not None
        self._client = client
        self.endpoint = client.endpoint
        self._errors: list[StoreError] = []
        """The errors that ended watches early."""
        self.put = client.put

    @classmethod
    async def open(cls, endpoints: Endpoints, tls: ClientTls = None) -> Self:
        client = StoreClient(endpoints, Env.real(), tls=tls, deadline_s=30.0)
        await client.start()
        await client.get(PREFIX, serializable=True)
        return cls(client)

    def _ended(self, error: StoreError) -> None:
        if not isinstance(error, Stopped):
            self._errors.append(error)

    async def get(self, key: bytes, *, serializable: bool = False) -> int:
        kv = (await self._client.get(key, serializable=serializable)).kv
        return kv.mod_revision if kv else 0

    async def cas(self, key: bytes, mod: int, value: bytes) -> tuple[bool, int]:
        reply = await self._client.cas(key, mod, value)
        return reply.succeeded, reply.kv.mod_revision if reply.kv else 0

    async def watch(self, key: bytes, on_events: OnEvents) -> None:
        stream = await self._client.watch(key, None, prev_kv=False).__aenter__()
        stream.follow(lambda batch: on_events(batch.events), self._ended)

    def value_of(self, event: Event) -> bytes:
        return event.kv.value

    def renewal(self, lease: int) -> Callable[[], Awaitable[object]]:
        return lambda: self._client.lease_keepalive(lease)

    async def grant(self, ttl_s: int) -> int:
        return await self._client.lease_grant(ttl_s)

    async def revoke(self, lease: int) -> None:
        await self._client.lease_revoke(lease)

    async def close(self) -> None:
        await self._client.close()
        if self._errors:
            raise self._errors[0]


class EtcdDriver:
    """The driver for etcd's protocol. Watches of one connection share one stream, as clientv3's do."""

    def __init__(self, client: Client, endpoint: tuple[str, int]) -> None:
        self._client = client
        self.endpoint = endpoint
        self._watch: StreamingCall | None = None
        self._created: deque[asyncio.Future[None]] = deque()
        self._watchers: list[OnEvents] = []
        """The callbacks by watch id, which etcd counts from 0 on each stream."""

    @classmethod
    async def open(cls, endpoints: Endpoints, tls: ClientTls = None) -> Self:
        endpoint = endpoints[0] if len(endpoints) == 1 else await etcd_leader(endpoints)
        return cls(await _connect(endpoint, tls), endpoint)

    def put(self, key: bytes, value: bytes, *, lease: int = 0) -> Awaitable[object]:
        return self._client.call('KV/Put', key=key, value=value, lease=lease)

    async def get(self, key: bytes, *, serializable: bool = False) -> int:
        return _mod_revision(await self._client.call('KV/Range', key=key, serializable=serializable))

    async def cas(self, key: bytes, mod: int, value: bytes) -> tuple[bool, int]:
        reply = await self._client.call(
            'KV/Txn',
            compare=[{'target': pb.Compare.MOD, 'key': key, 'mod_revision': mod}],
            success=[{'request_put': {'key': key, 'value': value}}],
            failure=[{'request_range': {'key': key}}],
        )
        return reply.succeeded, _mod_revision(reply.responses[0].response_range)

    async def watch(self, key: bytes, on_events: OnEvents) -> None:
        if self._watch is None:
            self._watch = self._client.stream('Watch/Watch')
            self._watch.call.on_message = self._watched
        self._watchers.append(on_events)
        created = asyncio.get_running_loop().create_future()
        self._created.append(created)
        self._watch.send(create_request={'key': key})
        await created

    def _watched(self, message: bytes) -> None:
        reply = pb.WatchResponse.FromString(message)
        events = reply.events
        if events:
            self._watchers[reply.watch_id](events)
        elif reply.created:
            self._created.popleft().set_result(None)

    def value_of(self, event: pb.Event) -> bytes:
        return bytes(event.kv.value)

    def renewal(self, lease: int) -> Callable[[], Awaitable[object]]:
        request = pb.LeaseKeepAliveRequest(ID=lease)
        stream = self._client.stream('Lease/LeaseKeepAlive')

        def renew() -> Awaitable[object]:
            stream.send(request)
            return stream.read()

        return renew

    async def grant(self, ttl_s: int) -> int:
        return int((await self._client.call('Lease/LeaseGrant', TTL=ttl_s)).ID)

    async def revoke(self, lease: int) -> None:
        await self._client.call('Lease/LeaseRevoke', ID=lease)

    async def close(self) -> None:
        self._client.close()


def _mod_revision(reply: pb.RangeResponse) -> int:
    return int(reply.kvs[0].mod_revision) if reply.kvs else 0


async def _connect(endpoint: tuple[str, int], tls: ClientTls) -> Client:
    return await Client.connect(ENV, *endpoint, tls=tls() if tls else None)


async def etcd_leads(endpoint: tuple[str, int], tls: ClientTls = None) -> bool:
    """Whether this member answers, and is the leader."""
    try:
        with contextlib.closing(await _connect(endpoint, tls)) as client:
            status = await client.call('Maintenance/Status')
    except OSError, GrpcError:
        return False
    return bool(status.leader == status.header.member_id)


async def etcd_leader(endpoints: Endpoints) -> tuple[str, int]:
    """The endpoint of the leader. Waits until there is one, at most 20 s."""

    async def leader() -> tuple[str, int] | None:
        for endpoint in endpoints:
            if await etcd_leads(endpoint):
                return endpoint
        return None

    return await until(leader, within_s=20, every_s=0.05, what="etcd's leader", failure=TimeoutError)


OPEN: dict[str, Callable[[Endpoints, ClientTls], Awaitable[Driver]]] = {
    'kubeling': KstoreDriver.open,
    'etcd': EtcdDriver.open,
}
"""Makes a driver by the kind of target."""
