"""The leader's lease work: renewals in batches, checkpoints, expiry.

A renewal is answered only with a proof that this member still leads (see kstore.member.proof), and expiry is proposed
only after a linearizable read: a leader that was stalled or partitioned neither keeps a lease alive nor ends one.
A renewal is judged by its arrival, and its lease cannot expire while it waits. It costs no log entry, unless the lease
has a checkpoint, which is withdrawn first (see kstore.mvcc.lease).

Source: etcd's LeaseRenew (server/etcdserver/v3_server.go) and Promote (server/lease/lessor.go); differs: etcd's leader
renews without proof until it steps down.

Irreversible: a lease expires, with its keys, by the leader's monotonic clock and through a committed entry.
"""

import asyncio
import heapq
from collections.abc import Sequence
from functools import partial
from typing import Any, NoReturn

from kcore.env import Clock
from kcore.pacing import run_in_slices, start_in_slices
from kcore.steps import Steps
from kcore.tasks import set_within
from kstore.command import Action, Command
from kstore.errors import BadRequest, StoreError, TooLarge
from kstore.member.barrier import ReadBarrier
from kstore.member.proof import PROOF_S, LeadershipProof
from kstore.member.revocations import Revocations
from kstore.member.tickets import Ticket, Tickets
from kstore.mvcc.lease import CHECKPOINT_BATCH_MAX, LeaseDeadlines
from kstore.replication.node import Node
from kstore.state.fsm import StoreFsm
from kstore.wire import ITEMS_MAX, Op, pack, success

LEASE_TICK_S = 0.1
"""The shortest interval between checks for expired leases. A lease ends at most this late, plus a commit."""
CHECKPOINT_S = 1.0
"""The interval at which leases are considered for checkpoints.

No lease is shorter, so none can begin and end between two passes.
"""
IDLE_S_MAX = 60.0
"""The longest sleep while no lease needs anything."""
EXPIRE_KEYS_MAX = 1_000
"""The number of attached keys at which a log entry that expires leases takes no further lease."""
SORT_RUN_KEYS = 8_192
"""The keys of a lease that are sorted without a pause."""
WITHOUT_KEYS = b'without keys'
"""The guard of a LEASE_TTL request that needs no keys."""


