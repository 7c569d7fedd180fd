"""Leader election by a Lease object, with fencing.

Candidates never compare the clocks of two hosts. A candidate takes over once *it* has observed the same record for
`lease_duration_s`. The leader stops `renew_deadline_s` after the *start* of its last successful renewal, by its own
monotonic clock. The difference is the safety margin: `lead` is cancelled, and `check` refuses writes, before another
candidate can have taken over. If this process was stopped (SIGSTOP) meanwhile, both happen as soon as it wakes.

Source: client-go tools/leaderelection/leaderelection.go. It differs in three ways: `check` fences writes, a leader
that cannot do its work steps down (`step_down_reason`), and one that loses the lease campaigns again.

A Lease with an older version than before shows that the store has gone back. That ends the leader's term, since its
work remembers writes that are lost. The older record says nothing about who leads, so others wait for a whole duration.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from datetime import datetime
from typing import Any, NoReturn

from kclient.api import Client
from kclient.errors import AlreadyExists, ClientError, Conflict, Deposed, NotFound
from kcore.backoff import Backoff
from kcore.env import Env
from kcore.loggers import LibraryLogger
from kcore.meta.gvk import LEASES
from kcore.meta.objects import Obj, spec_of
from kcore.meta.times import format_micro
from kcore.tasks import await_cancelled, causes, start_detached

log = LibraryLogger('kclient.election')

JITTER = 0.2
"""A candidate's retry period is lengthened by up to this fraction, so that candidates do not collide for ever."""
ABSTAIN_PERIODS = 3
"""For so many retry periods, a leader that has stepped down leaves the lease to the other candidates."""
FIRST_CONTACT_S = 0.05
"""The first backoff while the API server has never responded. It doubles up to the retry period.

So a starting cluster does not wait for a candidate that started just before its API server.
"""


@dataclass(frozen=True, slots=True)
class Timing:
    """The timing of an election, in seconds. Raises ValueError unless the values leave a safety margin."""

    lease_duration_s: float = 15.0
    renew_deadline_s: float = 10.0
    retry_period_s: float = 2.0

    def __post_init__(self) -> None:
        if self.retry_period_s <= 0:
            raise ValueError('retry_period_s must be > 0')
        if self.lease_duration_s <= self.renew_deadline_s:
            raise ValueError('lease_duration_s must be greater than renew_deadline_s')
        if self.renew_deadline_s <= (1 + JITTER) * self.retry_period_s:
            raise ValueError(f'renew_deadline_s must be greater than {1 + JITTER} × retry_period_s')


class Observer:
    """The Lease record that a candidate last observed, and since when by its own monotonic clock. It does no I/O."""

    def __init__(self, identity: str, timing: Timing) -> None:
        self._identity = identity
        self._timing = timing
        self._observed_record: tuple[str, str] | None = None
        self._observed_at = 0.0
        self._revision = 0
        self._barred_until = float('-inf')
        """Until then a holder may lead whom the store has forgotten."""
        self.setbacks = 0
        """How often the Lease has gone back to an older version."""

    def observe(self, lease: Obj, now: float) -> None:
        """Record a Lease that was read at `now`, in monotonic seconds. An unchanged record keeps its earlier time."""
        spec = spec_of(lease)
        record = (str(spec.get('holderIdentity') or ''), str(spec.get('renewTime') or ''))
        revision = int(lease.get('metadata', {}).get('resourceVersion') or 0)
        if revision < self._revision:
            self.setbacks += 1
            if self.holder != self._identity:
                self._barred_until = now + self._timing.lease_duration_s
        self._revision = revision
        if record != self._observed_record:
            self._observed_record = record
            self._observed_at = now

    @property
    def holder(self) -> str:
        return self._observed_record[0] if self._observed_record else ''

    @property
    def expires_at(self) -> float:
        """The earliest monotonic time at which the lease can be taken from its holder."""
        return self._observed_at + self._timing.lease_duration_s

    def may_take(self, lease: Obj, now: float) -> bool:
        """Whether the lease is free, ours, or expired: unchanged for longer than its holder's duration and ours."""
        holder = self.holder
        if now < self._barred_until:
            return False
        if holder in ('', self._identity):
            return True
        spec = spec_of(lease)
        duration = max(float(spec.get('leaseDurationSeconds') or 0), self._timing.lease_duration_s)
        return now - self._observed_at > duration


def claim(lease: Obj, identity: str, timing: Timing, now: datetime) -> Obj:
    """The Lease that `identity` has to write to acquire or renew it. Unknown fields are kept."""
    spec = dict(spec_of(lease))
    stamp = format_micro(now)
    if spec.get('holderIdentity') != identity:
        spec['acquireTime'] = stamp
        # The first holder of a new lease is no transition.
        if 'resourceVersion' in lease.get('metadata', ()):
            spec['leaseTransitions'] = int(spec.get('leaseTransitions') or 0) + 1
    spec.setdefault('leaseTransitions', 0)
    spec |= {
        'holderIdentity': identity,
        'leaseDurationSeconds': math.ceil(timing.lease_duration_s),
        'renewTime': stamp,
    }
    return {**lease, 'spec': spec}


