"""`etcd://a,b,c`: a `Storage` over a `Keyspace`. Adds the prefix to keys and the offset to revisions."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import NoReturn
from urllib.parse import SplitResult

import structlog

from kapi.storage.base import (
    Batch,
    Change,
    Check,
    Compacted,
    Event,
    KeyExists,
    KeyMissing,
    Page,
    Replaced,
    StorageError,
    Versioned,
)
from kapi.storage.etcd import messages
from kapi.storage.etcd.client import LIST_S, Client
from kapi.storage.etcd.keyspace import Keyspace, KeyspaceState
from kapi.storage.etcd.settings import parse
from kapi.storage.leases import Leases
from kapi.storage.retry import delete_loop, update_loop
from kcore import tasks
from kcore.env import Env

log = structlog.get_logger('kapi.etcd')

COMPACT_S = 300.0
"""The interval of compactions, and the least history that one leaves.

It matches kube-apiserver's --etcd-compaction-interval.
"""
UNUSABLE = {'copying': 'are an unfinished copy; repeat `kctl store move`', 'left': 'have moved to another store'}


class EtcdStorage:
    def __init__(self, url: SplitResult, env: Env) -> None:
        self.settings = parse(url)
        self._env = env
        self.client = Client(self.settings, env)
        self.keyspace = Keyspace(self.client, self.settings, env)
        self._root = self.settings.prefix.encode()
        self._leases = Leases(self.client.lease_grant, env)
        self._nudged = asyncio.Event()
        self._tasks: tuple[asyncio.Task[NoReturn], ...] = ()

    async def start(self) -> None:
        while (state := await self.keyspace.load()) is None:
            if not self.settings.create:
                raise StorageError(
                    f'etcd has no cluster under {self.settings.prefix}; check the prefix, or restore etcd'
                )
            with contextlib.suppress(Replaced):  # another API server was first
                await self.keyspace.declare(KeyspaceState(uid=self._env.new_uid()))
        if state.phase in UNUSABLE:
            raise StorageError(f'the objects under {self.settings.prefix} in etcd {UNUSABLE[state.phase]}')
        self._tasks = self._tasks or (
            tasks.start_detached('etcd progress', self._advance_on_request()),
            tasks.start_detached('etcd compaction', self._compact_regularly()),
        )

    async def close(self) -> None:
        await tasks.stop(*self._tasks)
        self.client.close()

    async def get(self, key: str) -> Versioned:
        found = await self.client.range(self._key(key))
        if not found.items:
            raise KeyMissing(key)
        return self._versioned(found.items[0])

    async def list(self, prefix: str, *, rv: int = 0, limit: int = 0, after: str = '') -> Page:
        first = self._key(prefix)
        revision = rv and self._revision(rv)
        start = max(first, self._key(after) + b'\0')
        end = first + b'\xff'  # UTF-8 has no such byte
        found = await self.client.range(start, end, limit=limit, revision=revision, patience_s=LIST_S)
        items = [self._versioned(item) for item in found.items]
        return Page(items, rv or found.revision + self._offset, remaining=found.total - len(items))

    async def create(self, key: str, value: bytes, *, ttl_s: int = 0) -> Versioned:
        put = messages.put(self._key(key), value, await self._leases.lease(ttl_s))
        rv = await self._write_if(key, 0, put)
        if rv is None:
            raise KeyExists(key)
        return Versioned(key, value, rv)

    async def update(self, key: str, change: Change, *, ttl_s: int = 0, origin: Versioned | None = None) -> Versioned:
        async def put_if(seen: Versioned, value: bytes) -> int | None:
            put = messages.put(self._key(key), value, await self._leases.lease(ttl_s))
            return await self._write_if(key, seen.rv - self._offset, put)

        return await update_loop(key, change, origin, self.get, put_if)

    async def delete(self, key: str, *, check: Check | None = None, origin: Versioned | None = None) -> Versioned:
        async def delete_if(seen: Versioned) -> int | None:
            return await self._write_if(key, seen.rv - self._offset, messages.delete(self._key(key)))

        return await delete_loop(key, check, origin, self.get, delete_if)

    async def current_revision(self) -> int:
        return await self.keyspace.head() + self._offset

    async def watch(self, prefix: str, *, from_rv: int) -> AsyncIterator[Batch]:
        scope = self._key(prefix)
        after = self._revision(from_rv)
        try:
            async with contextlib.aclosing(self.keyspace.changes(after)) as watch:
                async for changes, is_resumed in watch:
                    events = [self._event(*change) for change in changes if change.now.key.startswith(scope)]
                    yield Batch(changes[-1].now.revision + self._offset, events, is_resumed)
        except Compacted as e:
            raise Compacted(oldest=e.oldest + self._offset) from e

    def nudge(self) -> None:
        self._nudged.set()

    async def compacts(self) -> bool:
        """Whether this server compacts etcd. That drops the history of all keys, including those of other programs."""
        mode = self.settings.compact
        return mode == 'always' or (mode == 'auto' and await self.keyspace.is_alone())

    async def _advance_on_request(self) -> NoReturn:
        """Commit an empty transaction at each `nudge`. That brings all watches past the revisions of other programs."""
        while True:
            await self._nudged.wait()
            self._nudged.clear()
            try:
                await self.keyspace.commit(b'')
            except StorageError as e:
                log.warning('watch of etcd was not advanced', err=str(e))

    async def _compact_regularly(self) -> NoReturn:
        earlier = 0
        while True:
            await asyncio.sleep(COMPACT_S)
            try:
                if earlier and await self.compacts():
                    with contextlib.suppress(Compacted):  # another client was first
                        await self.client.compact(earlier)
                earlier = await self.keyspace.head()
            except StorageError as e:
                log.warning('etcd was not compacted', err=str(e))

    @property
    def _offset(self) -> int:
        assert self.keyspace.state is not None, 'not started'
        return self.keyspace.state.offset

    def _key(self, key: str) -> bytes:
        return self._root + key.encode()

    def _revision(self, rv: int) -> int:
        oldest = self.keyspace.floor + self._offset
        if rv < oldest:
            raise Compacted(oldest=oldest)
        return rv - self._offset

    async def _write_if(self, key: str, revision: int, operation: bytes) -> int | None:
        written = await self.keyspace.commit(messages.unchanged(self._key(key), revision) + operation)
        return written and written + self._offset

    def _versioned(self, item: messages.KeyValue) -> Versioned:
        return Versioned(item.key[len(self._root) :].decode(), item.value, item.revision + self._offset)

    def _event(self, now: messages.KeyValue, before: messages.KeyValue | None) -> Event:
        item = self._versioned(now)
        if now.version == 1:
            return Event(item.key, item.rv, item.value, None)
        if before is None:
            raise Compacted(oldest=now.revision)
        return Event(item.key, item.rv, now.value if now.version else before.value, before.value, not now.version)
