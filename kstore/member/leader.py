"""What the leading member does with a ticket. A write takes three steps: space, contention, propose."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from kstore.errors import BadRequest, NoSpace, StoreError
from kstore.member.barrier import ReadBarrier
from kstore.member.contention import Contention
from kstore.member.space import Space
from kstore.member.tickets import Ticket, Tickets
from kstore.raft.errors import LeadershipLost, LogFull
from kstore.replication.node import Node
from kstore.state.fsm import StoreFsm
from kstore.wire import Op

Service = Callable[[Ticket], None]
"""Finishes or retries a ticket, now or later. It may raise StoreError instead, which becomes the answer."""


class Leader:
    """Serves tickets while this member leads."""

    def __init__(
        self,
        node: Node,
        fsm: StoreFsm,
        *,
        space: Space,
        tickets: Tickets,
        barrier: ReadBarrier,
        services: Mapping[int, Service],
    ) -> None:
        """`services` holds the handlers of all operations other than writes."""
        self._node = node
        self._space = space
        self._tickets = tickets
        self._contention = Contention(fsm, tickets, barrier, self._propose)
        self._services = {Op.WRITE: self.write, **services}

    def serve(self, ticket: Ticket) -> None:
        try:
            self._services.get(ticket.op, _refuse)(ticket)
        except StoreError as e:
            self._tickets.fail(ticket, e)

    def write(self, ticket: Ticket) -> None:
        """Check for space, queue a compare-and-swap behind others of its key, and propose. Raises NoSpace."""
        self._space.admit(ticket.body)
        if not self._contention.take(ticket):
            self._propose(ticket)

    def _propose(self, ticket: Ticket, after: Callable[[], None] | None = None) -> None:
        """Replicate the ticket's command. `after` is called when this attempt has ended."""

        def done(result: Any) -> None:
            if isinstance(result, bytes):
                self._tickets.finish(ticket, result)
            elif isinstance(result, LogFull) and not ticket.may_be_applied:
                self._tickets.fail(ticket, NoSpace(str(result)))
            else:
                self._tickets.retry(ticket, uncertain=isinstance(result, LeadershipLost))
            if after is not None:
                after()

        self._node.propose(ticket.body, done)


def _refuse(ticket: Ticket) -> None:
    raise BadRequest(f'operation {ticket.op!r} cannot be forwarded')
