"""One priority level at run time: its seats, and the queues of requests that wait for one.

A request that finds no seat, or no place in the current event-loop turn, waits in one of the level's queues. Flows
share them by shuffle sharding: each flow is dealt a hand of queues and takes the shortest, so a flood fills its own
hand and leaves room in the others. Flows take turns, however many queues they fill, and a flow that had nothing queued
goes first. A request of width n takes n seats, and its flow is skipped n - 1 times. The module does no I/O, apart from
its futures. Source: apiserver pkg/util/flowcontrol, KEP-1040.
"""

import asyncio
import hashlib
from collections import defaultdict, deque
from collections.abc import Iterator
from dataclasses import dataclass, field

from kapi.errors import TooManyRequests
from kapi.flow.demand import Demand
from kapi.flow.turns import LoopBudget, Round
from kcore.caches import sized_cache
from kcore.network.deadlines import Deadline

QUEUE_WAIT_S_MAX = 15.0
"""A request that found no seat by then gets 429 (a quarter of the request deadline, as upstream)."""
RETRY_AFTER_S = 1
HANDS_MAX = 4_096
"""The most flows whose shuffle-sharded queues are cached. Others are computed again, with the same result."""


@dataclass(slots=True, eq=False)
class Waiting:
    """A request that waits in a queue of a priority level."""

    flow: str
    width: int
    seat: asyncio.Future[None]
    queue: int
    since: float


Queue = deque[Waiting]


@dataclass(slots=True, eq=False)
class Flow:
    """The waiting requests of one flow, across all its queues, in order of arrival."""

    requests: deque[Waiting] = field(default_factory=deque)
    owed: int = 0
    """How many turns the flow must skip, because its last request took several seats."""


