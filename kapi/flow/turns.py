"""Limits how much work starts in one event-loop iteration (a "turn"), because the server has a single thread.

Seats limit the requests that wait for the store. They do not stop a flood of quick reads from filling the thread. So
each unit of work also needs a "place" in the current turn. A turn normally has one place, so a new request waits for at
most one other request. It has one more for a newcomer: a flow that had nothing queued.

A turn has more places in two cases. If it notified many watchers, a few more requests hardly lengthen it, and their
changes go out in one batch. If one flow has been alone for a while, no other flow can be delayed.

Priority levels queue for places, and so do refusals, new connections and chunks of long responses. A refusal costs as
much as most requests, a handshake costs more, and a list costs in proportion to its length. So does a write of a large
object. Its body arrives after the request has started, so it queues again, for as many places as its size needs.

Parsing a request to find its flow costs a third of serving it. So a connection keeps the flow of its last request, and
only a few requests of each flow are parsed in a turn. The bytes of the others wait, and flows take turns.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Protocol

from kcore.network.deadlines import Deadlines

PLACES = 1
"""How many units of work may start in a normal turn. Each takes some tenths of a millisecond."""
PLACES_BESIDE_WATCHERS = 4
"""How many units of work may start in a turn that has notified many watchers."""
PLACE_BYTES = 16 * 1024
"""The size of an object whose write takes about as long as a unit of work."""
READS_OF_FLOW = 2
"""How many requests of one flow are parsed on arrival in a turn. This is more than usually start in a turn."""
READS_HELD = 2
"""How many requests from held connections, of all flows together, are parsed in a turn besides new arrivals."""
MANY_WATCHERS = 50
"""The number of watcher notifications from which a turn counts as expensive.

So many cost more than four ordinary requests.
"""
PLACES_ALONE = 8
"""How many units of work may start in a turn while only one flow is active."""
COMPANY_TURNS = 300
"""A flow counts as alone after this many turns (about 0.1 s) without another flow."""
READS_ALONE = 7
"""How many requests are parsed in a turn while only one flow is active.

It replaces both other limits on reads, and is less than PLACES_ALONE, so that no request is queued.
"""
NEWCOMERS = 1
"""How many extra requests may start in a turn for flows that had nothing queued."""


class Round[T]:
    """A round-robin order in which newcomers go first.

    An item that was served stays in the order until its next turn finds it idle, so returning again and again does not
    make it a newcomer. Source: the idea of new and old flows in FQ-CoDel, RFC 8290.
    """

    __slots__ = ('_new', '_old')

    def __init__(self) -> None:
        self._new: dict[T, None] = {}
        self._old: dict[T, None] = {}

    def __bool__(self) -> bool:
        return bool(self._new or self._old)

    def __contains__(self, item: T) -> bool:
        return item in self._new or item in self._old

    def join(self, item: T) -> None:
        """Add an item. One that is queued already keeps its position."""
        if item not in self._old:
            self._new.setdefault(item)

    def first(self) -> T:
        """The item that is next. Raises StopIteration when the round is empty."""
        return next(iter(self._new or self._old))

    def served(self, item: T) -> None:
        """Move an item behind all others."""
        self.drop(item)
        self._old[item] = None

    def drop(self, item: T) -> None:
        self._new.pop(item, None)
        self._old.pop(item, None)

    def clear(self) -> None:
        self._new.clear()
        self._old.clear()


class TurnQueue(Protocol):
    """A queue of work that waits to start in an event-loop turn."""

    def begin(self) -> bool:
        """Start one waiting unit of work. Returns whether one started."""

    def ready(self) -> bool:
        """Whether a waiting unit of work could start now."""


class LoopBudget:
    """Limits how many units of work ("places") start in one event-loop turn, and queues the rest for later turns."""

    def __init__(self, notified: Callable[[], int]) -> None:
        """Set up the budget of the first turn.

        `notified` returns the number of watcher notifications since the start.
        """
        self.deadlines = Deadlines()
        self.refusals = Line(self)
        """The queue of refusals to send."""
        self.arrivals = Line(self)
        """The queue of connections to accept."""
        self.pieces = Line(self)
        """The queue of the chunks of long responses."""
        self.large_writes = Line(self)
        """The queue of the writes of objects over PLACE_BYTES."""
        self.reads = FlowReadLimiter(self)
        self._notified = notified
        self._notified_before = notified()
        self._flow = ''
        """The flow of the last request."""
        self._company = COMPANY_TURNS
        """The turns that are left until the last request's flow counts as alone."""
        self._places = PLACES
        self._newcomers = NEWCOMERS
        self._line: Round[TurnQueue] = Round()
        self._open = False
        """Whether work has started in this turn, or waits for the next."""

    def take(self, *, newcomer: bool = False) -> bool:
        """Claim the right to start one unit of work in this event-loop turn. Returns whether the budget allowed it."""
        if self._places > 0 and not self._line:
            self._places -= 1
        elif newcomer and self._newcomers:
            self._newcomers -= 1
        else:
            return False
        self.soon()
        return True

    def spend(self, size: int) -> None:
        """Count the further places that started work needs for so many bytes. It may need more than the turn has."""
        self._places -= size // PLACE_BYTES

    def backlog(self) -> bool:
        """Whether work waits for a later turn."""
        return bool(self._line or self.reads.held)

    def note_request(self, flow: str) -> None:
        """Note that a request of `flow` has arrived; '' for an unclassified request or a chunk of a response."""
        if flow != self._flow:
            self._flow = flow
            self._company = COMPANY_TURNS

    def join(self, standing: TurnQueue) -> None:
        """Register a queue that has work ready to start."""
        self._line.join(standing)
        self.soon()

    def soon(self) -> None:
        """Schedule `_next` for the next iteration of the event loop."""
        if not self._open:
            self._open = True
            asyncio.get_running_loop().call_soon(self._next)

    def _next(self) -> None:
        """Begin an event-loop turn: renew the budget of work, and let the waiting queues use it."""
        self._open = False
        places = self._shared_out()
        self.reads.next(alone=not (self._company or self._line))  # fewer reads let a queue drain
        self._places = places
        self._newcomers = NEWCOMERS
        line = self._line
        while self._places > 0 and line:
            standing = line.first()
            if not standing.ready():
                line.drop(standing)
                continue
            if standing.begin():
                self._places -= 1
            line.served(standing)
        if line or self._places < places:
            self.soon()

    def _shared_out(self) -> int:
        """How many units of work may start in the event-loop turn that begins."""
        notified = self._notified()
        before = self._notified_before
        self._notified_before = notified
        if not self._company:
            return PLACES_ALONE
        self._company -= 1
        return PLACES_BESIDE_WATCHERS if notified - before >= MANY_WATCHERS else PLACES


