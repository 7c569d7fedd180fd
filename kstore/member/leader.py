"""Serves requests (tickets) at the leader. A write is checked for space, queued if contended, and proposed."""

from collections.abc import Callable, Mapping
from typing import Any

from kstore.command import STAMPED, Action
from kstore.errors import BadRequest, Corrupt, Denied, NoSpace, Outdated, StoreError
from kstore.member.barrier import ReadBarrier
from kstore.member.contention import Contention
from kstore.member.leasekeeper import LeaseKeeper
from kstore.member.levels import Levels
from kstore.member.space import Space, grows
from kstore.member.tickets import Ticket, Tickets
from kstore.raft.errors import LeadershipLost, LogFull
from kstore.replication.node import Node
from kstore.state.auth import USER_EMPTY
from kstore.state.fsm import StoreFsm
from kstore.wire import WRITE

_OUTDATED = Outdated.code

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
        levels: Levels,
        leases: LeaseKeeper,
        services: Mapping[int, Service],
    ) -> None:
        """`services` holds the handlers of all operations other than writes."""
        self._node = node
        self._fsm = fsm
        self._levels = levels
        self._leases = leases
        self._space = space
        self._tickets = tickets
        self._contention = Contention(fsm, tickets, barrier, self._propose)
        self._services = {WRITE: self.write, **services}
        space.on_disk_full = self._hand_over

    def _hand_over(self) -> None:
        """Let another member lead, because this one's full disk would refuse the puts of all.

        It is tried once for each time that the disk fills, so leadership comes to rest if all disks are full.
        """
        if not self._node.is_leader:
            return
        status = self._node.status()
        others = [m for m in status.conf.voters if m != status.leader and m in status.peers and status.peers[m].active]
        if others:
            self._node.transfer_leader(max(others, key=lambda m: status.peers[m].match))

    def serve(self, ticket: Ticket) -> None:
        try:
            self._services.get(ticket.op, _refuse)(ticket)
        except StoreError as e:
            self._tickets.fail(ticket, e)

    def write(self, ticket: Ticket) -> None:
        """Check for space, queue a compare-and-swap behind others of its key, and propose. Raises StoreError."""
        if self._fsm.alarms or self._fsm.auth.accounts.enabled:
            self._admit(ticket)
        self._space.admit(ticket.body)
        if self._leases.settled_term != self._node.term and self._leases.holds_back(ticket):
            self._tickets.retry(ticket, uncertain=False)
        elif not self._contention.take(ticket):
            self._propose(ticket)

    def _admit(self, ticket: Ticket) -> None:
        """Refuse a write that a manually raised alarm forbids, or that only the leader itself may propose."""
        if self._fsm.auth.accounts.enabled and not ticket.body.startswith(STAMPED):
            command = ticket.command
            if command is not None and not command.client:
                raise Denied(USER_EMPTY)
        if self._fsm.alarms:
            kinds = {kind for _, kind in self._fsm.alarms}
            command = ticket.command
            if 'CORRUPT' in kinds and command is not None and not command.retry and command.action <= Action.REVOKE:
                raise Corrupt('the alarm CORRUPT was raised by hand: no writes until it is disarmed')
            if grows(ticket.body):
                raise NoSpace('the alarm NOSPACE was raised by hand: no puts until it is disarmed')

    def _propose(self, ticket: Ticket, after: Callable[[], None] | None = None) -> None:
        """Replicate the ticket's command. `after` is called when this attempt has ended."""

        def done(result: Any) -> None:
            if isinstance(result, bytes):
                if result[0] == _OUTDATED:
                    self._levels.outdated(ticket, result)
                else:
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
