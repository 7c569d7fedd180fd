"""`kstore://host:port,host:port`: the replicated store. The only module of kapi that knows it.

Query parameters: `ca`, `cert`, `key` (paths) for TLS; `deadline_s` for the longest time of one call; `cluster`
for the name that the members must have.
"""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from urllib.parse import SplitResult, parse_qs

from kapi.storage.base import (
    USES_RESERVE,
    Batch,
    Change,
    Check,
    Compacted,
    Event,
    FutureRevision,
    KeyExists,
    KeyMissing,
    Page,
    Replaced,
    StorageError,
    StorageFull,
    StorageUnavailable,
    ValueTooLarge,
    Versioned,
)
from kapi.storage.leases import Leases
from kapi.storage.retry import delete_loop, update_loop
from kcore.env import Env
from kcore.ip import split_address
from kcore.network.tls import Identity
from kstore import errors
from kstore.client import StoreClient, WatchStream, prefix_end
from kstore.model import Do, KeyValue, PutFlag, Relation, Target

TRANSFER_S = 55.0
"""How much longer a call may take while large objects cross a slow link. An API request ends after 60 s anyway."""
REPORT_S = 1.0
"""A member that takes longer to send its status is reported as unreachable."""
REPORTED = (
    'member', 'role', 'term', 'leader', 'voters', 'last_index', 'commit_index', 'applied_index', 'revision',
    'db_used_bytes', 'alarms', 'elections', 'address', 'error',
)  # fmt: skip


class _Translation:
    """Raises the store's errors as those of a `Storage`."""

    def __enter__(self) -> None: ...

    def __exit__(self, _kind: object, e: BaseException | None, _traceback: object) -> None:
        match e:
            case None:
                return
            case errors.Compacted():
                raise Compacted(str(e), oldest=e.compact_revision) from e
            case errors.FutureRevision():
                raise FutureRevision(str(e)) from e
            case errors.NoSpace():
                raise StorageFull(str(e)) from e
            case errors.TooLarge():
                raise ValueTooLarge(str(e)) from e
            case errors.Timeout() | errors.SessionExpired():
                why = f'the store did not answer in time: {e}; it needs a majority of its members'
                raise StorageUnavailable(why) from e
            case errors.StoreError():
                raise (StorageUnavailable if e.retriable else StorageError)(f'{type(e).__name__}: {e}') from e


_translated = _Translation()


