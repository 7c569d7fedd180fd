"""Event recorder: never blocks, bounded, counts repetitions instead of repeating.

Theory: the same (source, object, type, reason, message) becomes one Event whose `count` grows; from the tenth different
message of one reason on they are combined into one, until ten minutes pass without any; each object has a bucket of 25
events for each type, refilled by one every five minutes, and what a bucket holds back still counts.
`Correlator` is pure.
Events are sent at once, except under load. Repetitions that wait together are sent in one write.
Source: client-go tools/record/events_cache.go.
"""

import asyncio
import contextlib
from collections import Counter, OrderedDict, deque
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from typing import Literal, NamedTuple, NoReturn
from weakref import WeakKeyDictionary

from kclient.api import Client
from kclient.errors import AlreadyExists, ApiError, ClientError, Forbidden, NotFound
from kcore.env import Env
from kcore.loggers import LibraryLogger
from kcore.meta.gvk import EVENTS
from kcore.meta.objects import Obj, name_of, uid_of
from kcore.meta.times import format_micro, format_time
from kcore.tasks import start

log = LibraryLogger('kclient.events')

QUEUE_MAX = 1_000
"""Events waiting to be sent; at the limit the newest is dropped and counted."""
CACHE_MAX = 4_096
"""Distinct events and sources remembered; the least recently used is forgotten (its next event starts at count 1)."""
MESSAGE_MAX = 1_024
"""Characters of a message; longer ones are cut."""
SIMILAR_MAX = 10
"""The number of different messages with one reason from which they are combined into one Event."""
COMBINED = '(combined from similar events)'
SIMILAR_WINDOW_S = 600.0
BURST = 25
REFILL_PER_S = 1 / 300
ATTEMPTS_MAX = 5
"""Tries to send one event before it is dropped."""
SETTLE_S = 0.5
"""How long events wait for more under load. The API server meanwhile finishes the work that they report."""
LOAD_EVENTS = SIMILAR_MAX
"""The number of events of one reason within LOAD_WINDOW_S that counts as load. From there on, waiting saves writes."""
LOAD_WINDOW_S = 1.0
FLUSH_S = 1.0
"""How long an orderly stop may take to send what is still waiting."""
SENDERS = 8
"""The number of concurrent senders. The events of one object are sent one after the other, in order."""

EventType = Literal['Normal', 'Warning']


@dataclass(frozen=True, slots=True)
class Fact:
    """An occurrence to report as an Event about an object."""

    involved: Obj
    """The `involvedObject` reference."""
    type: EventType
    reason: str
    message: str
    at: datetime
    action: str = ''
    """The event's action.

    If it is set, the Event has the form of events.k8s.io: `eventTime` and `series`, but no `source` and no `count`.
    """
    related: Obj | None = None
    stamp_us: int = 0
    """The time in the Event's name; see `_next_stamp_us`."""


_last_stamps_us: WeakKeyDictionary[asyncio.AbstractEventLoop, int] = WeakKeyDictionary()


def _next_stamp_us(now: datetime) -> int:
    """Microseconds since 1970, but more than in any earlier call on this event loop.

    Lists are sorted by name, and clients rely on the time in the names for the order of an object's Events.
    The components of a test cluster share a loop, and its virtual clock stands still while they work.
    """
    stamp = round(now.timestamp() * 1e6)
    with contextlib.suppress(RuntimeError):  # no loop runs yet
        loop = asyncio.get_running_loop()
        stamp = _last_stamps_us[loop] = max(stamp, _last_stamps_us.get(loop, 0) + 1)
    return stamp


@dataclass(slots=True)
class _Known:
    name: str
    count: int
    first: datetime


class _Write(NamedTuple):
    fact: Fact
    event: Obj
    is_new: bool


_Key = tuple[str, ...]
"""A key of the correlator's caches. It begins with the uid of the object, or else with its `_named`."""


