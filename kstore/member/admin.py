"""Administrative requests at the leader: membership changes and leadership transfer. Each is `[verb, *arguments]`.

Membership changes by one member at a time. `add` creates a learner, which receives the log but does not vote. `promote`
makes it a voter once it has caught up. `remove` is refused if the remaining members would have no quorum. A member's
address is replicated before it is added, and deleted after it is removed.

Each request first passes the read barrier: a deposed leader would answer from a membership that no longer holds.

Irreversible: a member is removed by a committed entry, and only if the remaining voters that answer now are a quorum.
"""

import reprlib
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

import structlog

from kcore.settings import is_address
from kstore.command import Action, Command
from kstore.errors import BadRequest, NotLeader, Refused, StoreError, Timeout
from kstore.member.barrier import ReadBarrier
from kstore.member.tickets import Ticket, Tickets
from kstore.mvcc import operations
from kstore.raft.confchange import ConfChange, Op
from kstore.raft.errors import NotLeader as NoLeaderHere
from kstore.raft.errors import ProposalDropped, RaftError
from kstore.replication.node import Node
from kstore.wire import pack, success

log = structlog.get_logger('kstore.admin')

PROMOTE_LAG_MAX = 1_000
"""Log entries by which a learner may lag when it is promoted."""

Step = Callable[[], None]


