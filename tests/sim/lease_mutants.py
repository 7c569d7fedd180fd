"""Planted bugs of leases, of locks, and of writes whose clients have given up."""

# ruff: noqa: E501 — planted code is quoted as it stands
from tests.sim.mutant import Mutant

RENEWALS = 'unit tests/servers/sim/kstore/test_renewals.py'
GIVEN_UP = 'unit tests/servers/sim/kstore/test_given_up.py'

LEASE_MUTANTS = (
    # --- leases ---------------------------------------------------------------------------------------------------
    Mutant('a renewal needs no proof of leadership', 'store', 669, 'kstore/member/leasekeeper.py',
           'if is_simple and now < self._proof.until:', 'if True:'),
    Mutant('a proof of leadership counts from its answer', RENEWALS, 0, 'kstore/member/proof.py',
           'self.until = ended.covers_until', 'self.until = self._now() + 0.001 + PROOF_S'),
    Mutant("a new leader leaves no time for its predecessor's renewals", RENEWALS, 0, 'kstore/member/leasekeeper.py',
           'start = self._clock.monotonic() + PROOF_S', 'start = self._clock.monotonic()'),
    Mutant('a new leader revokes a lease at once', RENEWALS, 0, 'kstore/member/leasekeeper.py',
           'command.action == Action.REVOKE', 'False'),
    Mutant('a lease is denied without a round', RENEWALS, 0, 'kstore/member/leasekeeper.py',
           'self._leases.remaining(lease_id, now) > 0 and ', ''),
    Mutant('a renewal overtakes a revocation in the log', RENEWALS, 0, 'kstore/member/leasekeeper.py',
           ' and not self._revocations.is_pending(lease_id)', ''),
    Mutant('a lease is revived after its deadline', 'unit tests/unit/kstore/test_lease.py', 0, 'kstore/mvcc/lease.py',
           'if lease is None or deadline is None or deadline <= now:', 'if lease is None or deadline is None:'),
    Mutant('a renewal keeps the old checkpoint', 'unit tests/unit/kstore/test_leasekeeper.py::test_a_renewal_withdraws_a_checkpoint_that_is_still_being_proposed', 0, 'kstore/member/leasekeeper.py',
           'elif ttl_s and self._leases.has_checkpoint(lease_id):', 'elif False:'),
    Mutant('a renewal overlooks a checkpoint on its way', 'unit tests/unit/kstore/test_leasekeeper.py', 0, 'kstore/mvcc/lease.py',
           ' or lease_id in self.proposed_checkpoints', ''),
    Mutant('a new leader counts leases before all is applied', 'unit tests/unit/kstore/test_leasekeeper.py', 0, 'kstore/member/leasekeeper.py',
           '        self._barrier.read(ready)\n\n    def serve', '        ready(None)\n\n    def serve'),
    Mutant('a new leader starts every lease anew', 'store', 211, 'kstore/mvcc/lease.py',
           'now + lease.remaining_s for lease', 'now + lease.ttl_s for lease'),
    Mutant('a lease ends and its keys stay', 'store', 4, 'kstore/mvcc/txn.py', 'batched(store.leased(lease_id),', 'batched((),'),
    Mutant('a restored snapshot keeps the old leases', 'store', 53, 'kstore/mvcc/store.py',
           'self.leases = leases', "self.leases = getattr(self, 'leases', leases)"),
    Mutant('a detached key goes with its old lease', 'store', 5, 'kstore/mvcc/store.py',
           'if old_lease and old_lease != lease:', 'if False:'),
    Mutant('a proof of leadership waits behind entries', 'locks', 2, 'kstore/member/proof.py',
           '        self._links.ask_term(self._node.term, number)\n', ''),
    Mutant('a forwarded renewal waits behind writes', 'locks', 2, 'kstore/member/router.py', 'if ticket.op == _KEEPALIVE and', 'if False and'),
    Mutant('a follower confirms any term', RENEWALS, 0, 'kstore/member/leaselinks.py', 'elif term == self._term():', 'else:'),
    Mutant('a renewal depends on its lease link', RENEWALS, 0, 'kstore/member/router.py', '        self._resend_renewals(now)\n', ''),
    Mutant('a lease expires while its renewal waits', 'unit tests/unit/kstore/test_leasekeeper.py', 0, 'kstore/mvcc/lease.py',
           'self._deadlines[lease_id] = _SUSPENDED', 'pass'),
    Mutant('a renewal on time costs an entry', 'locks', 10, 'kstore/mvcc/lease.py', 'is_first = self.remaining_s == self.ttl_s', 'is_first = False'),
    Mutant('each late renewal costs an entry', RENEWALS, 0, 'kstore/member/leasekeeper.py', 'self._is_withdrawing = True', 'pass'),
    Mutant('changing leaders keep a lease alive', 'locks', 3, 'kstore/mvcc/lease.py', 'if last_term_s < lease.ttl_s + 1', 'if False'),
    Mutant('each failover checkpoints all leases', RENEWALS, 0, 'kstore/mvcc/lease.py', ' if last_term_s < lease.ttl_s + 1', ''),
    Mutant('a grant names a revision that is past', 'locks', 0, 'kstore/etcdapi/lease.py', 'await self._api.up_to_date()  # the result', '# the result'),
    # --- writes that are given up, and locks ----------------------------------------------------------------------
    Mutant('a ticket is sent after its client has given up', 'locks', 0, 'kstore/member/router.py',
           'float) -> None:\n        if ticket.gave_up():', 'float) -> None:\n        if False:'),
    Mutant('a write that waits for its session outlives its call', 'locks', 4, 'kstore/etcdapi/proposer.py', 'if write.gave_up():', 'if False:'),
    Mutant('the native client gives up in silence', 'locks', 0, 'kstore/client/calls.py', 'self._notify(Op.CANCEL, call.number)', 'pass'),
    Mutant('a write outlives its connection', 'locks', 0, 'kstore/member/connection.py', 'self._transport is None or self.cancelled', 'self.cancelled'),
    Mutant('a queued swap outlives its call', GIVEN_UP, 0, 'kstore/member/contention.py', 'if ticket.gave_up():', 'if False:'),
    Mutant("a deposed leader repeats a follower's write", GIVEN_UP, 0, 'kstore/member/router.py', '        ticket.forwarded_in = self._node.term\n', ''),
    Mutant('a failed Lock call leaves its key', 'locks', 1, 'kstore/etcdapi/concurrency.py', 'contender.has_failed = True', 'pass'),
    Mutant('a Lock call that is late on the wire leaves its key', GIVEN_UP, 0, 'kstore/etcdapi/proposer.py',
           'if write.on_settled is not None and code', 'if False and code'),
    Mutant('a Lock call takes over a key that is about to be deleted', 'locks', 25, 'kstore/etcdapi/concurrency.py', 'if place.mod == contender.owned:', 'if True:'),
    Mutant('a native lock is released without a compare', GIVEN_UP, 0, 'kstore/recipes/lock.py',
           'await keys.delete(self._client, held.key, held.token)', 'await self._client.delete(held.key)'),
)  # fmt: skip