class _Lru[V]:
    def __init__(self) -> None:
        self._values: OrderedDict[_Key, V] = OrderedDict()
        self._by_uid: dict[str, list[_Key]] = {}
        self.get = self._values.get

    def remember(self, key: _Key, value: V) -> None:
        if key not in self._values:
            self._by_uid.setdefault(key[0], []).append(key)
        self._values[key] = value
        self._values.move_to_end(key)
        if len(self._values) > CACHE_MAX:
            self.forget(next(iter(self._values)))

    def forget(self, key: _Key) -> None:
        if self._values.pop(key, None) is not None:
            self._by_uid[key[0]].remove(key)
            if not self._by_uid[key[0]]:
                del self._by_uid[key[0]]

    def forget_object(self, uid: str) -> None:
        for key in self._by_uid.pop(uid, ()):
            del self._values[key]


class Correlator:
    """Turns a fact into the Event to create or the patch to send, or drops it if its object has too many. Pure."""

    def __init__(self, component: str, host: str) -> None:
        self._component = component
        self._host = host
        self._known = _Lru[_Known]()
        self._similar = _Lru[tuple[float, frozenset[str]]]()
        self._buckets = _Lru[float]()

    def take(self, fact: Fact, now: float, suffix: str) -> tuple[str, Obj, int] | None:
        """Correlate a fact into (name, Event, count). Count 1 means a create, and more a patch of the Event `name`.

        now: monotonic seconds. suffix: hexadecimal text that makes the Event's name unique.
        """
        about = _object_key(fact.involved)
        message = self._message(about, fact, now)
        key = _event_key(about, fact, message)
        known = self._known.get(key)
        if known is None:
            known = _Known(f'{fact.involved.get("name", "")}.{suffix}', 0, fact.at)
        known.count += 1
        self._known.remember(key, known)
        # Rate-limit last, so that suppressed events still count.
        if not self._allowed((*about, fact.type), now):
            return None
        return known.name, self._event(fact, message, known), known.count

    def forget(self, fact: Fact, message: str) -> None:
        """Forget an Event that has expired on the server, so that its next occurrence creates it again."""
        self._known.forget(_event_key(_object_key(fact.involved), fact, message))

    def forget_object(self, uid: str) -> None:
        for cache in (self._known, self._similar, self._buckets):
            cache.forget_object(uid)

    def _allowed(self, key: _Key, now: float) -> bool:
        """Whether the object's token bucket allows another event of this type.

        Each type has its own bucket, so that the warnings of a probe do not hide the restart that follows them.
        A bucket is kept as the time at which it was last empty.
        """
        base = max(self._buckets.get(key, float('-inf')), now - BURST / REFILL_PER_S)
        after = base + 1 / REFILL_PER_S
        if after > now + 1e-6:
            return False
        self._buckets.remember(key, after)
        return True

    def _message(self, about: _Key, fact: Fact, now: float) -> str:
        if fact.action:  # never combined, and the server limits its bytes
            return fact.message.encode()[:MESSAGE_MAX].decode(errors='ignore')
        text = fact.message[:MESSAGE_MAX]
        key = (*about, fact.type, fact.reason)
        last, messages = self._similar.get(key) or (now, frozenset())
        if now - last > SIMILAR_WINDOW_S:
            messages = frozenset()
        told = text in messages or len(messages) < SIMILAR_MAX - 1
        self._similar.remember(key, (now, messages | {text} if told else messages))
        return text if told else f'{COMBINED}: {text}'[:MESSAGE_MAX]

    def _event(self, fact: Fact, message: str, known: _Known) -> Obj:
        event = {
            'apiVersion': 'v1',
            'kind': 'Event',
            'metadata': {'name': known.name, 'namespace': fact.involved.get('namespace') or 'default'},
            'involvedObject': fact.involved,
            'type': fact.type,
            'reason': fact.reason,
            'message': message,
            'reportingComponent': self._component,
            'reportingInstance': self._host,
        }
        if fact.action:
            series = {'count': known.count, 'lastObservedTime': format_micro(fact.at)} if known.count > 1 else None
            more = {'action': fact.action, 'eventTime': format_micro(known.first), 'related': fact.related}
            return event | {k: v for k, v in (*more.items(), ('series', series)) if v}
        return event | {
            'source': {'component': self._component} | ({'host': self._host} if self._host else {}),
            'firstTimestamp': format_time(known.first),
            'lastTimestamp': format_time(fact.at),
            'count': known.count,
        }


def _object_key(ref: Obj) -> _Key:
    rest = [str(ref.get(k) or '') for k in ('kind', 'namespace', 'name', 'apiVersion')]
    return str(ref.get('uid') or _named(ref)), *rest


