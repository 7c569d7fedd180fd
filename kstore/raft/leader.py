"""The leader's part of Raft: replication, the commit index, ReadIndex, leadership transfer and CheckQuorum.

`LeaderState` exists exactly as long as its member leads, so nothing of it can leak into a later term.

Appends are not sent when they become due, but once per `Ready`. However many proposals and responses arrived in
between, each follower gets one message, or as many as its inflights allow. Messages that no client waits for are
deferred until `flush_deferred`: appends that carry only a new commit index, and everything for a *standby*, which is a
follower that the quorum does not need (`standby.py`).

A *read round* is a numbered round of heartbeats. Once a quorum has responded to it, all ReadIndex requests that arrived
before it was sent are confirmed. Section numbers refer to Ongaro's thesis.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Sequence
from itertools import dropwhile
from typing import TYPE_CHECKING, NamedTuple

from kstore.raft import confchange, quorum
from kstore.raft.appends import AppendSender
from kstore.raft.confchange import ConfChange
from kstore.raft.errors import ConfChangeRefused, ProposalDropped
from kstore.raft.heartbeats import HeartbeatTimer
from kstore.raft.messages import (
    NO_ONE,
    Entry,
    EntryKind,
    Heartbeat,
    HeartbeatResponse,
    Message,
    MessageType,
    data_bytes,
)
from kstore.raft.progress import Inflights, Progress, ProgressState
from kstore.raft.standby import LARGE_ENTRY_BYTES, QuorumHeadStart, choose_standbys

if TYPE_CHECKING:
    from kstore.raft.core import RaftCore

PENDING_READS_MAX = 4096
"""The most ReadIndex requests that may wait, each for a batch of one member's reads. More are dropped and retried."""
STANDBY_ENTRIES_MAX = 256
"""The most entries that are deferred for a standby, so that it can replace a stalled follower quickly."""
TRANSFER_TIMEOUTS_MAX = 10
"""The most election timeouts that a leadership transfer waits for the transferee's disk. It blocks proposals."""
QUORUM_TIMEOUTS = 2
"""The election timeouts of silence after which a follower no longer counts for CheckQuorum."""
CATCH_UP_TIMEOUTS = 100
"""The election timeouts of silence after which entries are no longer kept for a follower that was sent a snapshot."""


class _PendingRead(NamedTuple):
    """A ReadIndex request that waits for a quorum to confirm that this leader still led when it arrived."""

    round: int
    index: int  # type: ignore[assignment]  # hides tuple.index, which is not used
    """The commit index when it arrived."""
    requester: int
    context: bytes


