"""The two stores behind one set of verbs, for the load generators.

Kubeling is loaded through its real client, with everything it does for a user (request ids, failover, deadlines); etcd
through `bench.grpc`, which does nothing but send and receive. So the generator's cost counts against Kubeling, and
`generator_us` shows how much.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Protocol, Self

from bench.grpc import Channel, GrpcError, integer, part
from kcore.env import Env
from kcore.protobuf import message
from kstore.client import StoreClient
from kstore.errors import Stopped, StoreError
from kstore.model import Event

Endpoints = list[tuple[str, int]]
OnEvents = Callable[[Sequence[Any]], None]
VALUE_BYTES = 256


class Driver(Protocol):
    """One connection to the leader, or to the only endpoint given."""

    endpoint: tuple[str, int]

    async def put(self, key: bytes, value: bytes) -> object: ...

    async def get(self, key: bytes, *, serializable: bool = False) -> int:
        """The key's mod revision; 0 without it."""

    async def cas(self, key: bytes, mod: int, value: bytes) -> tuple[bool, int]:
        """Compare and swap. Returns whether it succeeded, and if not, the current mod revision."""

    async def watch(self, key: bytes, on_events: OnEvents) -> None:
        """Returns once the watch is registered. `on_events` gets the events of each message."""

    def value_of(self, event: Any) -> bytes:
        """The value of an event, which must have VALUE_BYTES."""

    async def lease(self, ttl_s: int) -> Callable[[], Awaitable[object]]:
        """Grant a lease, and return a function that renews it once."""

    async def close(self) -> None: ...


class KstoreDriver:
    """The driver for Kubeling's store, built on `kstore.client`."""

    def __init__(self, client: StoreClient) -> None:
        assert client.endpoint is not None
        self._client, self.endpoint = client, client.endpoint
        self._errors: list[StoreError] = []
        """What ended watches before their time."""
        self.put = client.put

    @classmethod
    async def open(cls, endpoints: Endpoints) -> Self:
        client = StoreClient(endpoints, Env.real(), deadline_s=30.0)
        await client.start()
        await client.get(b'ready', serializable=True)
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

    async def lease(self, ttl_s: int) -> Callable[[], Awaitable[object]]:
        number = await self._client.lease_grant(ttl_s)
        return lambda: self._client.lease_keepalive(number)

    async def close(self) -> None:
        await self._client.close()
        if self._errors:
            raise self._errors[0]


class EtcdDriver:
    """The driver for etcd, built on `bench.grpc`. Watches of one connection share one stream, as clientv3's do."""

    def __init__(self, channel: Channel, endpoint: tuple[str, int]) -> None:
        self._channel, self.endpoint = channel, endpoint
        self._watch: Callable[[bytes], None] | None = None
        self._created: list[asyncio.Future[None]] = []
        self._watchers: list[OnEvents] = []
        """The callbacks by watch id, which etcd counts from 0 on each stream."""

    @classmethod
    async def open(cls, endpoints: Endpoints) -> Self:
        endpoint = endpoints[0] if len(endpoints) == 1 else await etcd_leader(endpoints)
        return cls(await Channel.open(*endpoint), endpoint)

    async def put(self, key: bytes, value: bytes) -> object:
        return await self._channel.unary('/etcdserverpb.KV/Put', message((1, key), (2, value)))

    async def get(self, key: bytes, *, serializable: bool = False) -> int:
        reply = await self._channel.unary('/etcdserverpb.KV/Range', message((1, key), (7, int(serializable))))
        return integer(part(reply, 2), 3)

    async def cas(self, key: bytes, mod: int, value: bytes) -> tuple[bool, int]:
        compare = message((2, 2), (3, key), (6, mod))  # target MOD, relation EQUAL
        success = message((2, message((1, key), (2, value))))
        failure = message((1, message((1, key))))
        reply = await self._channel.unary('/etcdserverpb.KV/Txn', message((1, compare), (2, success), (3, failure)))
        if integer(reply, 2):
            return True, 0
        return False, integer(part(part(part(reply, 3), 1), 2), 3)

    async def watch(self, key: bytes, on_events: OnEvents) -> None:
        if self._watch is None:
            self._watch = self._channel.stream('/etcdserverpb.Watch/Watch', self._watched)
        assert len(self._watchers) < 128, 'a watch id is read as one byte'
        self._watchers.append(on_events)
        created: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._created.append(created)
        self._watch(message((1, message((1, key)))))
        await created

    def _watched(self, reply: bytes) -> None:
        """Cut a WatchResponse (header, watch id unless 0, events) into events without decoding them."""
        size = len(reply)
        if size < VALUE_BYTES:
            if integer(reply, 3):
                self._created.pop(0).set_result(None)
            return
        at, watch, events = 2 + reply[1], 0, []
        if reply[at] == 2 << 3:
            watch, at = reply[at + 1], at + 2
        while at < size:  # a tag, two bytes of length, and an event that ends with its value
            at += 3 + (reply[at + 1] & 0x7F | reply[at + 2] << 7)
            events.append(reply[at - VALUE_BYTES : at])
        self._watchers[watch](events)

    def value_of(self, event: bytes) -> bytes:
        return event

    async def lease(self, ttl_s: int) -> Callable[[], Awaitable[object]]:
        number = integer(await self._channel.unary('/etcdserverpb.Lease/LeaseGrant', message((1, ttl_s))), 2)
        waiting: list[asyncio.Future[bytes]] = []
        loop = asyncio.get_running_loop()
        send = self._channel.stream('/etcdserverpb.Lease/LeaseKeepAlive', lambda m: waiting.pop().set_result(m))
        request = message((1, number))

        def renew() -> asyncio.Future[bytes]:
            future: asyncio.Future[bytes] = loop.create_future()
            waiting.append(future)
            send(request)
            return future

        return renew

    async def close(self) -> None:
        self._channel.close()


async def etcd_leader(endpoints: Endpoints) -> tuple[str, int]:
    """The endpoint of the leader. Waits until there is one, at most 20 s."""
    async with asyncio.timeout(20):
        while True:
            for endpoint in endpoints:
                try:
                    channel = await Channel.open(*endpoint)
                    status = await channel.unary('/etcdserverpb.Maintenance/Status', b'')
                    channel.close()
                except (OSError, GrpcError):
                    continue
                if integer(status, 4) and integer(status, 4) == integer(part(status, 1), 2):
                    return endpoint
            await asyncio.sleep(0.05)


OPEN: dict[str, Callable[[Endpoints], Awaitable[Driver]]] = {'kubeling': KstoreDriver.open, 'etcd': EtcdDriver.open}
"""Makes a driver by the kind of target."""