def _event_key(about: _Key, fact: Fact, message: str) -> _Key:
    """The cache key that all facts of one Event share. All combined messages of a reason have the same key."""
    same = COMBINED if message.startswith(COMBINED) else message
    return (*about, str(fact.involved.get('fieldPath') or ''), fact.type, fact.reason, same)


def reference(obj: Obj) -> Obj:
    """ObjectReference of an object that carries its apiVersion and kind."""
    meta = obj.get('metadata') or {}
    pairs = {
        'kind': obj.get('kind'),
        'namespace': meta.get('namespace'),
        'name': meta.get('name'),
        'uid': meta.get('uid'),
        'apiVersion': obj.get('apiVersion'),
        'resourceVersion': meta.get('resourceVersion'),
        'fieldPath': obj.get('fieldPath'),
    }
    return {k: v for k, v in pairs.items() if v}


def _named(ref: Obj) -> str:
    """The text `kind/namespace/name`, which identifies an object whose reference has no uid."""
    return f'{ref.get("kind")}/{ref.get("namespace")}/{ref.get("name")}'


class Pace:
    """A token bucket of `burst` events that refills at `per_s`, where 0 means no limit. Pure."""

    def __init__(self, per_s: float = 0.0, burst: int = 1) -> None:
        self._per_s = per_s
        self._burst = burst
        self._empty_at = float('-inf')

    def take(self, now: float) -> float:
        """Reserve the next event, and return the seconds until it may be sent. `now` is in monotonic seconds."""
        if not self._per_s:
            return 0.0
        self._empty_at = max(self._empty_at, now - self._burst / self._per_s) + 1 / self._per_s
        return max(0.0, self._empty_at - now)


class _Load:
    """Tells whether a recorder is under load. Times are monotonic seconds. Pure.

    Each reason is counted separately, so that the several steps of one pod's start count as one piece of work.
    """

    def __init__(self) -> None:
        self._reasons: Counter[str] = Counter()
        self._window_end = float('-inf')
        self._high_until = float('-inf')

    def count(self, reason: str, now: float) -> None:
        if now >= self._window_end:
            self._reasons.clear()
            self._window_end = now + LOAD_WINDOW_S
        self._reasons[reason] += 1
        if self._reasons[reason] >= LOAD_EVENTS:
            self._high_until = now + LOAD_WINDOW_S

    def is_high(self, now: float) -> bool:
        return now < self._high_until


