"""Planted bugs: does a checker find each? `python -m tests.sim.mutants [--jobs 2] [--only WORD]` prints the table.

Every bug is planted in a copy of its package outside the tree, where the simulation then runs seed after seed until
one fails. A bug that is not found means that a checker is missing, not that the bug is harmless.
"""

# ruff: noqa: E501 — planted code is quoted as it stands
import argparse
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tests.sim.cluster_mutants import CLUSTER_MUTANTS
from tests.sim.lasting_mutants import LASTING_MUTANTS
from tests.sim.lease_mutants import LEASE_MUTANTS
from tests.sim.mutant import Mutant
from tests.support.paths import ROOT

TEST_FOLDERS = ('tests/support', 'tests/unit', 'tests/servers')
"""What a direct test needs beside the planted package. In the checkout, pytest would import the package from there."""


MUTANTS = (
    # --- durability -----------------------------------------------------------------------------------------------
    Mutant('acknowledge before the write', 'store', 173, 'kstore/replication/logwriter.py',
           '            if batch.payloads:\n',
           '            for rd in list(self.unsynced)[:count]:\n                self._traffic.send(core, rd.send_after_sync)\n'
           '            if batch.payloads:\n'),
    Mutant('write without a sync', 'store', 4, 'kstore/replication/wal.py', '        file.sync()\n        self._writes += 1',
           '        self._writes += 1'),
    Mutant('leave half a batch on a full disk', 'unit tests/unit/kstore/test_wal.py', 0, 'kstore/replication/wal.py', '            file.truncate(durable)\n', ''),
    Mutant('forget the vote in a restart', 'node', 0, 'kstore/replication/wal.py',
           'return HardState(term, vote, commit)', 'return HardState(term, NO_ONE, commit)'),
    Mutant('a failed sync is tried again', 'unit tests/unit/kstore/test_wal.py::test_a_failed_sync_is_not_taken_for_a_full_disk', 0, 'kstore/replication/wal.py', '        file.sync()\n        self._writes += 1',
           '        try:\n            file.sync()\n        except OSError:\n            pass\n        self._writes += 1'),
    # --- raft -----------------------------------------------------------------------------------------------------
    Mutant('commit entries of an older term by counting', 'raft', 0, 'kstore/raft/leader.py',
           'if index > log.committed and log.term(index) == self.term:', 'if index > log.committed:'),
    Mutant('vote for a log that is behind', 'raft', 0, 'kstore/raft/roles.py',
           'granted = can_vote and core.log.is_up_to_date(m.index, m.log_term)', 'granted = can_vote'),
    Mutant('vote twice in a term', 'raft', 5, 'kstore/raft/roles.py',
           'can_vote_in_term = core.vote == m.frm or (core.vote == NO_ONE and core.leader == NO_ONE)',
           'can_vote_in_term = core.leader == NO_ONE'),
    Mutant('an append always cuts the log', 'raft', 14, 'kstore/raft/log.py',
           'if self.term(entry.index) != entry.term:', 'if entry.index > self.committed:'),
    Mutant('a heartbeat commits what a follower may not have', 'raft', 0, 'kstore/raft/leader.py',
           'commit = min(pr.match, self._core.log.committed)', 'commit = self._core.log.committed'),
    Mutant('a refusal counts as a match', 'raft', 0, 'kstore/raft/leader.py',
           'self._handle_append_rejection(m, pr)', 'self._handle_append_ack(m, pr)'),
    Mutant('no pre-vote', 'raft', 0, 'kstore/raft/roles.py',
           'if core.config.pre_vote and not transfer:', 'if False:'),
    Mutant('one majority is enough in a joint membership', 'raft', 81, 'kstore/raft/quorum.py',
           'return min(reached, _agreed_by_half(conf.outgoing, value)) if conf.outgoing else reached',
           'return reached'),
    Mutant('an old snapshot replaces a longer log', 'unit tests/unit/kstore/raft/test_core.py', 0, 'kstore/raft/roles.py',
           'if m.snapshot is not None and m.snapshot.index > log.committed:', 'if m.snapshot is not None:'),
    Mutant('a snapshot that the log proves replaces it', 'raft', 1250, 'kstore/raft/roles.py',
           'if log.matches(m.snapshot.index, m.snapshot.term):', 'if False:'),
    Mutant('a read needs no round of its own', 'raft', 354, 'kstore/raft/leader.py',
           'if self._read_round == self._sent_read_round:', 'if self._read_round == 0:'),
    Mutant('a new leader reads before it committed', 'raft', 1, 'kstore/raft/leader.py',
           'if not self._has_committed_in_term:\n            self._postponed_reads', 'if False:\n            self._postponed_reads'),
    Mutant('a standby counts as having the entries', 'store', 5, 'kstore/raft/leader.py',
           'if i == self._core.id else self.progress[i].match', 'if i == self._core.id or self.progress[i].standby else self.progress[i].match'),
    Mutant('a standby never replaces a stalled follower', 'unit tests/servers/sim/kstore/test_standby.py', 0, 'kstore/raft/leader.py',
           'if pr.standby and not self._head_start', 'if False and not self._head_start'),
    Mutant('a request that waits does not end a rest', 'unit tests/servers/sim/kstore/test_quiescence.py', 0, 'kstore/member/router.py',
           '                self._node.wake()\n', '                pass\n'),
    Mutant('a follower ends only its own rest', 'unit tests/servers/sim/kstore/test_quiescence.py', 0, 'kstore/raft/roles.py',
           '{MessageType.WAKE, MessageType.PRE_VOTE}', '{MessageType.PRE_VOTE}'),
    Mutant('a write does not interrupt a rest', 'unit tests/servers/sim/kstore/test_quiescence.py', 0, 'kstore/raft/heartbeats.py',
           'self._busy_max)\n        self.interrupt()', 'self._busy_max)'),
    Mutant('a leader rests although nobody answers', 'unit tests/servers/sim/kstore/test_quiescence.py', 0, 'kstore/raft/heartbeats.py',
           'all_answered and ', ''),
    Mutant('a client tells nobody of its silent leader', 'unit tests/servers/sim/kstore/test_quiescence.py', 0, 'kstore/client/connector.py',
           'if is_overdue and self._hooks.waiting() and', 'if False and'),
    Mutant('a removal trusts what the leader knew before its rest', 'unit tests/servers/sim/kstore/test_quiescence.py', 0, 'kstore/member/admin.py',
           'if not status.checked:', 'if False:'),
    # --- node -----------------------------------------------------------------------------------------------------
    Mutant('a waiter of an old term gets the result of another command', 'store', 45, 'kstore/replication/node.py',
           '        if leader != self.config.id or term != self._applier.term:\n            self._fail_proposals()',
           '        pass'),
    Mutant('a read accepts the answer to an older question', 'unit tests/unit/kstore/test_reads.py', 0, 'kstore/replication/reads.py',
           'if self._round and token == self._token:', 'if self._round:'),
    Mutant('a read does not wait for the state machine', 'store', 14, 'kstore/replication/reads.py',
           'while self._confirmed and self._confirmed[0][0] <= index:', 'while self._confirmed:'),
    Mutant('a lone leader answers reads at once', 'store', 137, 'kstore/raft/leader.py',
           'while self._pending_reads and self._pending_reads[0].round <= confirmed:', 'while self._pending_reads:'),
    # --- exactly once ---------------------------------------------------------------------------------------------
    Mutant('a snapshot leaves out the sessions', 'store', 4, 'kstore/state/fsm.py',
           'if table is Table.META and not key.startswith(_REPLICATED_PREFIXES):',
           'if table is Table.SESSIONS or (table is Table.META and not key.startswith(_REPLICATED_PREFIXES)):'),
    Mutant('sessions are not flushed', 'store', 3, 'kstore/state/fsm.py', '        self.store.save()\n        self.sessions.save()',
           '        self.store.save()'),
    Mutant('a retry is not marked as one', 'store', 6, 'kstore/member/tickets.py', 'replace(command, retry=True)',
           'replace(command, sequence=command.sequence + (1 << 20))'),
    Mutant('a full disk refuses what may have been done', 'unit tests/servers/sim/kstore/test_full_log.py', 0, 'kstore/member/leader.py',
           'isinstance(result, LogFull) and not ticket.may_be_applied', 'isinstance(result, LogFull)'),
    Mutant('a swap is refused without asking who leads', 'store', 297, 'kstore/member/contention.py',
           'self._barrier.read(lambda error: self._proved(line, arrived, error))', 'self._proved(line, arrived, None)'),
    Mutant('a swap wins against a newer version', 'store', 1, 'kstore/mvcc/store.py',
           "'big')) != mod:", "'big')) < mod:"),
    Mutant('the level waits for a command that needs it', 'unit tests/servers/sim/kstore/test_store_simulation.py::test_a_store_raises_its_level_as_soon_as_its_last_member_has_started', 0, 'kstore/member/levels.py',
           'self._raise(lambda raised: None)', 'pass'),
    # --- watches --------------------------------------------------------------------------------------------------
    Mutant('compaction takes the deletion at its own revision', 'unit tests/unit/kstore/test_mvcc.py::test_a_delete_at_the_compacted_revision_is_still_in_the_history', 0, 'kstore/mvcc/store.py',
           'if not record[12] and revision < target:', 'if not record[12] and revision <= target:'),
    Mutant('compaction takes the version that is still valid', 'store', 1, 'kstore/mvcc/store.py',
           'if record[:12] != NOWHERE:\n                doomed.append((Table.LOG, record[:12]))',
           'if record[12] and revision < target:\n                doomed.append((Table.LOG, log_key))'),
    Mutant('a watch is silent about a restored snapshot', 'store', 177, 'kstore/member/watching.py',
           'subscription.behind = subscription.behind or published + 1', 'pass'),
    Mutant('a resumed watch begins one late', 'store', 0, 'kstore/client/watchstream.py',
           '        self.next = revision + 1\n        if not batch.events:', '        self.next = revision + 2\n        if not batch.events:'),
    Mutant('a resumed watch repeats the last revision', 'store', 0, 'kstore/client/watchstream.py',
           '        self.next = revision + 1\n        if not batch.events:', '        self.next = revision\n        if not batch.events:'),
    Mutant('a watch that joins a feed misses what came meanwhile', 'store', 13, 'kstore/member/watching.py',
           '        if watch.position <= self._hub.published:\n            return\n        if subscription is None',
           '        if subscription is None'),
    Mutant('a watch of a compacted revision begins where it can', 'store', 1, 'kstore/member/watching.py',
           '        if start < self._store.compacted:\n', '        start = max(start, self._store.compacted)\n        if False:\n'),
    Mutant('the previous value is the present one', 'store', 0, 'kstore/mvcc/encoding.py',
           'previous = (store.previous(change) if flags & PREV_KV else None) or _NIL',
           'previous = (store.current(change.key) if flags & PREV_KV else None) or _NIL'),
    Mutant('a progress notice overtakes the events of a resting feed', 'store', 11, 'kstore/mvcc/watch.py',
           'self._progress_feeds):\n            if not feed.pending:', 'self._progress_feeds):\n            if True:'),
    Mutant('a feed keeps its events after the rest', 'store', 25, 'kstore/mvcc/watch.py',
           'call_later(batch_delay_s, self._send_and_delay, feed)', "call_later(batch_delay_s, setattr, feed, 'batching', False)"),
    Mutant('a requested progress notice overtakes events', 'unit tests/servers/kstore/test_connection.py', 0, 'kstore/member/watching.py',
           '        self._hub.flush(subscription.feed.scope)\n', ''),
    Mutant('a snapshot discards the events of a resting feed', 'unit tests/servers/kstore/test_connection.py', 0, 'kstore/mvcc/watch.py',
           '            self._send(feed)\n        served', '            feed.pending.clear()\n        served'),
    Mutant('the etcd API repeats a write without a session', 'etcdapi', 45, 'kstore/etcdapi/proposer.py',
           'encode_request(session.id, sequence,', 'encode_request(0, sequence,'),
    Mutant('the etcd API reads without the barrier', 'etcdapi', 2, 'kstore/etcdapi/reader.py',
           'self._member.barrier.read(lambda error: call.end(error) if error else call.when_writable(read))', 'call.when_writable(read)'),
    Mutant('a watcher of the etcd API is silent about a restored snapshot', 'unit tests/servers/kstore/etcdapi/test_watch.py::test_a_member_that_is_cut_off_ends_watches_that_need_a_leader_and_resumes_the_others', 0, 'kstore/etcdapi/watchers.py',
           'watcher.fall_behind(served + 1)', 'pass'),
    Mutant('a watcher of the etcd API gets the events of a resting feed twice', 'unit tests/servers/kstore/etcdapi/test_watch.py', 0, 'kstore/etcdapi/watchers.py',
           '            self.hub.flush(watcher.scope)  # history has covered the pending events\n', ''),
    Mutant("etcd's progress notice overtakes the events of a resting feed", 'unit tests/servers/kstore/etcdapi/test_watch.py', 0, 'kstore/etcdapi/watchers.py',
           'if group.feed.pending:', 'if False:'),
    Mutant("etcd's progress notice overtakes the events of a waiting group", 'unit tests/servers/kstore/etcdapi/test_watch.py', 0, 'kstore/etcdapi/watchers.py',
           'if group.batches:', 'if False:'),
    Mutant('a snapshot discards the events of a waiting group', 'unit tests/servers/kstore/etcdapi/test_watch.py', 0, 'kstore/etcdapi/watchers.py',
           '            watcher.group.flush()\n            watcher.fall', '            watcher.fall'),
    *LEASE_MUTANTS,
    *LASTING_MUTANTS,
    *CLUSTER_MUTANTS,
)  # fmt: skip