class _Term:
    """The task of one leadership, and the timer that cancels it at the renew deadline.

    The timer's callback does that itself. In a process that wakes from a freeze, it runs before the task's next step.
    """

    def __init__(self, name: str, work: Coroutine[Any, Any, str], left_s: Callable[[], float]) -> None:
        self.task = start_detached(name, work)
        self.is_cancelled = False
        self._left_s = left_s
        self._timer: asyncio.TimerHandle | None = None
        self._watch_deadline()

    def outcome(self) -> str:
        """The task's result or exception; '' if it still runs, or was cancelled at the deadline."""
        if not self.task.done() or (self.is_cancelled and self.task.cancelled()):
            return ''
        return self.task.result()

    async def end(self) -> None:
        """Cancel the task and wait for it. A task that is stopping already may finish its clean-up."""
        if self._timer is not None:
            self._timer.cancel()
        if self.task.done():
            return
        if not self.is_cancelled:
            self.task.cancel()
        await await_cancelled(self.task)

    def _watch_deadline(self) -> None:
        if (left_s := self._left_s()) > 0:
            self._timer = asyncio.get_running_loop().call_later(left_s, self._watch_deadline)
        else:
            self.is_cancelled = self.task.cancel()


class LeaderElector:
    """Runs `lead` while this identity holds the lease. Renewals do not queue behind the client's other requests."""

    def __init__(
        self,
        client: Client,
        env: Env,
        name: str,
        namespace: str,
        identity: str,
        *,
        timing: Timing | None = None,
    ) -> None:
        self._name = name
        self._namespace = namespace
        self._identity = identity
        self.timing = timing if timing is not None else Timing()
        # Leaves time to ask another server. Source: client-go, resourcelock.NewFromKubeconfig.
        deadline_s = max(self.timing.renew_deadline_s / 2, 1.0)
        self._client = client.lane('election').within(deadline_s)
        self._env = env
        self._observer = Observer(identity, self.timing)
        self._lease: Obj | None = None
        """The Lease as this elector last wrote it; None if it has to be read before the next write."""
        self._valid_until = float('-inf')
        """The renew deadline, in monotonic seconds. Until then no other candidate can hold the lease."""
        self._has_reached_api = False
        self._running = asyncio.Lock()
        self.transitions = 0
        """How often this elector has become the leader."""
        self.is_abstaining = False
        """Whether this elector has just stepped down, and leaves the lease to others."""
        self.may_compete: Callable[[], bool] = lambda: True
        """Is called before each further attempt to acquire the lease. False skips the attempt."""

    @property
    def leading(self) -> bool:
        """Whether a write is safe now: no other candidate can hold the lease."""
        return self._env.clock.monotonic() < self._valid_until

    @property
    def holder(self) -> str:
        """The identity of the last observed holder; empty if it is unknown."""
        return self._observer.holder

    def check(self) -> float:
        """The seconds for which the lease is certainly ours, for `Client.guarded`. Raises Deposed when it is not."""
        left_s = self._left_s()
        if left_s <= 0:
            raise Deposed(f'{self._identity} does not hold lease {self._namespace}/{self._name} for certain any more')
        return left_s

    def _left_s(self) -> float:
        return self._valid_until - self._env.clock.monotonic()

    async def run(
        self, lead: Callable[[], Awaitable[None]], *, step_down_reason: Callable[[], str] = lambda: ''
    ) -> NoReturn:
        """Acquire the lease, run `lead` while it is held, and campaign again when it is lost.

        Cancellation releases the lease. An exception of `lead` ends the election, unless it is Deposed: after a pause
        of the process, `lead` may get that from a write before the elector notices the loss.
        A second call waits until the first has ended, since both have the same identity.

        step_down_reason: is called after each renewal. It returns '' if `lead` can do its work.
        """
        async with self._running:
            while True:
                await self._acquire()
                await self._hold(lead, step_down_reason)

    async def _hold(self, lead: Callable[[], Awaitable[None]], step_down_reason: Callable[[], str]) -> None:
        """Lead for one term, and release the lease."""
        self.transitions += 1
        log.info('leadership gained', object=f'{self._namespace}/{self._name}', identity=self._identity)
        term = _Term(f'leading {self._name}', self._lead_until_deposed(lead), self._left_s)
        try:
            reason = await self._renew(term, step_down_reason)
            self.is_abstaining = bool(reason)
        finally:
            # In this order, so that `lead` has stopped before another candidate can acquire the lease.
            await term.end()
            await self._release()
        log.warning('leadership lost', object=f'{self._namespace}/{self._name}', identity=self._identity)
        if reason:
            log.warning('the leader has stepped down', object=f'{self._namespace}/{self._name}', err=reason)
            await asyncio.sleep(ABSTAIN_PERIODS * self.timing.retry_period_s)
            self.is_abstaining = False

    async def _lead_until_deposed(self, lead: Callable[[], Awaitable[None]]) -> str:
        """Run `lead` until it raises Deposed. Returns that as the reason to step down; '' if the lease has expired."""
        try:
            await lead()
        except Exception as e:
            if not all(isinstance(cause, Deposed) for cause in causes(e)):
                raise
            return str(causes(e)[0]) if self.leading else ''
        raise RuntimeError(f'the work under lease {self._name} returned')

    async def _acquire(self) -> None:
        """Try to acquire the lease until that succeeds."""
        first_contact = Backoff(FIRST_CONTACT_S, self.timing.retry_period_s, self._env.rng, jitter=JITTER)
        won = await self._try_acquire_or_renew()
        while not won:
            retry_s = self.timing.retry_period_s * (1 + JITTER * self._env.rng.random())
            expires_in_s = self._observer.expires_at - self._env.clock.monotonic()
            if expires_in_s > 0:
                retry_s = min(retry_s, expires_in_s)
            await asyncio.sleep(retry_s if self._has_reached_api else first_contact.next())
            won = self.may_compete() and await self._try_acquire_or_renew()

    async def _renew(self, term: _Term, step_down_reason: Callable[[], str]) -> str:
        """Renew the lease until the leadership ends. Returns the reason to step down, or '' if the lease was lost.

        If the task of `lead` ends first, this returns its result or raises its exception.
        """
        monotonic = self._env.clock.monotonic
        retry_at = monotonic() + self.timing.retry_period_s
        setbacks = self._observer.setbacks
        while self.leading and not term.is_cancelled:
            await asyncio.wait({term.task}, timeout=max(0.0, min(retry_at, self._valid_until) - monotonic()))
            if term.task.done():
                break
            retry_at = monotonic() + self.timing.retry_period_s
            try:
                # A renewal that hangs must not outlive the deadline; one that starts after it must not be tried.
                async with asyncio.timeout(self._valid_until - monotonic()):
                    renewed = await self._try_acquire_or_renew()
            except TimeoutError:
                break
            if self._observer.setbacks != setbacks:
                log.warning('the store has gone back', object=f'{self._namespace}/{self._name}')
                break
            if renewed and (reason := step_down_reason()):
                return reason
            if self._observer.holder not in ('', self._identity):  # another candidate has taken it
                self._valid_until = float('-inf')
        return term.outcome()

    async def _try_acquire_or_renew(self) -> bool:
        """Make one attempt. Returns False if another candidate holds the lease, or the request has failed."""
        try:
            won = await self._acquire_or_renew()
        except Conflict:
            self._lease = None
            self._has_reached_api = True
            return False
        except ClientError as e:
            self._lease = None
            log.warning('lease could not be renewed', object=f'{self._namespace}/{self._name}', err=str(e))
            return False
        self._has_reached_api = True
        return won

    async def _acquire_or_renew(self) -> bool:
        """Write our claim, conditional on the resourceVersion last seen. Raises Conflict and other client errors."""
        lease = self._lease
        if lease is None:
            try:
                lease = await self._client.get(LEASES, self._name, self._namespace)
            except NotFound:
                return await self._create_lease()
            self._observer.observe(lease, self._env.clock.monotonic())
            if not self._observer.may_take(lease, self._env.clock.monotonic()):
                return False
        began = self._env.clock.monotonic()
        desired = claim(lease, self._identity, self.timing, self._env.clock.wall())
        self._record_renewal(await self._client.update(LEASES, desired), began)
        return True

    async def _create_lease(self) -> bool:
        began = self._env.clock.monotonic()
        empty: Obj = {'metadata': {'name': self._name, 'namespace': self._namespace}}
        try:
            created = await self._client.create(
                LEASES, claim(empty, self._identity, self.timing, self._env.clock.wall())
            )
        except AlreadyExists:
            return False
        self._record_renewal(created, began)
        return True

    def _record_renewal(self, lease: Obj, began: float) -> None:
        """Record a successful write of the lease. The renew deadline counts from `began`, before it was sent."""
        self._lease = lease
        self._observer.observe(lease, began)
        self._valid_until = began + self.timing.renew_deadline_s

    async def _release(self) -> None:
        """Release the lease, so that the next leader need not wait. It is tried once, for at most a retry period."""
        lease = self._lease
        held = self.leading
        self._valid_until = float('-inf')
        self._lease = None
        if lease is None or not held:
            return
        spec = {**lease['spec'], 'holderIdentity': '', 'leaseDurationSeconds': 1}
        try:
            async with asyncio.timeout(self.timing.retry_period_s):
                await self._client.update(LEASES, {**lease, 'spec': spec})
        except (ClientError, TimeoutError) as e:
            log.info('lease could not be released', object=f'{self._namespace}/{self._name}', err=str(e))