class EventRecorder:
    """Records Events in the background.

    Call `event` from anywhere on the loop, and start `run` in a task to send them. Without `run`, up to `queue_max`
    events wait.
    """

    def __init__(
        self,
        client: Client,
        env: Env,
        component: str,
        host: str = '',
        *,
        pace: Pace | None = None,
        queue_max: int = QUEUE_MAX,
    ) -> None:
        self._client = client
        self._env = env
        self._pace = pace or Pace()
        self._queue_max = queue_max
        self._correlator = Correlator(component, host)
        self._load = _Load()
        self._queue: deque[Fact] = deque()
        self._objects: deque[deque[Fact]] = deque()
        """The facts that are being sent, in one queue for each object."""
        self._interrupted: deque[deque[_Write]] = deque()
        """The writes that cancelled senders have left for the final flush."""
        self._deleted: deque[str] = deque(maxlen=2 * queue_max)
        """Objects to forget again, because facts that were waiting at their deletion may bring them back."""
        self._wake = asyncio.Event()
        self.dropped = 0
        """Events lost to the limits."""

    def event(
        self,
        obj: Obj,
        type_: EventType,
        reason: str,
        message: str,
        *,
        field_path: str = '',
        action: str = '',
        related: Obj | None = None,
    ) -> None:
        """Record an event. `obj` needs apiVersion, kind and metadata. Never blocks, never raises.

        action: for an Event in the form of events.k8s.io, which needs a recorder with a `host`.
        """
        if len(self._queue) >= self._queue_max:
            self.dropped += 1
            return
        involved = reference(obj) | ({'fieldPath': field_path} if field_path else {})
        now = self._env.clock.wall()
        message = message[:MESSAGE_MAX]  # no more is sent, so no more has to wait
        related = related and reference(related)
        self._queue.append(Fact(involved, type_, reason, message, now, action, related, _next_stamp_us(now)))
        self._load.count(reason, self._env.clock.monotonic())
        self._wake.set()

    def forget_deleted(self, old: Obj | None, new: Obj | None) -> None:
        """An informer handler that drops a deleted object from the caches.

        Without it, deleted objects take memory until the caches are full.
        """
        if old is None or new is not None:
            return
        for identity in (uid_of(old), _named(reference(old))):
            self._correlator.forget_object(identity)
            if self._queue or self._objects:
                self._deleted.append(identity)
                self._wake.set()

    async def run(self) -> NoReturn:
        """Send what is recorded, in groups, for ever. Cancelled, it first sends what waits, for FLUSH_S at most."""
        try:
            while True:
                await self._wake.wait()
                if self._load.is_high(self._env.clock.monotonic()):
                    await asyncio.sleep(SETTLE_S)
                await self._send_waiting()
        finally:
            if self._queue or self._objects or self._interrupted:
                await self._flush()

    async def _flush(self) -> None:
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(FLUSH_S):
                    await self._send_waiting()
        finally:
            lost = len(self._queue) + sum(map(len, self._objects)) + sum(map(len, self._interrupted))
            if lost:
                self.dropped += lost
                log.warning('events lost at the end', count=lost)

    async def _send_waiting(self) -> None:
        self._wake.clear()
        self._objects.extend(self._by_object())
        self._queue.clear()
        deleted = [*self._deleted]
        self._deleted.clear()
        async with asyncio.TaskGroup() as group:
            for n in range(min(SENDERS, len(self._objects) + len(self._interrupted))):
                start(group, f'event sender {n}', self._send_all())
        for identity in deleted:
            self._correlator.forget_object(identity)

    def _by_object(self) -> Iterable[deque[Fact]]:
        found: dict[str, deque[Fact]] = {}
        for fact in self._queue:
            found.setdefault(fact.involved.get('uid') or fact.involved.get('name') or '', deque()).append(fact)
        return found.values()

    async def _send_all(self) -> None:
        while self._interrupted or self._objects:
            writes = self._interrupted.popleft() if self._interrupted else self._correlate(self._objects.popleft())
            try:
                while writes:
                    write = writes.popleft()
                    await self._send(write)
            except asyncio.CancelledError:
                writes.appendleft(write)  # it may not have arrived, and a second copy changes nothing
                raise
            finally:
                if writes:
                    self._interrupted.append(writes)

    def _correlate(self, facts: Iterable[Fact]) -> deque[_Write]:
        """One write for each Event of these facts, with its last count and message."""
        writes: dict[str, _Write] = {}
        for fact in facts:
            # The clock has no nanoseconds. Random ones keep the names of different processes apart.
            suffix = format(1000 * fact.stamp_us + int(self._env.new_uid()[:8], 16) % 1000, 'x')
            taken = self._correlator.take(fact, self._env.clock.monotonic(), suffix)
            if taken is None:
                self.dropped += 1
                continue
            name, event, count = taken
            replaced = writes.pop(name, None)
            writes[name] = _Write(fact, event, replaced.is_new if replaced else count == 1)
        return deque(writes.values())

    async def _send(self, write: _Write) -> None:
        fact, event, is_new = write
        await asyncio.sleep(self._pace.take(self._env.clock.monotonic()))
        for attempt in range(ATTEMPTS_MAX):
            try:
                await self._write(event, is_new=is_new)
            except (Forbidden, AlreadyExists) as e:  # a namespace that goes away, or sent before we heard of it
                log.debug('event refused', err=str(e))
                return
            except NotFound:
                self._correlator.forget(fact, event['message'])
                is_new = True
            except ApiError as e:
                if 400 <= e.code < 500 and e.code != 429:
                    log.warning('event refused', err=str(e))
                    return
                await asyncio.sleep(min(10.0, 0.2 * 2**attempt) * (1 + self._env.rng.random()))
            except ClientError:
                break
            else:
                return
        self.dropped += 1

    async def _write(self, event: Obj, *, is_new: bool) -> None:
        if is_new:
            await self._client.create(EVENTS, event)
            return
        change = {k: event[k] for k in (('series',) if 'series' in event else ('count', 'lastTimestamp', 'message'))}
        await self._client.patch(EVENTS, name_of(event), change, event['metadata']['namespace'])