class Admin:
    """Serves administrative tickets at the leader."""

    def __init__(
        self, node: Node, tickets: Tickets, barrier: ReadBarrier, addresses: Callable[[], Mapping[int, str]]
    ) -> None:
        self._barrier = barrier
        self._node = node
        self._tickets = tickets
        self._addresses = addresses

    def serve(self, ticket: Ticket) -> None:
        """Serve one request, once this member has proved that it leads."""

        def ready(error: StoreError | None) -> None:
            if ticket.gave_up():
                self._tickets.drop(ticket)
                return
            if error is not None or not self._node.is_leader or self._node.is_handing_over:
                self._tickets.retry(ticket, uncertain=False)
                return
            try:
                self._run(ticket)
            except ProposalDropped as e:
                self._tickets.fail(ticket, Refused(str(e)))
            except StoreError as e:
                self._tickets.fail(ticket, e)

        self._barrier.read(ready)

    def _run(self, ticket: Ticket) -> None:
        """Carry out the ticket's request. Raises BadRequest, Refused, ProposalDropped."""
        match ticket.body:
            case [_, member, *_] if type(member) is not int:  # True and 1.0 would compare equal to the member 1
                raise BadRequest('a member id must be an integer')
            case ['add', member, address]:
                self._add(ticket, member, address)
            case ['promote', member]:
                self._promote(ticket, member)
            case ['update', member, address]:
                self._update(ticket, member, address)
            case ['remove', member]:
                self._remove(ticket, member)
            case ['move-leader', member]:
                self._move(ticket, member)
            case _:
                raise BadRequest(f'unknown administrative request {reprlib.repr(ticket.body)}')

    # -- membership ----------------------------------------------------------------------------------------------

    def _add(self, ticket: Ticket, member: int, address: Any) -> None:
        if not 0 < member < 1 << 31 or not isinstance(address, str) or not is_address(address):
            raise BadRequest('add wants a member id from 1 to 2^31-1 and HOST:PORT')
        if member in self._member_ids():
            raise Refused(f'{member} is a member already')
        self._check_unused(member, address)
        change = ConfChange(((Op.ADD_LEARNER, member),))
        self._set_address(ticket, member, address, lambda: self._change(ticket, change, lambda: self._done(ticket)))

    def _promote(self, ticket: Ticket, member: int) -> None:
        status = self._node.status()
        if member not in status.conf.learners:
            raise Refused(f'{member} is no learner')
        peer = status.peers.get(member)
        feeding = peer is not None and peer.active and peer.state == 'replicate'
        if peer is None or not feeding or status.last - peer.match > PROMOTE_LAG_MAX:
            behind = status.last - (peer.match if peer else 0)
            raise Refused(f'learner {member} is not in sync with the leader: {behind} entries behind')
        self._change(ticket, ConfChange(((Op.ADD_VOTER, member),)), partial(self._answer_once_known, ticket))

    def _answer_once_known(self, ticket: Ticket) -> None:
        """Answer once a quorum knows that a change is committed. Followers store that with the next entry.

        Until then they count by the old membership. If that had two voters, they could not replace a lost leader.
        """

        def done(result: Any) -> None:
            if isinstance(result, bytes):
                self._done(ticket)
            else:  # a refusal would be false, because the change is made
                self._tickets.fail(ticket, _not_confirmed(result))

        self._node.propose(Command(Action.NOTHING).encode(), done)

    def _update(self, ticket: Ticket, member: int, address: Any) -> None:
        if member not in self._member_ids():
            raise Refused(f'{member} is no member')
        if not isinstance(address, str) or not is_address(address):
            raise BadRequest('update wants a member id and HOST:PORT')
        self._check_unused(member, address)
        self._set_address(ticket, member, address, partial(self._done, ticket))

    def _check_unused(self, member: int, address: str) -> None:
        if any(self._addresses().get(other) == address for other in self._member_ids() - {member}):
            raise Refused(f'another member has the address {address}')

    def _remove(self, ticket: Ticket, member: int) -> None:
        status = self._node.status()
        forget = partial(self._set_address, ticket, member, '', partial(self._done, ticket))
        if member not in self._member_ids():
            if member not in self._addresses():
                raise Refused(f'{member} is no member')
            forget()  # it removed itself as leader, so its successor has to delete its address
            return
        if not status.checked:
            self._tickets.retry(ticket, uncertain=False)  # a ticket that waits ends quiescence
            return
        rest = [v for v in status.conf.voters if v != member]
        active = sum(v == self._node.config.id or status.peers[v].active for v in rest)
        if not rest or (member in status.conf.voters and active < len(rest) // 2 + 1):
            raise Refused(f'without {member} only {active} of {len(rest)} voters would answer: unhealthy cluster')
        change = ConfChange(((Op.REMOVE, member),))
        self._change(ticket, change, forget)

    def _member_ids(self) -> set[int]:
        conf = self._node.status().conf
        return {*conf.voters, *conf.learners, *conf.outgoing, *conf.learners_next}

    def _set_address(self, ticket: Ticket, member: int, address: str, then: Step) -> None:
        def done(result: Any) -> None:
            if isinstance(result, bytes):
                then()
            else:
                self._unconfirmed(ticket, result)

        self._node.propose(Command(Action.MEMBER, [member, address]).encode(), done)

    def _change(self, ticket: Ticket, change: ConfChange, then: Step) -> None:
        def done(result: Any) -> None:
            if isinstance(result, RaftError):
                self._unconfirmed(ticket, result)
            else:
                log.info('membership changed', changes=str(change.changes))
                then()

        self._node.propose_conf_change(change, done)

    def _unconfirmed(self, ticket: Ticket, error: Exception) -> None:
        if isinstance(error, NoLeaderHere):
            self._tickets.fail(ticket, NotLeader('leadership has moved'))
        elif isinstance(error, ProposalDropped):
            self._tickets.fail(ticket, Refused(str(error)))
        else:
            self._tickets.fail(ticket, _not_confirmed(error))

    def _done(self, ticket: Ticket) -> None:
        conf = self._node.status().conf
        self._tickets.finish(ticket, success(pack([list(conf.voters), list(conf.learners)])))

    # -- leadership ----------------------------------------------------------------------------------------------

    def _move(self, ticket: Ticket, target: int) -> None:
        """Start a leadership transfer and answer at once; `status` shows the new leader later."""
        if target == self._node.config.id:
            raise Refused(f'{target} leads already')
        self._node.transfer_leader(operations.check_int(target, 'member'))
        self._done(ticket)


def _not_confirmed(error: Exception) -> Timeout:
    return Timeout(f'the change was not confirmed ({error}): see `members` for what holds')
