"""Lock, election and barrier over the store's own verbs: leases, compare-and-swap, watches.

A waiter's key carries the revision at which it queued; the oldest key is the holder, and each waiter watches only the
one before it, so a release wakes one waiter and not all. A holder that dies loses its key with its lease.

A lock alone does not make a slow holder harmless: it may still act after its lease has run out. So the lock gives out a
*fencing token*, a number that only grows from holder to holder. Hand it to whatever the lock guards, which refuses
smaller ones; for keys of this store, `guard` does it: a write in the same transaction as a check that the lock is
still held.

A write can arrive after its call has timed out. So each acquisition writes its key, and each deletion compares the
key's mod revision: a late deletion cannot release a later acquisition.

Source: etcd client/v3/concurrency; Kleppmann, "How to do distributed locking" (2016).
"""

import asyncio
from collections.abc import AsyncIterator, Coroutine, Sequence
from typing import Any, Self

from kcore.loggers import LibraryLogger
from kcore.tasks import start_detached, stop
from kstore.client import StoreClient
from kstore.errors import Compacted, StoreError
from kstore.model import Do, KeyValue, RangeReply, Relation, SortOrder, SortTarget, Target, TxnReply, prefix_end

log = LibraryLogger('kstore.recipes')

NEVER = (1 << 63) - 1
"""A revision that no key has."""
TTL_S = 10
"""The default time to live of a session's lease."""
_RETRY_S = 0.25
"""The pause between two attempts to delete a key that was given up."""


class LockLost(StoreError):
    """The lease ended: another client may hold the lock."""


class _Cleanup:
    """Deletes the keys of failed acquisitions and releases, which would block all waiters while their lease lives."""

    def __init__(self, client: StoreClient) -> None:
        self._client = client
        self._tasks: dict[bytes, asyncio.Task[None]] = {}
        self._is_closed = False

    def begin(self, key: bytes) -> asyncio.Task[None]:
        """Delete a key in the background, however long the store is unavailable."""
        if key not in self._tasks:
            self._tasks[key] = start_detached('lock cleanup', self._run(key))
        return self._tasks[key]

    async def cancel(self, key: bytes) -> None:
        await stop(self._tasks.pop(key, None))

    async def close(self) -> None:
        """Stop deleting, because the keys end with their lease."""
        self._is_closed = True
        await stop(*self._tasks.values())

    async def _run(self, key: bytes) -> None:
        while not self._is_closed:
            try:
                await self._client.settle()  # the write that creates the key may still be on its way
                await _delete(self._client, key, 0)
            except StoreError as e:
                log.debug('the key of a lock was not deleted yet', err=str(e))
                await asyncio.sleep(_RETRY_S)
            else:
                del self._tasks[key]
                return


class Session:
    """A lease that is kept alive while the session is open. When it ends, every key attached to it is deleted."""

    def __init__(self, client: StoreClient, ttl_s: int = TTL_S) -> None:
        self.client = client
        self.lease = 0
        self.lost = asyncio.Event()
        """Set when the lease has ended while the session was open."""
        self._ttl_s = ttl_s
        self._keeper: asyncio.Task[None] | None = None
        self._cleanup = _Cleanup(client)

    async def __aenter__(self) -> Self:
        self.lease = await self.client.lease_grant(self._ttl_s)
        self._keeper = start_detached('lease keeper', self._keep())
        return self

    async def __aexit__(self, *exc: object) -> None:
        await stop(self._keeper)
        await self._cleanup.close()
        if not self.lost.is_set():
            await self.client.lease_revoke(self.lease)

    async def until_lost(self, work: Coroutine[Any, Any, None]) -> None:
        """Do `work`, and give it up when the lease ends."""
        loss = start_detached('lease loss', self.lost.wait())
        task = start_detached('until lost', work)
        try:
            await asyncio.wait((task, loss), return_when=asyncio.FIRST_COMPLETED)
        finally:
            await stop(loss, task)

    async def _keep(self) -> None:
        while not self.lost.is_set():
            try:
                async with asyncio.timeout(self._ttl_s / 3):
                    await self.lost.wait()
            except TimeoutError:
                if not await self._alive():
                    self.lost.set()

    async def _alive(self) -> bool:
        try:
            return bool(await self.client.lease_keepalive(self.lease))
        except StoreError:  # no answer: only the store knows whether the lease still lives
            return True


