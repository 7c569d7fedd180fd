"""Renews a lease, and stops the work that relies on it before the store can end it.

The store ends no lease within its time to live (TTL) from the request of a renewal that it has acknowledged. So the
holder counts from the moment at which it sent that request, by its own clock, and needs no word from the store.

The timer's callback cancels the work itself. When a frozen process wakes, the event loop runs the overdue timers before
the tasks that they or the sockets wake. So a task that was waiting gets its cancellation, and runs no further step.

Source: `deadlineLoop` of etcd's client/v3/lease.go; differs: that counts from the response, and leaves no margin.
"""

import asyncio
from collections.abc import Coroutine
from typing import Any, Self

from kcore.loggers import LibraryLogger
from kcore.tasks import set_within, start_detached, stop
from kstore.client import StoreClient
from kstore.errors import LeaseNotFound, Stopped, StoreError
from kstore.mvcc.lease import TTL_S_MIN

log = LibraryLogger('kstore.recipes')

RENEW_FRACTION = 0.2
"""The part of the TTL after which a lease is renewed. With the margin, that leaves 0.7 of it for a failover."""
MARGIN_FRACTION = 0.1
"""The last part of the TTL, in which the lease already counts as lost. It is the time that work has to stop."""
LEAVE_LOST_S = 0.5
"""The longest wait for the revocation of a lost lease when it is closed. The store is probably out of reach."""
RETRY_S = 0.05
"""The pause after a failed call. The client has already retried that call until its deadline."""


class LockLost(StoreError):
    """The session is lost, or the lock is not held: another contender may be at work."""


class HeldLease:
    """A lease from its grant to its revocation. Once it has ended, by a loss or by `close`, it is never valid again."""

    def __init__(self, client: StoreClient, ttl_s: int, lost: asyncio.Event) -> None:
        self.id = 0
        self._client = client
        self._now = client._env.clock.monotonic
        self._ttl_s = max(ttl_s, TTL_S_MIN)
        self._lost = lost
        self._renewed_at = float('-inf')
        """When the grant or the last acknowledged renewal was sent."""
        self._timer: asyncio.TimerHandle | None = None
        self._ending = 'the session is not open'
        """Why the lease is not valid; empty while it is."""
        self._work: list[Work] = []
        self._is_idle = asyncio.Event()
        self._is_closed = asyncio.Event()
        self._chores: set[asyncio.Task[None]] = set()
        self._revocation: asyncio.Task[None] | None = None

    async def open(self) -> None:
        """Have the lease granted, and begin to renew it. Raises StoreError."""
        sent_at = self._now()
        self.id = await self._client.lease_grant(self._ttl_s)
        # A grant that has waited for an election would leave little time, or none.
        now = self._now()
        if now > sent_at + RENEW_FRACTION * self._ttl_s and await self._client.lease_keepalive(self.id):
            sent_at = now
        self._ending = ''
        self._extend(sent_at)
        self.start('lease keeper', self._keep())
        self.start('lease loss', self._heed_event())

    async def close(self) -> None:
        """Stop the work, and wait for the revocation for a limited time. It then goes on in the background."""
        limit_s = self._ttl_s if self.is_valid() else LEAVE_LOST_S
        self._end('the session was closed')
        self._is_closed.set()
        await stop(*self._chores)
        if self._revocation is not None:
            await asyncio.wait([self._revocation], timeout=min(limit_s, self._client.deadline_s))

    def is_valid(self) -> bool:
        """Whether the lease certainly lives. This reads the clock, because a blocked event loop runs no timer."""
        if self._lost.is_set() or self._now() >= self._deadline:
            self._expire()
        return not self._ending

    async def require(self, doing: str) -> None:
        """Raise LockLost unless the lease is valid."""
        if not self.is_valid():
            await asyncio.sleep(0)  # a caller that retries at once must not block the loop, nor miss its cancellation
            raise self.error(doing)

    def error(self, doing: str) -> LockLost:
        return LockLost(f'{self._ending} while {doing}')

    def lose(self, why: str) -> None:
        """End the lease, and set the event of its loss. Does nothing if it has ended."""
        if not self._ending:
            log.warning('session lost', lease=self.id, err=why)
            self._end(why)
            self._lost.set()

    def start(self, name: str, chore: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a task that is cancelled when the lease ends."""
        task = start_detached(name, chore)
        self._chores.add(task)
        task.add_done_callback(self._chores.discard)
        return task

    def add(self, work: Work) -> None:
        self._work.append(work)

    def remove(self, work: Work) -> None:
        self._work.remove(work)
        if self._ending and not self._work:
            self._is_idle.set()

    @property
    def _deadline(self) -> float:
        return self._renewed_at + (1 - MARGIN_FRACTION) * self._ttl_s

    def _extend(self, sent_at: float) -> None:
        self._renewed_at = sent_at
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(self._deadline - self._now(), self._expire)

    def _expire(self) -> None:
        self.lose(f'the lease of {self._ttl_s} s was not renewed in time')

    def _end(self, why: str) -> None:
        if self._ending:
            return
        self._ending = why
        assert self._timer is not None
        self._timer.cancel()
        for work in self._work:
            work.cancel()
        for chore in self._chores:
            chore.cancel()
        self._revocation = start_detached('lease revocation', self._revoke())

    async def _heed_event(self) -> None:
        await self._lost.wait()
        self.lose('the lease was given up')

    async def _keep(self) -> None:
        """Renew the lease. If a member is silent or has no leader, the client takes the call to another one."""
        while True:
            await asyncio.sleep(self._renewed_at + RENEW_FRACTION * self._ttl_s - self._now())
            sent_at = self._now()
            try:
                lives = await self._client.lease_keepalive(self.id)
            except StoreError as e:
                log.debug('a lease was not renewed yet', err=str(e))
                await asyncio.sleep(RETRY_S)
                continue
            if not lives:
                self.lose('the store has ended the lease')
                return
            self._extend(sent_at)

    async def _revoke(self) -> None:
        """Revoke the lease once the work has stopped. Without a quorum, the store would keep it for another TTL."""
        await set_within(self._is_closed, MARGIN_FRACTION * self._ttl_s)  # for work that heeds the event by itself
        if self._work:
            await self._is_idle.wait()
        while True:
            try:
                await self._client.lease_revoke(self.id)
            except LeaseNotFound:
                return
            except StoreError as e:
                log.debug('a lease was not revoked yet', err=str(e))
                if isinstance(e, Stopped) and self._client._closed:
                    return
                await asyncio.sleep(RETRY_S)
            else:
                return


class Work:
    """A block that relies on a valid lease.

    The lease's end cancels it, and it then raises LockLost, as `asyncio.timeout` raises TimeoutError. It also raises
    that if it finishes after the lease's end, because it may not have been alone.
    """

    def __init__(self, lease: HeldLease, doing: str) -> None:
        task = asyncio.current_task()
        assert task is not None
        self.task = task
        self._lease = lease
        self._doing = doing
        self._requests = task.cancelling()
        self._is_cancelled = False

    def __enter__(self) -> Self:
        self._lease.add(self)
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._lease.remove(self)
        is_only_cause = self._is_cancelled and self.task.uncancel() <= self._requests
        if is_only_cause and isinstance(error, asyncio.CancelledError):
            raise self._lease.error(self._doing) from error
        if error is None and not self._lease.is_valid():
            raise self._lease.error(self._doing)

    def cancel(self) -> None:
        self._is_cancelled = self.task.cancel()