class KstoreStorage:
    """A `Storage` over one store client."""

    def __init__(self, url: SplitResult, env: Env) -> None:
        query = {k: v[0] for k, v in parse_qs(url.query).items()}
        endpoints = [split_address(part) for part in url.netloc.split(',') if part]
        tls = _identity(query, env).client if 'ca' in query else None
        deadline_s = float(query.get('deadline_s', '5'))
        discover = query.get('discover') == 'true'
        self.client = StoreClient(
            endpoints, env, tls=tls, deadline_s=deadline_s, discover=discover, cluster=query.get('cluster', '')
        )
        self.client.transfer_s = TRANSFER_S
        self._leases = Leases(self.client.lease_grant, env)
        self._streams: list[WatchStream] = []
        self._started = False
        self._watched = 0
        """The highest revision that a watch has delivered."""
        self._setback = ''
        """How the store has gone back; empty while it has not."""

    async def start(self) -> None:
        if not self._started:
            await self.client.start()
            self._started = True

    async def close(self) -> None:
        await self.client.close()

    async def get(self, key: str) -> Versioned:
        with _translated:
            reply = await self.client.get(key.encode())
        if reply.kv is None:
            raise KeyMissing(key)
        return _versioned(reply.kv)

    async def list(self, prefix: str, *, rv: int = 0, limit: int = 0, after: str = '') -> Page:
        start = after.encode() + b'\x00' if after else prefix.encode()
        with _translated:
            reply = await self.client.range(start, prefix_end(prefix.encode()), limit=limit, revision=rv)
        items = [_versioned(kv) for kv in reply.kvs]
        return Page(items, rv or reply.revision, remaining=max(0, reply.count - len(items)) if reply.more else 0)

    async def create(self, key: str, value: bytes, *, ttl_s: int = 0) -> Versioned:
        with _translated:
            reply = await self.client.cas(key.encode(), 0, value, lease=await self._leases.lease(ttl_s))
        if not reply.succeeded:
            raise KeyExists(key)
        return Versioned(key, value, reply.revision)

    async def update(self, key: str, change: Change, *, ttl_s: int = 0, origin: Versioned | None = None) -> Versioned:
        async def put_if(seen: Versioned, value: bytes) -> int | Versioned | None:
            with _translated:
                lease = await self._leases.lease(ttl_s)
                if USES_RESERVE.get():
                    unchanged = (key.encode(), None, Target.MOD, Relation.EQUAL, seen.rv)
                    done = await self.client.txn([unchanged], [(Do.PUT, key.encode(), value, lease, PutFlag.RESERVE)])
                    return done.revision if done.succeeded else None
                reply = await self.client.cas(key.encode(), seen.rv, value, lease=lease)
            return reply.revision if reply.succeeded else reply.kv and _versioned(reply.kv)

        return await update_loop(key, change, origin, self.get, put_if)

    async def delete(self, key: str, *, check: Check | None = None, origin: Versioned | None = None) -> Versioned:
        async def delete_if(seen: Versioned) -> int | None:
            with _translated:
                reply = await self.client.cad(key.encode(), seen.rv)
            return reply.revision if reply.succeeded else None

        return await delete_loop(key, check, origin, self.get, delete_if)

    async def current_revision(self) -> int:
        watched = self._watched
        with _translated:
            revision = await self.client.revision()
        if revision < watched and not self._setback:
            self._setback = f'the store went back from revision {watched} to {revision}, as after a disk image'
            for stream in self._streams:
                stream.close()  # it would be silent until the store has reached its revision again
        self._refuse_after_setback()
        return revision

    def _refuse_after_setback(self) -> None:
        if self._setback:
            raise Replaced(self._setback)

    async def watch(self, prefix: str, *, from_rv: int) -> AsyncIterator[Batch]:
        self._refuse_after_setback()
        start = prefix.encode()
        with _translated:
            watch = self.client.watch(start, prefix_end(start), revision=from_rv + 1, progress=True)
            async with watch as stream:
                self._streams.append(stream)
                try:
                    async for batch in stream:
                        self._watched = max(self._watched, batch.revision)
                        events = [_event(e.type, e.kv, e.prev) for e in batch.events]
                        yield Batch(batch.revision, events, stream.has_lost_connection)
                finally:
                    self._streams.remove(stream)

    def nudge(self) -> None:
        for stream in self._streams:
            self.client.request_progress(stream)


def _versioned(kv: KeyValue) -> Versioned:
    return Versioned(kv.key.decode(), kv.value, kv.mod_revision)


def _event(kind: str, kv: KeyValue, prev: KeyValue | None) -> Event:
    before = prev.value if prev is not None else None
    if kind == 'delete':
        return Event(kv.key.decode(), kv.mod_revision, before or b'', before, deleted=True)
    return Event(kv.key.decode(), kv.mod_revision, kv.value, before)


class Members:
    """Asks each member for its own status, over connections of its own. The URL of another driver has no members."""

    def __init__(self, url: SplitResult, env: Env) -> None:
        query = {k: v[0] for k, v in parse_qs(url.query).items()}
        self._env = env
        self._addresses = [part for part in url.netloc.split(',') if part and url.scheme == 'kstore']
        self._tls = _identity(query, env).client if self._addresses and 'ca' in query else None
        self._discover = query.get('discover') == 'true'
        self._clients: dict[str, StoreClient] = {}

    async def reports(self) -> list[dict[str, Any]]:
        found = await asyncio.gather(*map(self._status, self._addresses))
        latest = max(found, key=lambda status: status.get('applied_index', -1), default=None)
        if self._discover and latest:
            ids = [*latest.get('voters', ()), *latest.get('learners', ())]
            if ids:
                current = [address for member, address in latest['members'].items() if member in ids]
                if current != self._addresses:
                    self._addresses = current
                    found = await asyncio.gather(*map(self._status, current))
        return [{name: status[name] for name in REPORTED if name in status} for status in found]

    async def _status(self, address: str) -> dict[str, Any]:
        if address not in self._clients:
            self._clients[address] = StoreClient(
                [split_address(address)], self._env, tls=self._tls, deadline_s=REPORT_S, follow_leader=False
            )
            await self._clients[address].start()
        try:
            return {'address': address, **await self._clients[address].status()}
        except errors.StoreError as e:
            return {'address': address, 'error': str(e)}

    async def aclose(self) -> None:
        for client in self._clients.values():
            await client.close()


def _identity(query: dict[str, str], env: Env) -> Identity:
    """The TLS identity that the URL's query names. Raises BadCertificate."""
    pair = (Path(query['cert']), Path(query.get('key', query['cert']))) if 'cert' in query else None
    return Identity(env, pair, (Path(query['ca']),))