class Lock:
    """Mutual exclusion under a prefix: `async with Lock(session, b'/locks/x') as token`. First come, first served."""

    def __init__(self, session: Session, prefix: bytes, value: bytes = b'') -> None:
        self._session = session
        self._client = session.client
        self._prefix = prefix.rstrip(b'/') + b'/'
        self._value = value
        self._cleanup = session._cleanup
        self.key = self._prefix + b'%016x' % session.lease
        self.token = 0
        """Fencing token of the holder: grows from holder to holder. 0 while we do not hold the lock."""

    async def __aenter__(self) -> int:
        return await self.acquire()

    async def __aexit__(self, *exc: object) -> None:
        await self.release()

    async def acquire(self) -> int:
        """Wait for our turn; returns the fencing token. Raises LockLost. Failing or cancelling gives the place up."""
        try:
            await self._cleanup.cancel(self.key)
            mine = await self._enter()
            while (before := await self._before(mine)).kvs:
                await self._session.until_lost(_gone(self._client, before.kvs[0], before.revision))
                if self._session.lost.is_set():
                    raise LockLost(f'the lease ran out while waiting for {self._prefix!r}')
            held = (await self._client.get(self.key)).kv
        except BaseException:
            self.token = 0
            await asyncio.wait([self._cleanup.begin(self.key)], timeout=self._client.deadline_s)
            raise
        if held is None or held.create_revision != mine:
            raise LockLost(f'the lease ran out while waiting for {self._prefix!r}')
        self.token = mine
        return mine

    async def release(self) -> None:
        """Give the lock up. If that raises an error, the session goes on trying."""
        token, self.token = self.token, 0
        try:
            await _delete(self._client, self.key, token)
        except BaseException:
            self._cleanup.begin(self.key)
            raise

    async def guard(self, operations: Sequence[Any]) -> TxnReply:
        """Do `operations` only if we still hold the lock, checked in the same transaction. Raises LockLost."""
        reply = await self._client.txn(
            [(self.key, None, Target.CREATE, Relation.EQUAL, self.token or NEVER)], operations
        )
        if not reply.succeeded:
            raise LockLost(f'the lock {self._prefix!r} is not held any more')
        return reply

    async def _enter(self) -> int:
        """Write our key, even if an earlier acquisition has left it, and return its create revision."""
        found: KeyValue | None = None
        while True:
            expected = found.mod_revision if found else 0
            reply = await self._client.cas(self.key, expected, self._value, lease=self._session.lease)
            if reply.succeeded:
                return found.create_revision if found else reply.revision
            found = reply.kv

    async def _before(self, mine: int) -> RangeReply:
        """The waiter directly before ours in the lock's queue, if there is one."""
        return await self._client.range(
            self._prefix,
            prefix_end(self._prefix),
            limit=1,
            bounds=(0, 0, 0, mine - 1),
            sort=(SortTarget.CREATE, SortOrder.DESCEND),
        )


class Election:
    """One leader among candidates; all clients can read its value."""

    def __init__(self, session: Session, prefix: bytes) -> None:
        self._session = session
        self._client = session.client
        self._prefix = prefix
        self._lock: Lock | None = None

    async def campaign(self, value: bytes) -> int:
        """Wait until we lead; returns the fencing token of this leadership. Raises LockLost."""
        self._lock = Lock(self._session, self._prefix, value)
        return await self._lock.acquire()

    async def proclaim(self, value: bytes) -> None:
        """Change our value while we lead. Raises LockLost."""
        if self._lock is None:
            raise LockLost('not a leader')
        await self._lock.guard([(Do.PUT, self._lock.key, value, self._session.lease)])

    async def resign(self) -> None:
        if self._lock is not None:
            await self._lock.release()
            self._lock = None

    async def leader(self) -> KeyValue | None:
        """The leader's key and value; None when there is none."""
        stem = self._prefix.rstrip(b'/') + b'/'
        reply = await self._client.range(stem, prefix_end(stem), limit=1, sort=(SortTarget.CREATE, SortOrder.ASCEND))
        return reply.kvs[0] if reply.kvs else None

    async def observe(self) -> AsyncIterator[KeyValue]:
        """Each new leader or value, beginning with the present one. Raises Compacted when too far behind."""
        stem = self._prefix.rstrip(b'/') + b'/'
        shown: KeyValue | None = None
        async with self._client.watch(stem, prefix_end(stem), prev_kv=False) as stream:
            while True:
                now = await self.leader()
                if now is not None and now != shown:
                    shown = now
                    yield now
                await anext(stream)


class Barrier:
    """A barrier at which clients wait until a key is deleted."""

    def __init__(self, client: StoreClient, key: bytes) -> None:
        self._client = client
        self._key = key

    async def hold(self) -> None:
        """Close the barrier; closing a closed one is fine."""
        await self._client.cas(self._key, 0, b'')

    async def release(self) -> None:
        await self._client.delete(self._key)

    async def wait(self) -> None:
        """Return once the barrier is open."""
        reply = await self._client.get(self._key)
        if reply.kv is not None:
            await _gone(self._client, reply.kv, reply.revision)


async def _delete(client: StoreClient, key: bytes, mod_revision: int) -> None:
    """Delete the present version of a key, and never a later one. `mod_revision` is a guess, which saves a read."""
    while True:
        reply = await client.cad(key, mod_revision)
        if reply.succeeded or reply.kv is None:
            return
        mod_revision = reply.kv.mod_revision


async def _gone(client: StoreClient, kv: KeyValue, revision: int) -> None:
    """Wait until the key of `kv` is deleted. It is known to have existed at `revision`."""
    while True:
        try:
            async with client.watch(kv.key, None, revision=revision + 1, prev_kv=False) as stream:
                async for batch in stream:
                    if any(event.type == 'delete' for event in batch.events):
                        return
        except Compacted:  # we were out of reach for as long as history is kept
            reply = await client.get(kv.key)
            if reply.kv is None or reply.kv.create_revision != kv.create_revision:
                return
            revision = reply.revision
