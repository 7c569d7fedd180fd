"""API Priority and Fairness: classifies requests and admits them.

A request is classified by the FlowSchema that matches first, which names a priority level and tells flows apart (by
user or namespace). `levels.py` queues requests within a level, and `turns.py` shares the thread.
Source: apiserver pkg/util/flowcontrol, KEP-1040.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from kapi.authn.user import User
from kapi.flow import work
from kapi.flow.defaults import DEFAULT_FLOW_SCHEMAS, DEFAULT_PRIORITY_LEVELS, MANDATORY_NAMES
from kapi.flow.demand import Claim, Demand, share_out
from kapi.flow.levels import FlowControlRefusal, Level
from kapi.flow.matching import flow_of, matches, names_user
from kapi.flow.stats import Stats
from kapi.flow.turns import LoopBudget
from kapi.memo import BoundedCache
from kapi.requestinfo import RequestInfo
from kapi.storage.cache import Cache
from kcore.meta.objects import Obj, get_path

GROUP = '/registry/flowcontrol.apiserver.k8s.io/'
SCHEMA_PREFIX = f'{GROUP}flowschemas/'
LEVEL_PREFIX = f'{GROUP}prioritylevelconfigurations/'
FLOW_CHARS_MAX = 512
"""Only this much of a user name or namespace distinguishes flows. It bounds the tables that are keyed by flow."""
CATCH_ALL = 'catch-all'
QUEUES = 64
HAND_SIZE = 8
QUEUE_LENGTH = 50


@dataclass(frozen=True, slots=True)
class Ticket:
    """The classification of a request: its priority level and its flow."""

    headers: Mapping[str, str]
    """The response headers that name the FlowSchema and the priority level."""
    level: Level
    flow: str
    stats: Stats


class Seat:
    """The seats that a running request holds."""

    __slots__ = ('_begun', '_monotonic', '_ticket', '_width', 'queued_s')

    def __init__(
        self, ticket: Ticket, width: int, monotonic: Callable[[], float], begun: float, queued_s: float = 0.0
    ) -> None:
        self.queued_s = queued_s
        self._ticket: Ticket | None = ticket
        self._width = width
        self._monotonic = monotonic
        self._begun = begun
        stats = ticket.stats
        stats.dispatched += 1
        stats.executing += 1
        stats.executing_seats += width
        if width == 1:
            stats.widths.add_least(1.0)
        else:
            stats.widths.add(width)

    def leave(self) -> None:
        """Release the seats. A second call does nothing."""
        ticket = self._ticket
        self._ticket = None
        if ticket is None:
            return
        stats = ticket.stats
        stats.executing -= 1
        stats.executing_seats -= self._width
        now = self._monotonic()
        stats.executions.add(now - self._begun)
        ticket.level.leave(self._width, now)


class PriorityAndFairness:
    def __init__(self, cache: Cache, seats: int, monotonic: Callable[[], float]) -> None:
        self._schema_cache = cache.resource(SCHEMA_PREFIX)
        self._level_cache = cache.resource(LEVEL_PREFIX)
        self._seats = seats
        self._monotonic = monotonic
        self.loop_budget = LoopBudget(lambda: cache.notified)
        cache.batches.backlog = self.loop_budget.backlog
        self.stats: dict[tuple[str, str], Stats] = {}
        """The metrics for each FlowSchema and priority level."""
        self.levels: dict[str, Level] = {}
        self.fair_fraction = 0.0
        self._seen: tuple[int, int] = (-1, -1)
        self._tickets: BoundedCache[tuple[str | tuple[str, ...], ...], Ticket] = BoundedCache()
        self._schemas: list[Obj] = []
        self._schemas_by_user: BoundedCache[tuple[str, tuple[str, ...]], list[Obj]] = BoundedCache()

    async def enter(self, ticket: Ticket, width: int) -> Seat:
        """Wait until the request has its seats and may start in an event-loop turn. Raises FlowControlRefusal."""
        level = ticket.level
        stats = ticket.stats
        begun = self._monotonic()
        try:
            if level.enter(ticket.flow, width, begun):
                stats.waits.add_least(0.0)
                return Seat(ticket, width, self._monotonic, begun)
        except FlowControlRefusal as e:
            stats.refused[e.reason] += 1
            raise
        stats.waiting += 1
        stats.waiting_seats += width
        try:
            await level.wait(ticket.flow, width, begun)
        except BaseException as e:
            stats.refused[e.reason if isinstance(e, FlowControlRefusal) else 'cancelled'] += 1
            stats.lost_waits.add(self._monotonic() - begun)
            raise
        finally:
            stats.waiting -= 1
            stats.waiting_seats -= width
        stats.unaccommodated += 1
        now = self._monotonic()
        stats.waits.add(now - begun)
        return Seat(ticket, width, self._monotonic, now, now - begun)

    def classify(self, info: RequestInfo, user: User) -> Ticket:
        self.refresh()
        # All that the rules and the distinguisher look at.
        path = '' if info.is_resource else info.path
        key = (user.name, user.groups, info.verb, info.group, info.plural, info.subresource, info.namespace, path)
        ticket = self._tickets.get(key)
        if ticket is None:
            ticket = self._tickets.keep(key, self._classify(info, user))
        return ticket

    def _classify(self, info: RequestInfo, user: User) -> Ticket:
        for schema in self._schemas_of(user):
            level = self.levels.get(level_of(schema))
            if level is not None and matches(schema, info, user):
                return self._ticket(schema['metadata'], level, flow_of(schema, info, user))
        return self._ticket({'name': CATCH_ALL}, self.levels[CATCH_ALL], user.name)

    def _schemas_of(self, user: User) -> list[Obj]:
        """The FlowSchemas that can match a request of this user, in their order."""
        key = user.name, user.groups
        schemas = self._schemas_by_user.get(key)
        if schemas is None:
            schemas = self._schemas_by_user.keep(key, [s for s in self._schemas if names_user(s, user)])
        return schemas

    def _ticket(self, schema: Obj, level: Level, flow: str) -> Ticket:
        name = schema['name']
        stats = self.stats.get((name, level.name))
        if stats is None:
            stats = self.stats[name, level.name] = Stats(name, level.name)
        uid = schema.get('uid', '')
        headers = {'X-Kubernetes-PF-FlowSchema-UID': uid, 'X-Kubernetes-PF-PriorityLevel-UID': level.uid}
        return Ticket(headers if uid else {}, level, f'{name}/{flow[:FLOW_CHARS_MAX]}', stats)

    def refresh(self) -> None:
        """Reload the FlowSchemas and priority levels if they have changed."""
        seen = (self._schema_cache.changes, self._level_cache.changes)
        if seen == self._seen:
            return
        self._seen = seen
        self._tickets.clear()
        self._schemas_by_user.clear()
        # The mandatory ones hold under whatever is stored, so that a server is never without a catch-all.
        schemas = {s['metadata']['name']: s for s in DEFAULT_FLOW_SCHEMAS if s['metadata']['name'] in MANDATORY_NAMES}
        schemas |= {e.obj['metadata']['name']: e.obj for e in self._schema_cache.select(SCHEMA_PREFIX)}
        self._schemas = sorted(schemas.values(), key=_precedence)
        levels = {o['metadata']['name']: o for o in DEFAULT_PRIORITY_LEVELS if o['metadata']['name'] in MANDATORY_NAMES}
        levels |= {e.obj['metadata']['name']: e.obj for e in self._level_cache.select(LEVEL_PREFIX)}
        total = sum(_share(o, 'nominalConcurrencyShares') for o in levels.values()) or 1
        self.levels = {n: self._level(n, o, total) for n, o in levels.items()}
        self._share_out()
        kept = {(s['metadata']['name'], level_of(s)) for s in self._schemas}
        self.stats = {key: s for key, s in self.stats.items() if key in kept or s.waiting or s.executing}

    def _level(self, name: str, obj: Obj, total: int) -> Level:
        spec = obj['spec']
        level = self.levels.get(name) or Level(name, self.loop_budget, Demand(self._monotonic))
        level.uid = obj['metadata'].get('uid', '')
        level.exempt = spec.get('type') == 'Exempt'
        level.nominal = -(-self._seats * _share(obj, 'nominalConcurrencyShares') // total)
        level.lower = level.nominal - round(level.nominal * _share(obj, 'lendablePercent') / 100)
        borrowing = get_path(obj, 'spec.limited.borrowingLimitPercent')
        level.upper = self._seats
        if borrowing is not None and not level.exempt:
            level.upper = min(self._seats, level.nominal + round(level.nominal * int(borrowing) / 100))
        response = (spec.get('limited') or {}).get('limitResponse') or {}
        queuing = (response.get('queuing') or {}) if response.get('type') == 'Queue' else None
        level.queue_count = int(queuing.get('queues') or QUEUES) if queuing is not None else 0
        level.width_max = 1
        if queuing is not None:
            level.hand = int(queuing.get('handSize') or HAND_SIZE)
            level.length_max = int(queuing.get('queueLengthLimit') or QUEUE_LENGTH)
            level.width_max = work.width_max(level.nominal, level.hand)
        return level

    def counts(self) -> dict[str, Counter[str]]:
        """The number of requests of each level by outcome: `dispatched`, or the reason of their refusal."""
        found: dict[str, Counter[str]] = {}
        for s in self.stats.values():
            found.setdefault(s.level, Counter()).update({'dispatched': s.dispatched, **s.refused})
        return found

    def adjust(self) -> None:
        """Redistribute seats among the levels, by their demand since the last call."""
        self.refresh()
        for level in self.levels.values():
            level.demand.look()
        self._share_out()

    def _share_out(self) -> None:
        levels = list(self.levels.values())
        claims = []
        for level in levels:
            lower = max(level.lower, min(level.nominal, level.demand.high))
            claims.append(Claim(lower, max(level.upper, lower), max(lower, level.demand.smoothed)))
        seats, self.fair_fraction = share_out(sum(lv.nominal for lv in levels), claims)
        for level, limit in zip(levels, seats, strict=True):
            level.limit = round(limit)
            if level.ready():
                self.loop_budget.join(level)


def level_of(schema: Obj) -> str:
    """The name of the level that a schema leads to."""
    return str(schema['spec']['priorityLevelConfiguration']['name'])


def _precedence(schema: Obj) -> tuple[int, str]:
    return int(schema['spec'].get('matchingPrecedence') or 1000), schema['metadata']['name']


def _share(level: Obj, field: str) -> int:
    spec = level['spec']
    kind, default = ('limited', 30) if spec.get('type') == 'Limited' else ('exempt', 0)
    return int((spec.get(kind) or {}).get(field, default if field == 'nominalConcurrencyShares' else 0))