class LeaderState:
    """The state of a leader during its term."""

    def __init__(self, core: RaftCore) -> None:
        self._core = core
        self.term = core.term
        self.progress: dict[int, Progress] = {}
        """Invariant: it has exactly the other members of `core.conf`. For each, match < next <= log.last + 1."""
        self.transferee = NO_ONE
        """The target of the leadership transfer under way, or NO_ONE. Invariant: it is another voter."""
        self._transfer_ends_at = 0
        self._uncommitted_bytes = 0
        """The size of the entries of this term that are not yet committed and applied."""
        self._pending_conf_index = core.log.last
        """Invariant: no membership change lies after this index. The next may be proposed once it is applied."""
        self.heartbeats = HeartbeatTimer(core.config, self._is_idle)
        self._appends = AppendSender(core.config, core.log, core.term, core.send, core.is_initial_member, core.backlog)
        self._heartbeat_due = False
        self.lacks_quorum = False
        """Whether no quorum had been heard for an election timeout at the last heartbeat. Others may lead by now."""
        self._head_start = QuorumHeadStart(core.config.election_ticks)
        self.has_deferred = False
        """Whether messages to a follower that serves watches are waiting for `flush_deferred`."""
        self._followers_to_flush: set[int] = set()
        """The followers to which the next Ready sends everything that was deferred."""
        self._read_round = 0
        """The newest read round. A heartbeat carries it, and the response acknowledges it and all before it."""
        self._sent_read_round = 0
        """The newest read round that may have been sent. Invariant: no read joins a round up to this one."""
        self._pending_reads: deque[_PendingRead] = deque()
        """Invariant: rounds and indices never decrease along it, so reads are confirmed from the front."""
        self._postponed_reads: list[tuple[int, bytes]] = []
        """The requester and context of each read that waits for the first commit in this term (§6.4)."""
        self.switch_to_conf()

    # --- time -------------------------------------------------------------------------------------------------------

    def tick(self) -> bool:
        """Advance by one tick, and return whether there is work now. A leader without followers mostly has none."""
        core = self._core
        self.heartbeats.tick()
        if self.transferee != NO_ONE and self.heartbeats.now >= self._transfer_ends_at:
            self.transferee = NO_ONE  # abort the leadership transfer, and accept proposals again
            self._transfer_if_removed()
        if self.heartbeats.ticks_left > 0:
            return False
        self.lacks_quorum = core.config.check_quorum and not quorum.has_quorum(core.conf, self._is_heard)
        if self.lacks_quorum and not quorum.has_quorum(core.conf, self._counts_for_quorum):
            core.become_follower(core.term, NO_ONE)
            return True
        self.heartbeats.schedule_next(self.progress.values(), core.log.last, core.cpu_starvation())
        self._heartbeat_due = bool(self.progress)
        self.flush_deferred(to_all=True)
        return self._heartbeat_due

    def flush_deferred(self, *, to_all: bool) -> None:
        """Send the deferred messages with the next Ready: to all followers, or only to those that serve watches."""
        self.has_deferred = False
        for i, pr in self.progress.items():
            if to_all or pr.has_watches:
                self._followers_to_flush.add(i)

    @property
    def oldest_without_quorum(self) -> tuple[int, int] | None:
        """`(index, 0)` of the oldest uncommitted entry, or else `(0, round)` of the oldest pending read, or None."""
        log = self._core.log
        if log.committed < log.last:
            return log.committed + 1, 0
        return (0, self._pending_reads[0].round) if self._pending_reads else None

    def _is_idle(self) -> bool:
        return self.oldest_without_quorum is None and self.transferee == NO_ONE and self._core.may_quiesce()

    def is_active(self, pr: Progress, timeouts: int = 1) -> bool:
        """Whether a follower was heard within so many election timeouts."""
        return self.heartbeats.now - pr.heard_at < timeouts * self._core.config.timeout_ticks(pr.round_trip)

    def report_traffic(self, peer: int) -> None:
        """Count a follower as active: see `RaftCore.report_traffic`."""
        if peer in self.progress:
            self.progress[peer].heard_at = self.heartbeats.now

    def _is_heard(self, member: int) -> bool:
        return member == self._core.id or self.is_active(self.progress[member])

    def _counts_for_quorum(self, member: int) -> bool:
        """Whether a member counts for CheckQuorum, the majority without which this leader steps down (§6.2)."""
        return member == self._core.id or self.is_active(self.progress[member], QUORUM_TIMEOUTS)

    # --- proposals --------------------------------------------------------------------------------------------------

    def propose(self, kind: int, data: bytes) -> tuple[int, int]:
        core = self._core
        if self.transferee != NO_ONE:
            raise ProposalDropped(f'leadership is being handed to member {self.transferee}')
        if self._uncommitted_bytes and self._uncommitted_bytes + len(data) > core.config.uncommitted_bytes_max:
            raise ProposalDropped('too much data waits for a majority')
        return self.append_entry(kind, data)

    def append_entry(self, kind: int, data: bytes) -> tuple[int, int]:
        """Append an entry without checks: the leader's own entries, and those that `propose` has accepted."""
        self._uncommitted_bytes += len(data)
        self.heartbeats.count_entry()
        index = self._core.log.add(self.term, kind, data)
        if len(data) >= LARGE_ENTRY_BYTES:
            self._head_start.begin(index, self.progress, self.heartbeats.now)
        return index, self.term

    def propose_conf_change(self, change: ConfChange) -> tuple[int, int]:
        log = self._core.log
        if self._pending_conf_index > log.applied:
            raise ConfChangeRefused(
                f'another change may be under way: wait until entry {self._pending_conf_index} is applied'
            )
        if len(change.changes) > confchange.CHANGES_MAX:
            raise ConfChangeRefused(f'more than {confchange.CHANGES_MAX} changes at once')
        confchange.apply(self._core.conf, change)
        index, term = self.propose(EntryKind.CONF_CHANGE, change.encode())
        self._pending_conf_index = index
        return index, term

    def switch_to_conf(self) -> None:
        """Track the members of the core's new membership, and act on what its quorum has already agreed."""
        core = self._core
        config = core.config
        followers = confchange.members(core.conf) - {core.id}
        self.progress = {i: pr for i, pr in self.progress.items() if i in followers}
        round_trip = core.contact.round_trip  # until it is measured, that to the former leader is the best guess
        for i in sorted(followers - self.progress.keys()):
            inflights = Inflights(config.inflight_max, config.inflight_bytes_max)
            self.progress[i] = Progress(0, core.log.last + 1, inflights, now=self.heartbeats.now, round_trip=round_trip)
        if self.transferee not in core.conf.voters:
            self.transferee = NO_ONE
        choose_standbys(core.id, core.conf, self.progress)
        self._maybe_commit()  # a smaller quorum may already agree
        self._confirm_reads()
        self._transfer_if_removed()

    def on_applied(self, entries: Sequence[Entry]) -> None:
        """Subtract applied entries from the uncommitted size, and leave joint consensus when that is due."""
        core = self._core
        own = dropwhile(lambda e: e.term != self.term, entries)
        self._uncommitted_bytes = max(0, self._uncommitted_bytes - data_bytes(own))
        if core.conf.auto_leave and core.log.applied >= self._pending_conf_index and core.leading is self:
            self._pending_conf_index, _ = self.append_entry(EntryKind.CONF_CHANGE, ConfChange().encode())

    # --- replication ------------------------------------------------------------------------------------------------

    def send_due(self, *, send_commit: bool) -> None:
        """Send each follower what is due: one heartbeat at most, then appends.

        send_commit: send the commit index even to followers that have no entries to receive.
        """
        log = self._core.log
        heartbeat_due = self._heartbeat_due
        self._heartbeat_due = False
        self._sent_read_round = self._read_round
        defers = self.transferee == NO_ONE  # a leadership transfer waits for the transferee's log
        for i, pr in self.progress.items():
            flushed = i in self._followers_to_flush
            # No client waits for a standby. But one that lagged too far could not quickly replace a stalled follower.
            may_wait = defers and pr.standby and not flushed and log.last - pr.next < STANDBY_ENTRIES_MAX
            read_waits = not may_wait and self._pending_reads and pr.sent_round < self._read_round
            if heartbeat_due or read_waits:
                self._send_heartbeat(i, pr)
            # A probe may start a snapshot, which is wasted on a silent follower.
            if heartbeat_due and self.is_active(pr):
                self._appends.check_for_loss(i, pr)
            is_due_standby = defers and pr.standby and not may_wait
            if is_due_standby and self._head_start.delays_standbys(log.committed, self.heartbeats.now):
                continue
            if defers and flushed:
                self._appends.send_appends(i, pr, send_commit=True)
            elif not defers or pr.state is not ProgressState.REPLICATE:  # probes are never deferred
                self._appends.send_appends(i, pr, send_commit=send_commit)
            elif not may_wait and pr.next <= log.last:
                self._appends.send_appends(i, pr, send_commit=False)
            if pr.has_watches and not pr.paused:
                self.has_deferred |= pr.next <= log.last or pr.sent_commit < log.committed
        self._followers_to_flush.clear()

    def _send_heartbeat(self, follower: int, pr: Progress) -> None:
        core = self._core
        assert pr.match < pr.next <= core.log.last + 1, "a follower's progress lies within the leader's log"
        pr.sent_round = self._read_round
        commit = min(pr.match, self._core.log.committed)  # beyond `match`, its log may differ from ours
        heartbeat = Heartbeat(
            commit=commit,
            sent_at=self.heartbeats.ticks,
            read_round=self._read_round,
            round_trip=pr.round_trip,
            is_one_way=not self._counts_for_quorum(follower),
            is_quiescent=self.heartbeats.quiescent,
            lacks_quorum=self.lacks_quorum,
            unheard_ticks=self.heartbeats.now - pr.heard_at,
        )
        core.send(heartbeat.to_message(follower, core.id, self.term))

    def on_stable(self) -> None:
        """Try to commit, because our own disk has confirmed more of the log."""
        self._maybe_commit()

    def _match_index(self, i: int) -> int:
        """The last index on a member's disk that is known to match this log. The leader's own counts after fsync."""
        return self._core.log.stable if i == self._core.id else self.progress[i].match

    def _maybe_commit(self) -> None:
        """Commit what a quorum has stored of our own term (§3.6.2). Older entries are committed with it."""
        core = self._core
        log = core.log
        if log.committed == log.last:
            return
        index = min(quorum.highest_agreed(core.conf, self._match_index), log.last)
        if index > log.committed and log.term(index) == self.term:
            first_of_term = not self._has_committed_in_term
            log.commit_to(index)
            if first_of_term:
                postponed = self._postponed_reads
                self._postponed_reads = []
                for requester, context in postponed:
                    self.read_index(requester, context)

    @property
    def _has_committed_in_term(self) -> bool:
        log = self._core.log
        return log.term(log.committed) == self.term

    # --- messages ---------------------------------------------------------------------------------------------------

    def step(self, m: Message) -> None:
        """Handle a message of our own term."""
        if m.type == MessageType.READ_INDEX:
            self.read_index(m.frm, m.context)
        elif m.type == MessageType.TRANSFER:
            if m.hint in self._core.conf.voters:
                self.transfer_leader(m.hint)
        elif m.frm in self.progress:
            pr = self.progress[m.frm]
            if m.type == MessageType.APPEND_RESP:
                pr.heard_at = self.heartbeats.now
                if m.reject:
                    self._handle_append_rejection(m, pr)
                else:
                    self._handle_append_ack(m, pr)
            elif m.type == MessageType.HEARTBEAT_RESP:
                self._handle_heartbeat_response(m.frm, HeartbeatResponse.from_message(m), pr)
            # A follower that receives a large entry answers read rounds late, but must not lose its place for that.
            if pr.standby and not self._head_start.delays_standbys(self._core.log.committed, self.heartbeats.now):
                choose_standbys(self._core.id, self._core.conf, self.progress)

    def _handle_append_ack(self, m: Message, pr: Progress) -> None:
        """Advance a follower's match index, and move it from the probe or snapshot state to replicate."""
        log = self._core.log
        is_past_probe_start = m.index >= pr.next  # after a slow fsync, that can be for an append before the probe
        advanced = pr.acknowledged(min(m.index, log.last))
        if pr.state is ProgressState.PROBE and (advanced or pr.match == m.index):
            pr.end_probe(is_on_its_way=is_past_probe_start)
        elif pr.state is ProgressState.SNAPSHOT and advanced and pr.match + 1 >= log.first:
            pr.become_probe()
            pr.become_replicate()
        elif pr.state is ProgressState.REPLICATE:
            pr.inflights.free_up_to(m.index)
        if pr.is_catching_up and pr.match >= log.committed:
            pr.is_catching_up = False
        if advanced:
            self._maybe_commit()
            self._maybe_send_timeout_now(m.frm)

    def _handle_append_rejection(self, m: Message, pr: Progress) -> None:
        """Handle a rejected append by skipping back a whole term at a time, to where both logs may still agree."""
        hint = m.hint
        if m.log_term:
            hint, _ = self._core.log.conflict_hint(m.hint, m.log_term)
        pr.rejected(m.index, hint)

    def _handle_heartbeat_response(self, follower: int, response: HeartbeatResponse, pr: Progress) -> None:
        pr.heard_at = self.heartbeats.now
        pr.has_watches = response.has_watches
        pr.sync_ticks = response.sync_ticks
        if response.is_receiving and not pr.standby:
            self._head_start.extend(self.heartbeats.now)
        if response.sent_at:
            pr.record_round_trip(max(0, self.heartbeats.ticks - response.sent_at))
        # An earlier TIMEOUT_NOW may have been lost, or have come before the transferee could campaign.
        self._maybe_send_timeout_now(follower)
        if response.read_round > pr.acked_round:
            pr.acked_round = response.read_round
            self._confirm_reads()

    def report_snapshot(self, peer: int, *, ok: bool) -> None:
        """Probe the follower again after a snapshot stream has ended. A success shows in its own response."""
        pr = self.progress.get(peer)
        if pr is not None and pr.state is ProgressState.SNAPSHOT:
            if not ok:
                pr.snapshot = 0
            pr.become_probe()
            pr.await_probe()  # the probe leaves with a heartbeat, so the next snapshot does not start at once

    # --- ReadIndex ----------------------------------------------------------------------------------------------------

    def read_index(self, requester: int, context: bytes) -> None:
        """Start a ReadIndex request (§6.4): record the commit index, then let a read round confirm that we lead."""
        if len(self._pending_reads) + len(self._postponed_reads) >= PENDING_READS_MAX:
            return
        if not self._has_committed_in_term:
            self._postponed_reads.append((requester, context))
            return
        # Responses to a round that left before this read prove nothing about it.
        if self._read_round == self._sent_read_round:
            self._read_round += 1
        if requester in self.progress:
            self._followers_to_flush.add(requester)  # it must apply the commit index before it can read
        self._pending_reads.append(_PendingRead(self._read_round, self._core.log.committed, requester, context))
        self._confirm_reads()  # the only voter confirms itself

    def _confirm_reads(self) -> None:
        """Respond to the pending reads whose round a quorum has acknowledged."""
        if not self._pending_reads:
            return
        me = self._core.id
        confirmed = quorum.highest_agreed(
            self._core.conf, lambda i: quorum.EVERYTHING if i == me else self.progress[i].acked_round
        )
        while self._pending_reads and self._pending_reads[0].round <= confirmed:
            read = self._pending_reads.popleft()
            if read.requester == me:
                self._core.add_read_state(read.index, read.context)
            else:
                kind = MessageType.READ_INDEX_RESP
                self._core.send(Message(kind, read.requester, me, self.term, index=read.index, context=read.context))

    # --- leadership transfer ------------------------------------------------------------------------------------------

    def transfer_leader(self, target: int) -> None:
        """Start a leadership transfer (§3.10), and refuse proposals until `target` campaigns or it times out."""
        if target == self._core.id:
            self.transferee = NO_ONE
            return
        if target == self.transferee:
            return
        self.transferee = target
        self.heartbeats.wake()
        pr = self.progress[target]
        timeout = self._core.config.timeout_ticks(pr.round_trip)
        # The target ends the sync under way, and syncs the rest of the log and then its vote.
        syncs = min(3 * pr.sync_ticks, TRANSFER_TIMEOUTS_MAX * timeout)
        self._transfer_ends_at = self.heartbeats.now + timeout + syncs
        self._maybe_send_timeout_now(target)

    def _maybe_send_timeout_now(self, peer: int) -> None:
        if peer == self.transferee and self.progress[peer].match == self._core.log.last:
            self._core.send(Message(MessageType.TIMEOUT_NOW, peer, self._core.id, self.term))

    def _transfer_if_removed(self) -> None:
        """Transfer leadership if this member is no longer a voter (§4.2.2). Meanwhile it counts for no quorum.

        Stepping down at once could leave no member electable: see `RaftCore.promotable`.
        """
        core = self._core
        if self.transferee == NO_ONE and not core.is_voter(core.conf):
            self.transfer_leader(max(core.conf.voters, key=lambda i: self.progress[i].match))

    def voter_ahead(self, sync_ticks_max: float = math.inf) -> int:
        """The voter with the most of the log on disk, if that is more than the leader has; else NO_ONE.

        Voters that are silent, or whose syncs take longer than `sync_ticks_max`, do not count.
        """
        log = self._core.log
        voters = [(i, self.progress[i]) for i in self._core.conf.voters if i in self.progress]
        eligible = [i for i, pr in voters if self.is_active(pr) and pr.sync_ticks <= sync_ticks_max]
        best = max(eligible, key=lambda i: self.progress[i].match, default=NO_ONE)
        return best if best != NO_ONE and self.progress[best].match > log.stable else NO_ONE

    def successor_if_stalled(self, stall_ticks: float) -> int:
        """A voter that may be able to commit, if followers with stalled disks keep this leader from it; else NO_ONE.

        Such followers respond to heartbeats, so the leader does not step down, and its healthy followers vote for no
        other. But one of those may reach the members that the leader does not. If none can help, the leader stays, and
        serves reads.
        """
        core = self._core
        log = core.log
        if log.committed == log.last:
            return NO_ONE
        stalled = {i for i, pr in self.progress.items() if pr.sync_ticks > stall_ticks and pr.match <= log.committed}
        if not stalled or not quorum.has_quorum(core.conf, lambda i: i not in stalled):
            return NO_ONE
        if quorum.has_quorum(core.conf, lambda i: i not in stalled and self._counts_for_quorum(i)):
            return NO_ONE
        healthy = [i for i in core.conf.voters if i != core.id and i not in stalled and self._counts_for_quorum(i)]
        return max(healthy, key=self._match_index, default=NO_ONE)

    def oldest_needed_index(self, kept_after: int) -> int:
        """The index after which the live followers still need entries, once they have installed their snapshots.

        A follower that needs entries up to `kept_after` does not count, since those are compacted.
        """
        oldest = self._core.log.last
        for pr in self.progress.values():
            # Installing a snapshot can keep a follower from responding, and giving up on it would cost another one.
            timeouts = CATCH_UP_TIMEOUTS if pr.is_catching_up else QUORUM_TIMEOUTS
            if kept_after <= pr.position < oldest and self.is_active(pr, timeouts):
                oldest = pr.position
        return oldest