class LeaseKeeper:
    """Runs the lease clocks while this member leads."""

    def __init__(
        self, fsm: StoreFsm, node: Node, *, tickets: Tickets, barrier: ReadBarrier, proof: LeadershipProof, clock: Clock
    ) -> None:
        self._fsm = fsm
        self._node = node
        self._tickets = tickets
        self._barrier = barrier
        self._proof = proof
        self._clock = clock
        self._revocations = Revocations(node)
        self._leases = LeaseDeadlines(fsm.store.leases)
        self._leading = 0
        """The term that this member leads.

        `_term` is set to it once the lease clocks run; both are 0 on other members.
        """
        self._term = 0
        self._proposed = False
        self._revocable_from = self._checkpoint_at = 0.0
        self.settled_term = 0
        """A term in which `holds_back` need not be asked any more."""
        self._led_since: float | None = None
        """When this member learnt of the present leader."""
        self._last_term_s = 0.0
        """For how long this member knew the former leader; 0 after a restart."""
        self._late: list[Ticket] = []
        """The renewals that wait for the next withdrawal of checkpoints."""
        self._is_withdrawing = False
        self._started = asyncio.Event()
        """Set when the clock of a lease starts."""
        fsm.lease_commands.on_granted = self._granted
        fsm.lease_commands.on_revoked = lambda lease_id, _: self._leases.remove(lease_id)

    def leadership(self, leader: int, term: int, member: int) -> None:
        """Start or stop the lease clocks after a change of leader."""
        now = self._clock.monotonic()
        if self._led_since is not None:
            self._last_term_s = now - self._led_since
        self._led_since = now if leader else None
        if leader != member or self._leading != term:
            self._leases.demote()
            self._term = 0
            self._leading = term if leader == member else 0
            self._proof.reset()
            self._revocations = Revocations(self._node)
            self._revocable_from = now + PROOF_S
            if self._leading:
                self._start_clocks(term)

    def _start_clocks(self, term: int) -> None:
        """Start the lease clocks once all that earlier leaders committed is applied.

        The last of it may withdraw a checkpoint.
        """

        def ready(error: StoreError | None) -> None:
            if self._leading != term:
                return
            if error is not None:
                self._start_clocks(term)
                return
            self._term = term
            start = self._clock.monotonic() + PROOF_S
            self._leases.promote(self._fsm.store.leases, start, last_term_s=self._last_term_s)
            self._checkpoint_at = start + CHECKPOINT_S + LEASE_TICK_S  # just after early checkpoints come due
            self._started.set()

        self._barrier.read(ready)

    def serve(self, ticket: Ticket) -> None:
        """Serve a KEEPALIVE or LEASE_TTL request at the leader. Raises BadRequest for any other operation.

        The ticket's body is the id of the lease.
        """
        if ticket.op == Op.KEEPALIVE:
            self._keep_alive(ticket)
        elif ticket.op == Op.LEASE_TTL:
            self._barrier.read(partial(self._describe, ticket))
        else:
            raise BadRequest(f'LeaseKeeper.serve has no case for operation {ticket.op!r}')

    def _keep_alive(self, ticket: Ticket) -> None:
        now = self._clock.monotonic()
        is_simple = self._surely_lives(ticket.body, now)
        if is_simple and now < self._proof.until:
            self._renew(ticket, True)
            return
        self._leases.suspend_expiry(ticket.body, now)
        if is_simple:
            self._proof.ask(partial(self._renew, ticket))
        else:
            self._barrier.read(lambda error: self._renew(ticket, error is None))

    def _surely_lives(self, lease_id: int, now: float) -> bool:
        """Whether a lease is alive, whatever is still to be applied. Any other answer needs a linearizable read."""
        return self._leases.remaining(lease_id, now) > 0 and not self._revocations.is_pending(lease_id)

    def holds_back(self, ticket: Ticket) -> bool:
        """Whether a write revokes a lease while the former leader may still renew it."""
        if self._leading == self._node.term and self._clock.monotonic() >= self._revocable_from:
            self.settled_term = self._leading
            return False
        command = ticket.command
        return command is not None and command.action == Action.REVOKE

    def _describe(self, ticket: Ticket, error: StoreError | None) -> None:
        with_keys = ticket.guard != WITHOUT_KEYS
        is_torn = with_keys and self._fsm.is_paused  # `Lease.keys` may show a part of that write
        if error is not None or not self._term or is_torn:
            self._tickets.retry(ticket, uncertain=False)
            return
        try:
            found = self.describe(ticket.body, with_keys=with_keys)
        except TooLarge as e:
            self._tickets.fail(ticket, e)
        else:
            start_in_slices(self._answer_description(ticket, *found))

    def _answer_description(self, ticket: Ticket, *description: Any) -> Steps[None]:
        *figures, keys = description
        keys = yield from _sorted(keys)
        self._tickets.finish(ticket, success(pack([*figures, keys])))

    def describe(self, lease_id: int, *, with_keys: bool = True) -> list[Any]:
        """A lease as `[lease, ttl, remaining, keys]`; ttl is -1 for an unknown lease. Raises TooLarge."""
        lease = self._fsm.store.leases.get(lease_id)
        if lease is None:
            return [lease_id, -1, 0.0, []]
        keys = lease.keys if with_keys else set()
        if len(keys) > ITEMS_MAX:
            raise TooLarge(f'the lease has {len(keys)} keys, and an answer holds {ITEMS_MAX}')
        remaining = min(float(lease.ttl_s), self._leases.remaining(lease_id, self._clock.monotonic()))
        return [lease_id, lease.ttl_s, round(remaining, 3), list(keys)]

    def _renew(self, ticket: Ticket, is_proved: bool) -> None:
        """Restart a lease's clock, and answer its renewal if this member has proved that it leads."""
        lease_id = ticket.body
        now = self._clock.monotonic()
        ttl_s = self._leases.renew(lease_id, now)
        if not (is_proved and self._term):
            self._tickets.retry(ticket, uncertain=False)
        elif ttl_s and self._leases.has_checkpoint(lease_id):
            self._leases.suspend_expiry(lease_id, now)
            self._late.append(ticket)
            self._withdraw()
        else:
            self._tickets.finish(ticket, success(pack([lease_id, ttl_s])))

    def _withdraw(self) -> None:
        """Withdraw the checkpoints of all late renewals in one entry, unless such an entry is under way."""
        if self._is_withdrawing or not self._late:
            return
        self._is_withdrawing = True
        batch = self._late[:CHECKPOINT_BATCH_MAX]
        del self._late[:CHECKPOINT_BATCH_MAX]
        leases = (self._fsm.store.leases.get(ticket.body) for ticket in batch)
        full_times = [(lease.id, lease.ttl_s) for lease in leases if lease is not None]

        def done(result: Any) -> None:
            for ticket in batch:
                self._renew(ticket, isinstance(result, bytes))
            self._is_withdrawing = False
            self._withdraw()

        self._node.propose(Command(Action.CHECKPOINT, [full_times]).encode(), done)

    def _granted(self, lease_id: int) -> None:
        lease = self._fsm.store.leases.get(lease_id)
        if self._term and lease is not None:
            self._leases.start(lease, self._clock.monotonic())
            self._started.set()

    async def run(self) -> NoReturn:
        """Expire and checkpoint until cancelled; does nothing while another member leads."""
        while True:
            await run_in_slices(self._leases.collect_expired(self._clock.monotonic()))
            due = self._leases.next_deadline()
            until = self._checkpoint_at if due is None else min(due, self._checkpoint_at)
            await asyncio.sleep(max(LEASE_TICK_S, until - self._clock.monotonic()))
            now = self._clock.monotonic()
            await run_in_slices(self._leases.collect_expired(now))
            look = now >= self._checkpoint_at
            if look:
                self._checkpoint_at = now + CHECKPOINT_S
            if self._proposed:
                continue
            if self._leases.expired(now):
                self._proposed = True
                self._barrier.read(self._expire)
            elif look:
                self._started.clear()
                scan = await run_in_slices(self._leases.scan(now))
                self._checkpoint(scan.due_checkpoints)
                idle_s = scan.next_due_at - self._clock.monotonic() - CHECKPOINT_S
                if idle_s > 0:
                    await set_within(self._started, min(idle_s, IDLE_S_MAX))

    def _expire(self, error: StoreError | None) -> None:
        due = self._leases.expired(self._clock.monotonic()) if error is None and self._term else []
        if due:
            self._propose(Action.EXPIRE, self._within_keys(due))
        else:
            self._proposed = False

    def _within_keys(self, due: list[int]) -> list[int]:
        """The first leases of `due`, up to and including the one with which they reach EXPIRE_KEYS_MAX keys."""
        keys = 0
        for count, lease in enumerate(map(self._fsm.store.leases.get, due), 1):
            keys += len(lease.keys) if lease else 0
            if keys >= EXPIRE_KEYS_MAX:
                return due[:count]
        return due

    def _checkpoint(self, lease_ids: list[int]) -> None:
        due = self._leases.checkpoints(lease_ids, self._clock.monotonic())
        if due:
            self._proposed = True
            self._leases.proposed_checkpoints = {lease_id for lease_id, _ in due}
            self._propose(Action.CHECKPOINT, due)

    def _propose(self, action: Action, arguments: Sequence[Any]) -> None:
        def done(_: Any) -> None:
            self._leases.proposed_checkpoints = set()
            self._proposed = False  # applied, or leadership moved: either way look again

        self._node.propose(Command(action, [arguments]).encode(), done)


def _sorted(keys: list[bytes]) -> Steps[list[bytes]]:
    runs = []
    for first in range(0, len(keys), SORT_RUN_KEYS):
        runs.append(sorted(keys[first : first + SORT_RUN_KEYS]))
        yield len(runs[-1]) // 2
    merged = []
    for key in heapq.merge(*runs):
        merged.append(key)
        yield 1
    return merged
