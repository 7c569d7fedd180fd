"""Queues the compare-and-swaps of one key at the leader, so that only a swap that can win costs a log entry.

While one swap of a key is in flight, further swaps of that key wait in a line. Meanwhile a read round proves that this
member was the leader when they arrived. Once the swap is applied, those whose compare fails are answered from the local
state, and the first whose compare holds is proposed.

A loser usually retries at once with the new revision, and only one retry can win. So losers are answered a few at a
time, oldest first: after each swap, and whenever no retry arrives within PACE_S. A line of any length drains in some
dozens of such steps.

A command marked as a retry is always proposed: its first attempt may be the swap that made its compare fail.
"""

import asyncio
from collections import deque
from collections.abc import Callable

from kstore.errors import StoreError
from kstore.member.barrier import ReadBarrier
from kstore.member.tickets import Ticket, Tickets
from kstore.state.fsm import StoreFsm

HELD_MAX = 10_000
"""Swaps that may wait, over all keys; more are proposed at once."""
RELEASE = 1
"""How many failed swaps are answered at a time when few wait."""
RELEASE_SHARE = 16
"""For every this many waiting swaps, one more loser is answered at a time."""
PACE_S = 0.002
"""The time that clients of failed swaps get to retry before more failures are answered."""

Propose = Callable[[Ticket, Callable[[], None]], None]
"""Replicates a ticket, and calls back when the attempt has ended."""


class _Line:
    """The swaps of one key: one under way, the others waiting in order of arrival."""

    __slots__ = ('arrived', 'busy', 'deciding', 'held', 'in_round', 'key', 'proven', 'timer')

    def __init__(self, key: bytes) -> None:
        self.key = key
        self.held: deque[Ticket] = deque()
        self.busy = False
        """Whether a swap of the key is in flight."""
        self.deciding = False
        self.in_round = False
        """Whether a read round for this line is in flight."""
        self.arrived = 0
        """The number of tickets that ever waited in this line."""
        self.proven = 0
        """How many of the queued swaps, counted as in `arrived`, came before a completed read round."""
        self.timer: asyncio.TimerHandle | None = None

    @property
    def ready(self) -> bool:
        """Whether the first waiting ticket is covered by a read round, and so may be answered."""
        return self.arrived - len(self.held) < self.proven


class Contention:
    """The leader's queues of compare-and-swaps, one per key."""

    def __init__(self, fsm: StoreFsm, tickets: Tickets, barrier: ReadBarrier, propose: Propose) -> None:
        self._fsm = fsm
        self._tickets = tickets
        self._barrier = barrier
        self._propose = propose
        self._loop = asyncio.get_running_loop()
        self._lines: dict[bytes, _Line] = {}
        self._count = 0

    def take(self, ticket: Ticket) -> bool:
        """Take over a compare-and-swap, to propose or refuse it in its turn. Returns False for other writes."""
        key = ticket.guard
        if key is None or ticket.uncertain or self._count >= HELD_MAX:
            return False
        line = self._lines.get(key)
        if line is None:
            line = self._lines[key] = _Line(key)
        elif line.busy or self._fsm.failed_txn_result(ticket.body) is not None:
            line.held.append(ticket)
            line.arrived += 1
            self._count += 1
            self._start_round(line)
            return True
        self._swap(line, ticket)
        return True

    def _swap(self, line: _Line, ticket: Ticket) -> None:
        if line.timer is not None:
            line.timer.cancel()
            line.timer = None
        line.busy = True
        self._propose(ticket, lambda: self._swapped(line))

    def _swapped(self, line: _Line) -> None:
        """Continue the line after its swap in flight has ended, with any outcome."""
        line.busy = False
        self._decide(line)

    def _start_round(self, line: _Line) -> None:
        """Start a read round for the tickets that have arrived so far, unless one is running."""
        if not line.in_round:
            line.in_round = True
            arrived = line.arrived
            self._barrier.read(lambda error: self._proved(line, arrived, error))

    def _proved(self, line: _Line, arrived: int, error: StoreError | None) -> None:
        line.in_round = False
        if error is not None:  # no leader here any more
            held = line.held
            line.held = deque()
            self._count -= len(held)
            for ticket in held:
                self._tickets.retry(ticket, uncertain=False)
        line.proven = arrived
        if line.arrived > arrived and line.held:
            self._start_round(line)
        if line.timer is None:
            self._decide(line)

    def _paced(self, line: _Line) -> None:
        line.timer = None
        self._decide(line)

    def _decide(self, line: _Line) -> None:
        """Answer a few losers, or propose the first swap that can win."""
        if line.deciding:
            return  # a proposal failed at once and re-entered this method
        line.deciding = True
        room = RELEASE + len(line.held) // RELEASE_SHARE
        while room and not line.busy and line.held and line.ready:
            ticket = line.held.popleft()
            self._count -= 1
            if ticket.gave_up():
                self._tickets.drop(ticket)
                continue
            refusal = self._fsm.failed_txn_result(ticket.body)
            if refusal is None:
                self._swap(line, ticket)
            else:
                self._tickets.finish(ticket, refusal)
                room -= 1
        line.deciding = False
        if line.busy:
            return
        if line.held and line.ready:
            if line.timer is None:
                line.timer = self._loop.call_later(PACE_S, self._paced, line)
        elif not line.held and not line.in_round and self._lines.get(line.key) is line:
            del self._lines[line.key]