def plant(mutant: Mutant, into: Path) -> bool:
    """Copy the bug's package and plant it; False when the place to change is gone.

    The other packages are imported from the checkout, which `.venv` has on its path.
    """
    package = mutant.path.partition('/')[0]
    shutil.copytree(ROOT / package, into / package)  # with the bytecode, which takes long to compile
    path = into / mutant.path
    text = path.read_text()
    if not mutant.old or text.count(mutant.old) != 1:
        return False
    path.write_text(text.replace(mutant.old, mutant.new))
    return True


def hunt(seeds: int, mutant: Mutant) -> tuple[Mutant, str, str]:
    """Plant a bug and search for a seed that finds it. Returns the mutant, the failing seed and the reason."""
    with tempfile.TemporaryDirectory(prefix='mutant-') as scratch:
        if not plant(mutant, Path(scratch)):
            return mutant, '?', 'the code has changed: plant it anew'
        kind, _, tests = mutant.world.partition(' ')
        if kind == 'unit':
            for folder in TEST_FOLDERS:
                shutil.copytree(ROOT / folder, Path(scratch, folder))
            argv = [sys.executable, '-m', 'pytest', '-q', '-p', 'no:cacheprovider', '--asyncio-mode=auto', tests]
            argv += ['-m', 'not hypothesis']  # without the tests' settings, they also fail for a busy machine
            done = subprocess.run(argv, cwd=scratch, capture_output=True, text=True, check=False)
            red = [line.rpartition('::')[2] for line in done.stdout.splitlines() if line.startswith('FAILED')]
            return mutant, str(len(red)) if red else 'none', 'test ' + (red[0] if red else '')
        argv = [sys.executable, '-m', 'tests.sim', '--only', mutant.world, '--seeds', str(seeds), '--stop-at', '1']
        argv += ['--start', str(mutant.seed)]
        done = subprocess.run(argv, cwd=scratch, capture_output=True, text=True, check=False)
        first = next((line for line in done.stdout.splitlines() if ' seed ' in line), '')
        if not first:
            return mutant, f'none in {seeds}', done.stderr.strip().splitlines()[-1][:100]
        head, _, reason = first.partition(': ')
        return mutant, head.rpartition(' ')[2], reason


def main() -> int:
    parser = argparse.ArgumentParser(prog='python -m tests.sim.mutants', description=__doc__)
    parser.add_argument('--jobs', type=int, default=1)
    parser.add_argument('--seeds', type=int, default=1500, help='at most so many a bug')
    parser.add_argument('--only', default='', help='bugs whose description contains this, or those of this world')
    args = parser.parse_args()
    chosen = [m for m in MUTANTS if args.only in m.what or args.only == m.world]
    missed = 0
    print('| bug | world | failing seed | found by |\n|---|---|---|---|')
    with ThreadPoolExecutor(args.jobs) as pool:
        for mutant, seed, reason in pool.map(partial(hunt, args.seeds), chosen):
            missed += not seed.isdigit()
            print(f'| {mutant.what} | {mutant.world} | {seed} | {reason[:110].replace("|", "/")} |', flush=True)
    print(f'{len(chosen) - missed} of {len(chosen)} found', file=sys.stderr)
    return 1 if missed else 0


if __name__ == '__main__':
    sys.exit(main())
