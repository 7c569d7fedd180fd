"""Requests that need the leader, from admission to their answer.

A write carries its client's request id. An attempt with an unknown outcome (leadership lost, link down) is therefore
repeated, marked as a retry, and the state machine answers it with the result of the first attempt.

A ticket that had to wait is dropped if its client has given up meanwhile. That client has gone on, and a late write
could undo its newer ones: a late deletion would release a lock that it has acquired again.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Hashable
from dataclasses import dataclass, replace
from typing import Any

import msgpack

from kcore.env import Clock
from kstore.command import COMMAND_BYTES_MAX, Command
from kstore.errors import NoLeader, Overloaded, StoreError, Timeout, from_wire
from kstore.wire import WRITE, failure, split_result

INFLIGHT_MAX = 20_000
"""Requests in flight at one member."""
ORDINARY_INFLIGHT_MAX = 18_000
"""The lower limit for writes in flight. The difference is reserved for lease renewals and operators."""
INFLIGHT_BYTES_MAX = 128 * 1024 * 1024
"""Bytes of commands in flight at one member."""
OWN_REQUESTS_MAX = 16
"""The requests that each client may have in flight beyond those limits, with the bytes of one largest command.

A follower has admitted what it forwards, so it may have as much beyond them as within them.
"""
SLOWEST_BYTES_PER_S = 100_000
"""The rate that a write's deadline allows for: a link of 5 Mbit/s, which carries the bytes up to six times."""
CANCELLATIONS_MAX = 4_096
"""The cancelled requests that are remembered of one client or peer. The next sweep drops their tickets."""

Respond = Callable[[bytes], None]
"""A callback that takes the packed result of a request, once."""
GaveUp = Callable[[], bool]
"""Tells whether the client of a request has stopped waiting for the result."""


def never_gives_up() -> bool:
    """The `GaveUp` of a member's own request."""
    return False


class Cancellations:
    """The ids of the latest requests that one client or peer has cancelled."""

    def __init__(self) -> None:
        self._ids: OrderedDict[int, None] = OrderedDict()

    def add(self, number: int) -> None:
        self._ids[number] = None
        if len(self._ids) > CANCELLATIONS_MAX:
            self._ids.popitem(last=False)

    def has(self, number: int) -> bool:
        return number in self._ids


async def answer_of(request: Callable[[Respond, GaveUp], None]) -> Any:
    """Make a request, and return the body of its result. Raises the StoreError that the result holds.

    Cancelling the task gives the request up.
    """
    answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
    request(lambda result: None if answer.done() else answer.set_result(result), answer.cancelled)
    return unpack_result(await answer)


def unpack_result(result: bytes) -> Any:
    """The body of a packed result. Raises the StoreError that it holds."""
    if result[0]:
        raise from_wire(*split_result(result))
    return msgpack.unpackb(result[1:])  # a member has made it, so its arrays may have any length


@dataclass(eq=False, slots=True)
class Ticket:
    """One request that needs the leader."""

    op: int
    body: Any
    """By `op`: a write's encoded command, a lease's id, a hash's revision, or an operator's verb and arguments."""
    respond: Respond
    deadline: float
    guard: bytes | None = None
    """Key of a compare-and-swap: see kstore.member.contention."""
    size: int = 0
    """Bytes that count against INFLIGHT_BYTES_MAX."""
    gave_up: GaveUp = never_gives_up
    uncertain: bool = False
    """Whether an earlier attempt by this member may have been applied."""
    forwarded_in: int = 0
    """The term in which a follower forwarded the request to this member; 0 for a request of its own clients."""
    charged_to: Hashable = None
    """The client in whose own room the request was admitted; None if it is within the member's limits."""

    @property
    def command(self) -> Command | None:
        """The command of a write. None if it is malformed, which the state machine reports."""
        try:
            return Command.decode(self.body)
        except StoreError:
            return None

    @property
    def may_be_applied(self) -> bool:
        """Whether an earlier attempt, through any member, may have been applied. A refusal could then be false."""
        command = self.command
        return command is not None and command.retry


class Tickets:
    """Counts the open tickets of a member, and holds those that wait for another attempt."""

    def __init__(self, clock: Clock, timeout_s: float, wake: Callable[[], None]) -> None:
        """Set up the count. `wake` makes the router begin to retry and expire waiting requests."""
        self._now = clock.monotonic
        self._timeout_s = timeout_s
        self._wake = wake
        self.inflight = self._bytes = 0
        self._beyond: dict[Hashable, tuple[int, int]] = {}
        """The requests and the bytes that each client has beyond the member's limits."""
        self.waiting: list[Ticket] = []

    def open(  # noqa: PLR0917 — every write passes here, and keywords are slower
        self,
        op: int,
        body: Any,
        respond: Respond,
        guard: bytes | None = None,
        gave_up: GaveUp = never_gives_up,
        client: Hashable = None,
    ) -> Ticket:
        """Admit a request. Raises Overloaded.

        client: its connection, or the id of the follower that forwarded it. None for the member's own.
        """
        most, size = (ORDINARY_INFLIGHT_MAX, len(body)) if op == WRITE else (INFLIGHT_MAX, 0)
        deadline = self._now() + self._timeout_s + size / SLOWEST_BYTES_PER_S
        if self.inflight < most and self._bytes + size <= INFLIGHT_BYTES_MAX:
            self.inflight += 1
            self._bytes += size
            return Ticket(op, body, respond, deadline, guard, size, gave_up)
        requests, held = self._beyond.get(client, (0, 0))
        room = (most, INFLIGHT_BYTES_MAX) if isinstance(client, int) else (OWN_REQUESTS_MAX, COMMAND_BYTES_MAX)
        if client is None or requests >= room[0] or held + size > room[1]:
            limit = f'{most} requests' if self.inflight >= most else f'{INFLIGHT_BYTES_MAX} bytes of writes'
            raise Overloaded(f'more than {limit} under way')
        self._beyond[client] = (requests + 1, held + size)
        return Ticket(op, body, respond, deadline, guard, size, gave_up, charged_to=client)

    def finish(self, ticket: Ticket, result: bytes) -> None:
        if ticket.charged_to is None:
            self.inflight -= 1
            self._bytes -= ticket.size
        else:
            requests, held = self._beyond.pop(ticket.charged_to)
            if requests > 1:
                self._beyond[ticket.charged_to] = (requests - 1, held - ticket.size)
        ticket.respond(result)

    def fail(self, ticket: Ticket, error: StoreError) -> None:
        self.finish(ticket, failure(error))

    def drop(self, ticket: Ticket) -> None:
        """End a ticket whose client has given up. The error tells the member's own code whether the outcome is open."""
        kind = Timeout if ticket.uncertain else NoLeader
        self.fail(ticket, kind('the client has given up'))

    def retry(self, ticket: Ticket, *, uncertain: bool) -> None:
        """Queue the ticket for the router's next sweep. uncertain: the last attempt may have been applied."""
        if uncertain and ticket.op == WRITE and not ticket.uncertain:
            ticket.uncertain = True
            command = ticket.command
            if command is not None:
                ticket.body = replace(command, retry=True).encode()
        self.waiting.append(ticket)
        self._wake()
