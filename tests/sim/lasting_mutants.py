"""The planted bugs of a store on slow hardware, and after a lost directory."""

from __future__ import annotations

from tests.sim.mutant import Mutant

LASTING_MUTANTS = (
    # --- elections ------------------------------------------------------------------------------------------------
    Mutant('late votes do not count', 'liveness', 24, 'kstore/raft/core.py',
           'self.ballot.votes = votes', 'pass'),
    Mutant('a member times out while it writes its vote', 'unit tests/unit/kstore/raft/test_core.py', 0,
           'kstore/raft/core.py', '        if self._open_terms:\n', '        if False:\n'),
    Mutant('a voter does not await the outcome', 'unit tests/unit/kstore/raft/test_core.py', 0,
           'kstore/raft/core.py', '!= NO_ONE or awaits_outcome)', '!= NO_ONE)'),
    Mutant('pre-votes that cross split the vote', 'liveness', 5, 'kstore/raft/roles.py',
           'if ballot.pre_votes and is_better and', 'if False and'),
    Mutant('a long link does not stretch the timeout', 'liveness', 6, 'kstore/raft/config.py',
           'TIMEOUT_ROUND_TRIPS = 4', 'TIMEOUT_ROUND_TRIPS = 0'),
    Mutant('leadership goes round among slow disks', 'liveness', 3, 'kstore/replication/logwriter.py',
           'ahead(sync_ticks_max=waited_ticks / QUICKER)', 'ahead()'),
    Mutant('a full leader refuses writes too soon', 'liveness', 2329, 'kstore/replication/logwriter.py',
           'SUCCESSOR_S = 4.0', 'SUCCESSOR_S = 0.0'),
    Mutant('a pre-vote that waited behind a cut still counts', 'liveness', 2149, 'kstore/raft/roles.py',
           ' and attempt > core.ballot.attempt - ATTEMPTS_OPEN', ''),
    Mutant('a full leader without a new entry stays', 'liveness', 2329, 'kstore/replication/logwriter.py',
           '(leading.progress and core.log.stable == core.log.last)', 'False'),
    Mutant('the queue behind a transfer is taken for a long link', 'liveness', 1011, 'kstore/raft/progress.py',
           'or not in_transfer:', 'or True:'),
    # --- transfers ------------------------------------------------------------------------------------------------
    Mutant('only whole frames are a sign of life', 'liveness', 1, 'kstore/member/member.py',
           'if in_frame:', 'if False:'),
    Mutant('a follower is silent during a transfer', 'liveness', 1, 'kstore/raft/contact.py',
           'self._silent_ticks < self._config.election_ticks // 2', 'True'),
    Mutant('a probe is repeated with its entries', 'liveness', 0, 'kstore/raft/appends.py',
           'if pr.inflights:\n            self._append(follower, pr)',
           'if pr.inflights:\n            self._append(follower, pr, with_entries=pr.state is State.PROBE)'),
    Mutant('a timer repeats the chunks of a snapshot', 'liveness', 7, 'kstore/replication/snapshot.py',
           '[self._first._replace(index=_QUESTION, seq=self._sendings)]', 'list(self._window)'),
    Mutant('the log is cut behind a follower that catches up', 'liveness', 4, 'kstore/replication/logwriter.py',
           'if may_hold and', 'if False and'),
    Mutant('a read round is replaced before its answer', 'liveness', 5, 'kstore/replication/reads.py',
           'age >= self._timeout_ticks', 'age >= self._retry_ticks'),
    # --- clients --------------------------------------------------------------------------------------------------
    Mutant('a member does not say that it cannot follow', 'liveness', 26, 'kstore/member/member.py',
           'connection.note(Stream.HINDRANCE, hindrance)', 'pass'),
    Mutant('a member is silent while a large request arrives', 'unit tests/servers/kstore/test_troubles.py', 0,
           'kstore/member/connection.py', 'self.note(Stream.RECEIVING)', 'pass'),
    Mutant('a client takes a large write along to the leader', 'unit tests/servers/kstore/test_troubles.py', 0,
           'kstore/client/connector.py', 'if is_costly or', 'if'),
    # --- lost directories -----------------------------------------------------------------------------------------
    Mutant('a member that has forgotten votes', 'amnesia', 4, 'kstore/member/histories.py',
           'if marks.holds(self._node.log, past):', 'if True:'),
    Mutant('a peer forgets the marks in a restart', 'amnesia', 4, 'kstore/member/histories.py',
           "'marks': of_members", "'marks': {}"),
    Mutant('histories are compared only by their terms', 'amnesia', 24, 'kstore/raft/marks.py',
           ' and same_data', ''),
    Mutant('the second leader of a term goes on', 'amnesia', 77, 'kstore/member/histories.py',
           'leads_again = node.is_leader and', 'leads_again = False and'),
)  # fmt: skip