@dataclass(slots=True, eq=False)
class Level:
    """A priority level with its seats and queues.

    `limit` is its current number of seats; `nominal` follows from its shares.
    """

    name: str
    turns: LoopBudget
    demand: Demand
    uid: str = ''
    exempt: bool = False
    nominal: int = 1
    lower: int = 1
    upper: int = 1
    limit: int = 1
    width_max: int = 1
    """The most seats that one request may take."""
    queue_count: int = 0
    queues: dict[int, Queue] = field(default_factory=lambda: defaultdict(deque))
    """The queues that are not empty, by index."""
    hand: int = 8
    length_max: int = 50
    busy: int = 0
    """The number of seats in use."""
    executing: int = 0
    waiting: int = 0
    """Requests in all queues together."""
    waiting_seats: int = 0
    _flows: dict[str, Flow] = field(default_factory=lambda: defaultdict(Flow))
    _round: Round[str] = field(default_factory=Round)

    def enter(self, flow: str, width: int, now: float) -> bool:
        """Take seats at once if they and a place in this turn are free, and return whether that worked.

        Raises FlowControlRefusal if no seat is free and the level has no queues.
        """
        if not self.exempt:
            if not self.queue_count:
                if not self._fits(width):
                    raise FlowControlRefusal(
                        'concurrency-limit', f'all {self.limit} seats of priority level {self.name} are taken'
                    )
            elif not self._fits(width) or not self._may_begin(flow):
                return False
        self._seat(width, now)
        return True

    def _fits(self, width: int) -> bool:
        """Whether `width` seats are free. A request wider than the level is admitted when it is alone."""
        return self.busy + width <= self.limit or not self.busy

    def _may_begin(self, flow: str) -> bool:
        if not self.waiting:
            return self.turns.take()
        # A newcomer passes those that wait for their turn, never those that wait for a seat.
        if flow in self._round or not self.ready() or not self.turns.take(newcomer=True):
            return False
        self._round.served(flow)
        return True

    async def wait(self, flow: str, width: int, now: float) -> None:
        """Take seats when they are free and it is this request's turn. Raises FlowControlRefusal."""
        index, length = self._shortest(flow)
        if length >= self.length_max:
            raise FlowControlRefusal(
                'queue-full', f'the queues of priority level {self.name} hold {self.length_max} requests each'
            )
        request = Waiting(flow, width, asyncio.get_running_loop().create_future(), index, now)
        self.queues[index].append(request)
        self._flows[flow].requests.append(request)
        self._round.join(flow)
        self.waiting += 1
        self.waiting_seats += width
        self.demand.note(self.busy + self.waiting_seats, now)
        if self.ready():
            self.turns.join(self)
        try:
            with Deadline(self.turns.deadlines, QUEUE_WAIT_S_MAX):
                await request.seat
        except BaseException as e:
            if request.seat.done() and not request.seat.cancelled():
                self.leave(width)  # given a seat and gone at the same moment
            elif request in self.queues.get(index, ()):
                self._flows[flow].requests.remove(request)
                self._gone(request)
                self._forget()
                self.demand.note(self.busy + self.waiting_seats)
            if isinstance(e, TimeoutError):
                raise FlowControlRefusal(
                    'time-out', f'priority level {self.name} had no seat for {QUEUE_WAIT_S_MAX:g} s'
                ) from None
            raise

    def leave(self, width: int, now: float = 0.0) -> None:
        """Give the seats back."""
        self.busy -= width
        self.executing -= 1
        self.demand.note(self.busy + self.waiting_seats, now)
        if self.waiting and self.ready():
            self.turns.join(self)

    def begin(self) -> bool:
        """Start the next waiting request if a seat is free. Returns whether one started."""
        flow = self._next() if self.waiting else None
        if flow is None or not self._fits(flow.requests[0].width):
            return False
        request = flow.requests.popleft()
        self._gone(request)
        flow.owed = request.width - 1
        self._round.served(request.flow)
        self._seat(request.width)
        request.seat.set_result(None)
        self._forget()
        return True

    def ready(self) -> bool:
        """Whether a request is waiting for which a seat is free."""
        if not self.waiting or self.exempt:
            return False
        if self.busy + self.width_max <= self.limit:
            return True  # for any flow
        flow = self._next()
        return flow is not None and self._fits(flow.requests[0].width)

    def _next(self) -> Flow | None:
        """The flow whose turn it is, with a request at its head that was not cancelled."""
        while self._round:
            name = self._round.first()
            flow = self._flows.get(name)
            while flow is not None and flow.requests and flow.requests[0].seat.done():
                self._gone(flow.requests.popleft())
            if flow is None or not flow.requests:
                self._flows.pop(name, None)
                self._round.drop(name)
            elif flow.owed:
                flow.owed -= 1
                self._round.served(name)
            else:
                return flow
        return None

    def _seat(self, width: int, now: float = 0.0) -> None:
        self.busy += width
        self.executing += 1
        self.demand.note(self.busy + self.waiting_seats, now)

    def _gone(self, request: Waiting) -> None:
        queue = self.queues[request.queue]
        queue.remove(request)
        if not queue:
            del self.queues[request.queue]
        self.waiting -= 1
        self.waiting_seats -= request.width

    def _forget(self) -> None:
        """Reset the order of flows, which matters only while requests wait."""
        if not self.waiting:
            self._round.clear()
            self._flows.clear()

    def _shortest(self, flow: str) -> tuple[int, int]:
        """The index and the length of the shortest queue among those of `flow`."""
        hand = dealt(flow, self.queue_count, self.hand)
        queues = self.queues
        for index in hand:
            if index not in queues:
                return index, 0
        lengths = [len(queues[index]) for index in hand]
        least = min(lengths)
        return hand[lengths.index(least)], least

    def requests(self) -> Iterator[tuple[int, int, Waiting]]:
        """Every waiting request, as (queue, position in the queue, request)."""
        for index, queue in sorted(self.queues.items()):
            for place, request in enumerate(queue):
                yield index, place, request


class FlowControlRefusal(TooManyRequests):
    """The server is full. `reason` is upstream's metric label; `limit` explains the refusal to the client."""

    def __init__(self, reason: str, limit: str) -> None:
        super().__init__(
            'Too many requests, please try again later.',
            retry_after_s=RETRY_AFTER_S,
            causes=[{'reason': reason, 'message': limit}],
        )
        self.reason = reason


@sized_cache(HANDS_MAX)
def dealt(flow: str, queues: int, hand: int) -> tuple[int, ...]:
    """Shuffle sharding: choose `hand` distinct queues out of `queues` for a flow, always the same ones."""
    value = int.from_bytes(hashlib.blake2b(flow.encode(), digest_size=16).digest())
    found: list[int] = []
    for dealt_before in range(min(hand, queues)):
        value, card = divmod(value, queues - dealt_before)
        for other in sorted(found):  # the index counts only the queues not chosen yet
            card += other <= card
        found.append(card)
    return tuple(found)
