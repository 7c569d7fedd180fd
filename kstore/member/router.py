"""Brings each ticket to the leader: serves it here, forwards it, or holds it until a leader is known.

A ticket waits at most until its deadline. Then it fails with NoLeader, or with Timeout if it may have been applied.

Only the member that has the client's connection knows whether the client still waits. So it alone brings a ticket to a
new leader, and it tells the leader when the client gives up.
"""

import asyncio
from collections import defaultdict, deque
from collections.abc import Hashable, Sequence
from functools import partial
from typing import Any, NoReturn

from kcore.env import Env
from kstore.errors import NoLeader, NotLeader, Overloaded, ResultTooLarge, StoreError, Timeout
from kstore.member.barrier import ReadBarrier
from kstore.member.leader import Leader
from kstore.member.leaselinks import MARKER, NO_ID, LeaseLinks
from kstore.member.tickets import Cancellations, GaveUp, Respond, Ticket, Tickets, answer_of, never_gives_up
from kstore.replication.node import Node
from kstore.replication.peers import Peers
from kstore.wire import FRAME_BYTES_MAX, WRITE, Op, failure

PENDING_CHECK_S = 0.05
"""Interval at which waiting requests are retried and their deadlines checked."""
ANSWER_BYTES_MAX = FRAME_BYTES_MAX // 2
"""The largest result for a forwarded request. A frame over the limit would close the link to the follower."""
_NOT_TRIED = (NoLeader.code, Overloaded.code)
"""Errors that tell a client that its write was not applied. After an attempt with an unknown outcome they could lie."""
LEASE_LINK_S = 0.5
"""How long a renewal waits for its answer on the lease link, before it is sent on the main link too."""
_KEEPALIVE = int(Op.KEEPALIVE)
_CANCEL = int(Op.CANCEL)


