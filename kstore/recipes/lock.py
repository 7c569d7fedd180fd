"""The lock: a queue of keys below a prefix.

A waiter's key carries the revision at which it queued; the oldest key is the holder, and each waiter watches only the
one before it, so a release wakes one waiter and not all. A holder that dies loses its key with its lease.

A write can arrive after its call has timed out. So each acquisition creates its key anew, and each deletion compares
the key's mod revision: a late deletion cannot release a later acquisition.

etcd's clients add a slash to a lock's name, even if it ends with one, and see only the keys below that. Our key is
where they would put it. We wait for all keys below the name with one slash, which is where 0.9.0 puts its own.
"""

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any
from weakref import WeakKeyDictionary

from kcore.loggers import LibraryLogger
from kstore.errors import LeaseNotFound, StoreError
from kstore.model import RangeReply, Relation, SortOrder, SortTarget, Target, TxnReply, prefix_end
from kstore.recipes import keys
from kstore.recipes.lease import RETRY_S, HeldLease, LockLost, Work
from kstore.recipes.session import Session
from kstore.recipes.turns import Turns

log = LibraryLogger('kstore.recipes')

_ATTEMPTS: ContextVar[Mapping[Lock, int]] = ContextVar('attempts', default=MappingProxyType({}))
"""For each lock, the number of the running task's last attempt to acquire it. A new task inherits them."""


def queue_of(prefix: bytes) -> bytes:
    """What the keys of all contenders for a prefix begin with."""
    return prefix.rstrip(b'/') + b'/'


@dataclass(slots=True, kw_only=True)
class _Attempt:
    """One call that acquires a lock."""

    number: int
    inherited: int
    """The number of the attempt that its task had made or inherited before; 0 for none."""
    task: asyncio.Task[Any] | None
    is_block: bool
    lease: HeldLease
    turns: Turns
    key: bytes
    token: int = 0

    def serves(self, number: int) -> bool:
        """Whether a task may use this acquisition, if `number` is that of its own last attempt, or 0."""
        if number == self.number:
            return True
        if self.is_block:
            return False
        was_delegated = number == self.inherited and self.task is not None and self.task.done()
        return not number or was_delegated