class Line:
    """A FIFO queue for work that counts against the event loop's budget but needs no flow-control seat."""

    def __init__(self, turns: LoopBudget) -> None:
        self._turns = turns
        self._waiting: deque[tuple[asyncio.Future[None], int]] = deque()

    async def wait_for_budget(self, size: int = 0) -> None:
        """Wait until the event loop's budget lets this work start. `size` is that of the object which it writes."""
        self._turns.note_request('')
        if not self._waiting and self._turns.take():
            self._turns.spend(size)
            return
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.append((turn, size))
        self._turns.join(self)
        await turn

    def begin(self) -> bool:
        while self._waiting:
            turn, size = self._waiting.popleft()
            if not turn.done():  # else it was given up
                self._turns.spend(size)
                turn.set_result(None)
                return True
        return False

    def ready(self) -> bool:
        return bool(self._waiting)


class HeldConnection(Protocol):
    """A connection with received bytes that are not parsed yet."""

    def read(self) -> None: ...


class FlowReadLimiter:
    """Limits how many requests of each flow are parsed in a turn, and holds the connections that must wait."""

    def __init__(self, turns: LoopBudget) -> None:
        self._turns = turns
        self._reads_of_flow = READS_OF_FLOW
        self._read: dict[str, int] = {}
        self.held: dict[str, deque[HeldConnection]] = {}
        self._round: Round[str] = Round()

    def may(self, flow: str) -> bool:
        """Whether one more request of `flow` may be read in this turn; counts it."""
        count = self._read.get(flow, 0)
        if count >= self._reads_of_flow or flow in self.held:
            return False
        self._read[flow] = count + 1
        self._turns.soon()
        return True

    def hold(self, flow: str, reader: HeldConnection) -> None:
        """Hold a connection's unparsed bytes until its flow has its turn."""
        self.held.setdefault(flow, deque()).append(reader)
        self._round.join(flow)
        self._turns.soon()

    def next(self, *, alone: bool) -> None:
        """Begin a turn: reset the counts, and let some held connections parse a request."""
        self._reads_of_flow = READS_ALONE if alone else READS_OF_FLOW
        self._read.clear()
        if not self.held:
            return
        for _ in range(READS_ALONE if alone else READS_HELD):
            if not self.held:
                return
            flow = self._round.first()
            held = self.held[flow]
            reader = held.popleft()
            if alone:
                self._read[flow] = self._read.get(flow, 0) + 1
            if held:
                self._round.served(flow)
            else:
                del self.held[flow]
                self._round.drop(flow)
            reader.read()
        if self.held:
            self._turns.soon()