class Router:
    """Routes the tickets of one member."""

    def __init__(
        self,
        node: Node,
        peers: Peers,
        leader: Leader,
        *,
        lease_links: LeaseLinks,
        tickets: Tickets,
        barrier: ReadBarrier,
        env: Env,
        pending: asyncio.Event,
    ) -> None:
        """`pending` is set when a ticket or a read starts to wait."""
        self._node = node
        self._peers = peers
        self._lease_links = lease_links
        self._leader = leader
        self._tickets = tickets
        self._barrier = barrier
        self._clock = env.clock
        self._pending = pending
        self._forwarded: dict[int, tuple[int, Ticket]] = {}
        """Forward id → the member that got the ticket, and the ticket."""
        self._on_lease_link: deque[tuple[float, int]] = deque()
        """When each recent renewal was forwarded on a lease link, with its id."""
        self._last_id = env.rng.getrandbits(48)
        """It starts at random, because the leader may still answer what this member forwarded before a restart."""
        self._cancelled: defaultdict[int, Cancellations] = defaultdict(Cancellations)
        """The forwarded requests that each follower has cancelled."""
        self.failed = 0
        """Tickets that reached their deadline."""

    def submit(
        self,
        op: int,
        body: Any,
        respond: Respond,
        guard: bytes | None = None,
        gave_up: GaveUp = never_gives_up,
        *,
        client: Hashable = None,
    ) -> None:
        """Have the leader serve a request. Raises Overloaded."""
        self._route(self._tickets.open(op, body, respond, guard, gave_up, client))

    async def ask(self, op: int, body: Any, guard: bytes | None = None) -> Any:
        """Have the leader serve a request, and return the body of its result. Raises StoreError."""
        return await answer_of(lambda respond, gave_up: self.submit(op, body, respond, guard, gave_up))

    def _route(self, ticket: Ticket) -> None:
        if self._node.is_leader:
            self._leader.serve(ticket)
        elif not self._forward(ticket):
            self._tickets.retry(ticket, uncertain=False)

    # -- forwarding ----------------------------------------------------------------------------------------------

    def _forward(self, ticket: Ticket) -> bool:
        leader = self._node.leader_id
        if not leader:
            return False
        self._last_id += 1
        if ticket.op == _KEEPALIVE and self._lease_links.forward(leader, self._last_id, ticket.op, ticket.body):
            self._on_lease_link.append((self._clock.monotonic(), self._last_id))
        elif not self._peers.forward(leader, [self._last_id, ticket.op, ticket.body, ticket.guard]):
            return False
        self._forwarded[self._last_id] = (leader, ticket)
        self._pending.set()
        return True

    def serve_forwarded(self, peer: int, items: Sequence[Any]) -> None:
        """Serve one frame of `[id, op, body, guard]` from a peer."""
        match items:
            case [[_, op, _, guard], *_] if guard == MARKER and op != WRITE:
                for item in items:
                    _, op, body, _ = item
                    if not self._lease_links.take(peer, op, body):
                        self._serve_item(peer, item, self._lease_links)
            case _:
                if self._node.is_leader:
                    self._node.report_traffic(peer)  # its answers to heartbeats may wait behind many of these
                for item in items:
                    self._serve_item(peer, item, self._peers)

    def _serve_item(self, peer: int, item: Sequence[Any], links: Peers | LeaseLinks) -> None:
        """Serve a request from a peer that takes this member for the leader, and answer on `links`."""
        number, op, body, guard = item
        if op == _CANCEL:
            self._cancelled[peer].add(body)
            return

        def respond(result: bytes) -> None:
            if len(result) > ANSWER_BYTES_MAX:
                result = failure(ResultTooLarge(f'the request was served, but its result has {len(result)} bytes'))
            links.answer(peer, [number, result])

        if not self._node.is_leader:
            respond(failure(NotLeader('leadership has moved')))
            return
        try:
            ticket = self._tickets.open(op, body, respond, guard, partial(self._cancelled[peer].has, number), peer)
        except Overloaded as e:
            respond(failure(e))
            return
        ticket.forwarded_in = self._node.term
        self._leader.serve(ticket)

    def answered(self, number: int, result: bytes) -> None:
        """Take the leader's answer to a forwarded ticket. A late answer is dropped."""
        found = self._forwarded.pop(number, None)
        if found is None:
            return
        ticket = found[1]
        code = result[0] if result else 0
        if code == NotLeader.code or (ticket.uncertain and code in _NOT_TRIED):
            self._tickets.retry(ticket, uncertain=False)
        elif code == Timeout.code and ticket.op == WRITE:  # see `_hand_back`
            self._tickets.retry(ticket, uncertain=True)
        else:
            self._tickets.finish(ticket, result)

    def peer_lost(self, peer: int) -> None:
        """Retry the tickets that were forwarded to `peer`. Their outcome is unknown."""
        for number in [number for number, (target, _) in self._forwarded.items() if target == peer]:
            self._tickets.retry(self._forwarded.pop(number)[1], uncertain=True)

    # -- deadlines -----------------------------------------------------------------------------------------------

    async def run(self) -> NoReturn:
        """Sweep periodically while any request waits. It may wait for a leader that has failed during quiescence."""
        while True:
            await self._pending.wait()
            await asyncio.sleep(PENDING_CHECK_S)
            if self._tickets.waiting or self._forwarded or self._barrier.waiting or self._barrier.in_round:
                self._node.wake()
            else:
                self._pending.clear()
            self.sweep()

    def sweep(self) -> None:
        """Retry waiting requests and fail overdue ones. Also called at each change of leader."""
        now = self._clock.monotonic()
        self._leave_former_leaders()
        waiting = self._tickets.waiting
        self._tickets.waiting = []
        for ticket in waiting:
            self._try_again(ticket, now)
        ended = [n for n, (_, ticket) in self._forwarded.items() if ticket.deadline <= now or ticket.gave_up()]
        for number in ended:
            self._cancel(number)
        self._resend_renewals(now)
        self._barrier.sweep(now)

    def _resend_renewals(self, now: float) -> None:
        """Send overdue renewals on the main link. After a partition, TCP may resume that one seconds earlier."""
        while self._on_lease_link and self._on_lease_link[0][0] + LEASE_LINK_S <= now:
            _, number = self._on_lease_link.popleft()
            if number in self._forwarded:
                leader, ticket = self._forwarded[number]
                self._peers.forward(leader, [number, ticket.op, ticket.body, None])

    def _try_again(self, ticket: Ticket, now: float) -> None:
        if ticket.gave_up():
            self._tickets.drop(ticket)
        elif ticket.deadline <= now and ticket.uncertain:
            self._expire(ticket, Timeout('the write was not confirmed in time; retrying the same request is safe'))
        elif ticket.deadline <= now:
            self._expire(ticket, NoLeader('no leader was elected in time'))
        elif ticket.forwarded_in and ticket.forwarded_in != self._node.term and self._node.leader_id:
            self._hand_back(ticket)
        else:
            self._route(ticket)

    def _hand_back(self, ticket: Ticket) -> None:
        """Return a ticket to the follower that forwarded it, because a new leader has been elected since."""
        kind = Timeout if ticket.uncertain else NotLeader
        self._tickets.fail(ticket, kind('leadership has moved'))

    def _cancel(self, number: int) -> None:
        """End a forwarded ticket without its answer. The leader may still hold it in a queue, so it is told."""
        leader, ticket = self._forwarded.pop(number)
        self._peers.forward(leader, [NO_ID, Op.CANCEL, number, None])
        ticket.uncertain = True
        if ticket.gave_up():
            self._tickets.drop(ticket)
        else:
            self._expire(ticket, Timeout('the leader did not answer in time'))

    def _leave_former_leaders(self) -> None:
        """Take tickets back from a leader that was replaced. It may be paused, cut off or removed, and never answer.

        An administrative request is not safe to repeat, so it stays with a former leader that still votes.
        """
        leader = self._node.leader_id
        if not leader:
            return
        stale = [n for n, (target, _) in self._forwarded.items() if target != leader]
        if not stale:
            return
        voters = self._node.status().conf.voters
        for number in stale:
            target, ticket = self._forwarded[number]
            if ticket.op != Op.ADMIN or target not in voters:
                del self._forwarded[number]
                self._tickets.retry(ticket, uncertain=True)

    def _expire(self, ticket: Ticket, error: StoreError) -> None:
        self.failed += 1
        self._tickets.fail(ticket, error)