class Lock:
    """Mutual exclusion under a prefix: `async with Lock(session, b'/locks/x') as token`. First come, first served.

    If the session is lost, the block is cancelled and raises LockLost. Tasks may share a lock or a session.
    The holder is the block's task, with the tasks that it starts in the block. After `acquire`, which has no block,
    it is also each task that has not contended itself.
    """

    def __init__(self, session: Session, prefix: bytes, value: bytes = b'') -> None:
        self._session = session
        self._client = session.client
        self._prefix = prefix
        self._queue = queue_of(prefix)
        self._value = value
        self._attempts = 0
        self._held: _Attempt | None = None
        self._blocks: list[Work] = []

    @property
    def key(self) -> bytes:
        return b'%b/%016x' % (self._prefix, self._session.lease)

    @property
    def token(self) -> int:
        """The fencing token, which grows from holder to holder. It is 0 unless the running task holds the lock."""
        held = self._own()
        return held.token if held is not None and held.lease.is_valid() else 0

    async def __aenter__(self) -> int:
        lease = self._session._held
        token = await self._acquire(self._value, is_block=True)
        self._blocks.append(Work(lease, f'holding {self._prefix!r}').__enter__())
        return token

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        task = asyncio.current_task()
        block = next((work for work in reversed(self._blocks) if work.task is task), self._blocks[-1])
        self._blocks.remove(block)
        try:
            block.__exit__(kind, error, traceback)
        finally:
            if self._held is not None and self._held.task is block.task:
                # The session goes on trying, and the block's own exception or cancellation matters more.
                with contextlib.suppress(StoreError) if error else contextlib.nullcontext():
                    await self._release(self._held)

    async def acquire(self) -> int:
        """Wait for our turn; returns the fencing token. Failing or cancelling gives the place up.

        Raises LockLost, and RuntimeError if the running task holds the lock already.
        """
        return await self._acquire(self._value, is_block=False)

    async def release(self) -> None:
        """Give the lock up, if the running task holds it. If that raises an error, the session goes on trying."""
        if (held := self._own()) is not None:
            await self._release(held)

    async def guard(self, operations: Sequence[Any]) -> TxnReply:
        """Do `operations` only if we still hold the lock, checked in the same transaction. Raises LockLost."""
        if token := self.token:
            reply = await self._client.txn([(self.key, None, Target.CREATE, Relation.EQUAL, token)], operations)
            if reply.succeeded:
                return reply
        await asyncio.sleep(0)  # a caller that retries at once must not block the loop, nor miss its cancellation
        raise LockLost(f'the lock {self._prefix!r} is not held by this task')

    def _own(self) -> _Attempt | None:
        """The present acquisition, if it is that of the running task."""
        held = self._held
        return held if held is not None and held.serves(_ATTEMPTS.get().get(self, 0)) else None

    async def _acquire(self, value: bytes, *, is_block: bool) -> int:
        doing = f'waiting for {self._prefix!r}'
        if self._session._turns.is_held_by_caller(self._queue) and self._session._held.is_valid():
            raise RuntimeError(f'this task already holds the lock {self._prefix!r}, which is not re-entrant')
        attempt = self._begin(is_block=is_block)
        has_turn = False
        try:
            await attempt.lease.require(doing)
            with Work(attempt.lease, doing):
                await attempt.turns.take(self._queue)
                has_turn = True
                attempt.token = await self._queue_up(attempt, value)
        except BaseException:
            if has_turn:
                attempt.turns.disown(self._queue)
                if (cleanup := self._abandon(attempt)) is not None:
                    await asyncio.wait([cleanup], timeout=self._client.deadline_s)
            raise
        self._held = attempt
        return attempt.token

    def _begin(self, *, is_block: bool) -> _Attempt:
        self._attempts += 1
        attempt = _Attempt(
            number=self._attempts,
            inherited=_ATTEMPTS.get().get(self, 0),
            task=asyncio.current_task(),
            is_block=is_block,
            lease=self._session._held,
            turns=self._session._turns,
            key=self.key,
        )
        _ATTEMPTS.set(WeakKeyDictionary({**_ATTEMPTS.get(), self: attempt.number}))
        return attempt

    async def _queue_up(self, attempt: _Attempt, value: bytes) -> int:
        """Create our key, and wait until it is the oldest. Returns its create revision."""
        try:
            while not (reply := await self._client.cas(attempt.key, 0, value, lease=attempt.lease.id)).succeeded:
                await keys.delete(self._client, attempt.key)  # a key that is taken over would repeat a token
        except LeaseNotFound as e:
            attempt.lease.lose('the store has ended the lease')
            raise attempt.lease.error(f'waiting for {self._prefix!r}') from e
        while (before := await self._before(reply.revision)).kvs:
            await keys.gone(self._client, before.kvs[0], before.revision)
        mine = (await self._client.get(attempt.key)).kv
        if mine is None or mine.create_revision != reply.revision:
            raise LockLost(f'the lease or the key has ended while waiting for {self._prefix!r}')
        return reply.revision

    async def _before(self, mine: int) -> RangeReply:
        """The waiter directly before ours in the lock's queue, if there is one."""
        return await self._client.range(
            self._queue,
            prefix_end(self._queue),
            limit=1,
            bounds=(0, 0, 0, mine - 1),
            sort=(SortTarget.CREATE, SortOrder.DESCEND),
        )

    async def _release(self, held: _Attempt) -> None:
        self._held = None
        held.turns.disown(self._queue)
        try:
            if held.lease.is_valid():
                with contextlib.suppress(LockLost), Work(held.lease, 'releasing'):  # the key then ends with the lease
                    await keys.delete(self._client, held.key, held.token)
        except BaseException:
            self._abandon(held)
            raise
        held.turns.pass_on(self._queue)

    def _abandon(self, attempt: _Attempt) -> asyncio.Task[None] | None:
        """Delete the key in the background, since it blocks all while its lease lives. Then pass the turn on."""
        if not attempt.lease.is_valid():
            attempt.turns.pass_on(self._queue)
            return None
        cleanup = attempt.lease.start('lock cleanup', self._delete_surely(attempt.key))
        cleanup.add_done_callback(lambda _: attempt.turns.pass_on(self._queue))
        return cleanup

    async def _delete_surely(self, key: bytes) -> None:
        while True:
            try:
                await self._client.settle()  # the write that creates the key may still be on its way
                await keys.delete(self._client, key)
            except StoreError as e:
                log.debug('the key of a lock was not deleted yet', err=str(e))
                await asyncio.sleep(RETRY_S)
            else:
                return
