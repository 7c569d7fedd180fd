"""What only a leader knows and does: replication, commit, read rounds, hand-over, quorum checks.

`Leading` exists exactly as long as its member leads, so nothing of it can leak into a later term.

Appends are not sent where they become due but once per `Ready`, for every follower at a time: however many proposals
and answers arrived in between, each follower gets one message (or as many as the inflight limits allow).
The leader also defers the messages that no client waits for until `flush_deferred`: commit notices, and
everything for standby followers.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Sequence
from itertools import dropwhile
from typing import TYPE_CHECKING, NamedTuple

from kstore.raft import confchange, quorum
from kstore.raft.appends import Appends
from kstore.raft.confchange import ConfChange
from kstore.raft.errors import ConfChangeRefused, ProposalDropped
from kstore.raft.heartbeats import Heartbeats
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
from kstore.raft.progress import Inflights, Progress, State
from kstore.raft.standby import LARGE_ENTRY_BYTES, HeadStart, choose_standbys

if TYPE_CHECKING:
    from kstore.raft.core import RaftCore

READS_WAITING_MAX = 4096
"""Reads waiting for their round (one stands for a whole batch of a member); more are dropped and asked again."""
STANDBY_ENTRIES_MAX = 256
"""The number of deferred entries at which a standby is fed early, so that it can replace a stalled follower quickly."""
TRANSFER_TIMEOUTS_MAX = 10
"""The most election timeouts that a hand-over waits for its target's disk. Proposals are refused meanwhile."""
QUORUM_TIMEOUTS = 2
"""The election timeouts of silence after which a follower no longer counts for the leader's majority."""
CATCH_UP_TIMEOUTS = 100
"""The election timeouts of silence after which entries are no longer kept for a follower that was sent a snapshot."""


class _Read(NamedTuple):
    """A read that waits for a quorum to confirm that this leader still led when it arrived."""

    round: int
    at: int
    asker: int
    context: bytes


class Leading:
    """The state of a leader during its term."""

    def __init__(self, core: RaftCore) -> None:
        self._core = core
        self.term = core.term
        self.progress: dict[int, Progress] = {}
        self.transferee = NO_ONE
        self._transfer_ends_at = 0
        self._uncommitted = 0
        """The bytes proposed in this term and not yet committed."""
        self._conf_index = core.log.last
        """No membership change is proposed before the log is applied up to here, since it may hold one."""
        self.heartbeats = Heartbeats(core.config, self._is_idle)
        self._appends = Appends(core.config, core.log, core.term, core.post, core.founded_with, core.backlog)
        self._heartbeat_due = False
        self._head_start = HeadStart(core.config.election_ticks)
        self.deferred = False
        """Whether messages to a follower that serves watches are waiting for `flush_deferred`."""
        self._flushed: set[int] = set()
        """The followers to which the next Ready sends everything that was deferred."""
        self._round = 0
        """Newest read round; a heartbeat carries it, the answer confirms it and all before it."""
        self._round_sent = 0
        self._reads: deque[_Read] = deque()
        self._early: list[tuple[int, bytes]] = []
        """Reads that came before this leader committed anything of its own term (§6.4): asker and context."""
        self.conf_changed()

    # --- time -------------------------------------------------------------------------------------------------------

    def tick(self) -> bool:
        """Advance by one tick, and return whether there is work now. A leader without followers mostly has none."""
        core = self._core
        self.heartbeats.tick()
        if self.transferee != NO_ONE and self.heartbeats.now >= self._transfer_ends_at:
            self.transferee = NO_ONE  # it had its chance; take proposals again
            self._retire_if_removed()
        if self.heartbeats.ticks_left > 0:
            return False
        if core.config.check_quorum and not quorum.has_quorum(core.conf, self._counts):
            core.become_follower(core.term, NO_ONE)
            return True
        self.heartbeats.plan(self.progress.values(), core.log.last, core.starvation())
        self._heartbeat_due = bool(self.progress)
        self.flush_deferred(to_all=True)
        return self._heartbeat_due

    def flush_deferred(self, *, to_all: bool) -> None:
        """Send the deferred messages with the next Ready: to all followers, or only to those that serve watches."""
        self.deferred = False
        for i, pr in self.progress.items():
            if to_all or pr.has_watches:
                self._flushed.add(i)

    @property
    def awaited(self) -> tuple[int, int] | None:
        """Identifies the oldest entry, or else read round, that lacks a quorum."""
        log = self._core.log
        if log.committed < log.last:
            return log.committed + 1, 0
        return (0, self._reads[0].round) if self._reads else None

    def _is_idle(self) -> bool:
        return self.awaited is None and self.transferee == NO_ONE and self._core.may_quiesce()

    def is_active(self, pr: Progress, timeouts: int = 1) -> bool:
        """Whether a follower was heard within so many election timeouts."""
        return self.heartbeats.now - pr.heard_at < timeouts * self._core.config.timeout_ticks(pr.round_trip)

    def hear(self, peer: int) -> None:
        if peer in self.progress:
            self.progress[peer].heard_at = self.heartbeats.now

    def _counts(self, member: int) -> bool:
        """Whether a member counts for the majority without which this leader steps down (§6.2)."""
        return member == self._core.id or self.is_active(self.progress[member], QUORUM_TIMEOUTS)

    # --- proposals --------------------------------------------------------------------------------------------------

    def propose(self, kind: int, data: bytes) -> tuple[int, int]:
        core = self._core
        if self.transferee != NO_ONE:
            raise ProposalDropped(f'leadership is being handed to member {self.transferee}')
        if self._uncommitted and self._uncommitted + len(data) > core.config.uncommitted_bytes_max:
            raise ProposalDropped('too much data waits for a majority')
        return self.put(kind, data)

    def put(self, kind: int, data: bytes) -> tuple[int, int]:
        """Append an entry without checks: the leader's own entries, and those that `propose` has accepted."""
        self._uncommitted += len(data)
        self.heartbeats.wrote()
        index = self._core.log.add(self.term, kind, data)
        if len(data) >= LARGE_ENTRY_BYTES:
            self._head_start.begin(index, self.progress, self.heartbeats.now)
        return index, self.term

    def propose_conf_change(self, change: ConfChange) -> tuple[int, int]:
        log = self._core.log
        if self._conf_index > log.applied:
            raise ConfChangeRefused(f'another change may be under way: wait until entry {self._conf_index} is applied')
        if len(change.changes) > confchange.CHANGES_MAX:
            raise ConfChangeRefused(f'more than {confchange.CHANGES_MAX} changes at once')
        confchange.apply(self._core.conf, change)
        index, term = self.propose(EntryKind.CONF_CHANGE, change.encode())
        self._conf_index = index
        return index, term

    def conf_changed(self) -> None:
        """Adopt the core's new membership."""
        core = self._core
        config = core.config
        wanted = confchange.members(core.conf) - {core.id}
        self.progress = {i: pr for i, pr in self.progress.items() if i in wanted}
        round_trip = core.contact.round_trip  # until it is measured, that to the former leader is the best guess
        for i in sorted(wanted - self.progress.keys()):
            inflights = Inflights(config.inflight_max, config.inflight_bytes_max)
            self.progress[i] = Progress(0, core.log.last + 1, inflights, now=self.heartbeats.now, round_trip=round_trip)
        if self.transferee not in core.conf.voters:
            self.transferee = NO_ONE
        choose_standbys(core.id, core.conf, self.progress)
        self._maybe_commit()  # a smaller quorum may already agree
        self._confirm_reads()
        self._retire_if_removed()

    def applied(self, entries: Sequence[Entry]) -> None:
        """Account for entries that were handed to the state machine, and leave a joint membership when that is due."""
        core = self._core
        own = dropwhile(lambda e: e.term != self.term, entries)
        self._uncommitted = max(0, self._uncommitted - data_bytes(own))
        if core.conf.auto_leave and core.log.applied >= self._conf_index and core.leading is self:
            self._conf_index, _ = self.put(EntryKind.CONF_CHANGE, ConfChange().encode())

    # --- replication ------------------------------------------------------------------------------------------------

    def before_ready(self, *, announce: bool) -> None:
        """Send each follower what is due: one heartbeat at most, then appends.

        announce: send the commit index even to followers that have no entries to receive.
        """
        log = self._core.log
        beat = self._heartbeat_due
        self._heartbeat_due = False
        self._round_sent = self._round
        defers = self.transferee == NO_ONE  # a hand-over waits for its target's log
        for i, pr in self.progress.items():
            flushed = i in self._flushed
            # No client waits for a standby. But one that lagged too far could not quickly replace a stalled follower.
            may_wait = defers and pr.standby and not flushed and log.last - pr.next < STANDBY_ENTRIES_MAX
            read_waits = not may_wait and self._reads and pr.sent_round < self._round
            if beat or read_waits:
                self._send_heartbeat(i, pr)
            if beat and self.is_active(pr):  # a probe may start a snapshot, which is wasted on a silent follower
                self._appends.check_for_loss(i, pr)
            if defers and pr.standby and not may_wait and self._head_start.holds(log.committed, self.heartbeats.now):
                continue
            if defers and flushed:
                self._appends.feed(i, pr, announce=True)
            elif not defers or pr.state is not State.REPLICATE:  # probes are never deferred
                self._appends.feed(i, pr, announce=announce)
            elif not may_wait and pr.next <= log.last:
                self._appends.feed(i, pr, announce=False)
            if pr.has_watches and not pr.paused:
                self.deferred |= pr.next <= log.last or pr.sent_commit < log.committed
        self._flushed.clear()

    def _send_heartbeat(self, follower: int, pr: Progress) -> None:
        core = self._core
        assert pr.match < pr.next <= core.log.last + 1, "a follower's progress lies within the leader's log"
        pr.sent_round = self._round
        commit = min(pr.match, self._core.log.committed)  # beyond `match`, its log may differ from ours
        heartbeat = Heartbeat(
            commit=commit,
            sent_at=self.heartbeats.ticks,
            read_round=self._round,
            round_trip=pr.round_trip,
            is_one_way=not self._counts(follower),
            is_quiescent=self.heartbeats.quiescent,
        )
        core.post(heartbeat.to_message(follower, core.id, self.term))

    def stored(self) -> None:
        """Try to commit, because our own disk has confirmed more of the log."""
        self._maybe_commit()

    def _match(self, i: int) -> int:
        return self._core.log.stable if i == self._core.id else self.progress[i].match

    def _maybe_commit(self) -> None:
        """Commit what a quorum has stored of our own term (§3.6.2). Older entries are committed with it."""
        core = self._core
        log = core.log
        if log.committed == log.last:
            return
        index = min(core.agreed(self._match), log.last)
        if index > log.committed and log.term(index) == self.term:
            first_of_term = not self._has_committed_own
            log.commit_to(index)
            if first_of_term:
                early = self._early
                self._early = []
                for asker, context in early:
                    self.read_index(asker, context)

    @property
    def _has_committed_own(self) -> bool:
        log = self._core.log
        return log.term(log.committed) == self.term

    # --- answers ----------------------------------------------------------------------------------------------------

    def step(self, m: Message) -> None:
        """Handle a message of our own term."""
        if m.type == MessageType.READ_INDEX:
            self.read_index(m.frm, m.context)
        elif m.type == MessageType.TRANSFER:
            if m.hint in self._core.conf.voters:
                self.transfer(m.hint)
        elif m.frm in self.progress:
            pr = self.progress[m.frm]
            if m.type == MessageType.APPEND_RESP:
                pr.heard_at = self.heartbeats.now
                if m.reject:
                    self._append_refused(m, pr)
                else:
                    self._append_accepted(m, pr)
            elif m.type == MessageType.HEARTBEAT_RESP:
                self._heartbeat_answered(m.frm, HeartbeatResponse.from_message(m), pr)
            if pr.standby:
                choose_standbys(self._core.id, self._core.conf, self.progress)

    def _append_accepted(self, m: Message, pr: Progress) -> None:
        log = self._core.log
        is_past_probe_start = m.index >= pr.next  # after a slow fsync, that can be for an append before the probe
        advanced = pr.acknowledged(min(m.index, log.last))
        if pr.state is State.PROBE and (advanced or pr.match == m.index):
            pr.end_probe(is_on_its_way=is_past_probe_start)
        elif pr.state is State.SNAPSHOT and advanced and pr.match + 1 >= log.first:
            pr.become_probe()
            pr.become_replicate()
        elif pr.state is State.REPLICATE:
            pr.inflights.free_up_to(m.index)
        if pr.is_catching_up and pr.match >= log.committed:
            pr.is_catching_up = False
        if advanced:
            self._maybe_commit()
            self._maybe_hand_over(m.frm)

    def _append_refused(self, m: Message, pr: Progress) -> None:
        """Handle a rejected append by skipping back a whole term at a time, to where both logs may still agree."""
        hint = m.hint
        if m.log_term:
            hint, _ = self._core.log.conflict_hint(m.hint, m.log_term)
        pr.rejected(m.index, hint)

    def _heartbeat_answered(self, follower: int, response: HeartbeatResponse, pr: Progress) -> None:
        pr.heard_at = self.heartbeats.now
        pr.has_watches = response.has_watches
        pr.sync_ticks = response.sync_ticks
        if response.is_receiving and not pr.standby:
            self._head_start.extend(self.heartbeats.now)
        if response.sent_at:
            pr.measured(max(0, self.heartbeats.ticks - response.sent_at))
        self._maybe_hand_over(follower)  # it may have been lost, or have come before the target could campaign
        if response.read_round > pr.acked_round:
            pr.acked_round = response.read_round
            self._confirm_reads()

    def snapshot_ended(self, peer: int, *, ok: bool) -> None:
        """Probe the follower again after a snapshot stream has ended. A success shows in the follower's own answer."""
        pr = self.progress.get(peer)
        if pr is not None and pr.state is State.SNAPSHOT:
            if not ok:
                pr.snapshot = 0
            pr.become_probe()
            pr.await_probe()  # it leaves with a heartbeat, so the next snapshot does not start at once

    # --- reads --------------------------------------------------------------------------------------------------------

    def read_index(self, asker: int, context: bytes) -> None:
        """Start a read (§6.4): note the commit index, then confirm by a round of heartbeats that we still lead."""
        if len(self._reads) + len(self._early) >= READS_WAITING_MAX:
            return
        if not self._has_committed_own:
            self._early.append((asker, context))
            return
        if self._round == self._round_sent:  # answers to a round that left before this read prove nothing about it
            self._round += 1
        if asker in self.progress:
            self._flushed.add(asker)  # it must apply the commit index before it can read
        self._reads.append(_Read(self._round, self._core.log.committed, asker, context))
        self._confirm_reads()  # the only voter confirms itself

    def _confirm_reads(self) -> None:
        if not self._reads:
            return
        me = self._core.id
        confirmed = self._core.agreed(lambda i: quorum.EVERYTHING if i == me else self.progress[i].acked_round)
        while self._reads and self._reads[0].round <= confirmed:
            read = self._reads.popleft()
            if read.asker == me:
                self._core.answer_read(read.at, read.context)
            else:
                kind = MessageType.READ_INDEX_RESP
                self._core.post(Message(kind, read.asker, me, self.term, index=read.at, context=read.context))

    # --- hand-over ----------------------------------------------------------------------------------------------------

    def transfer(self, target: int) -> None:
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
        self._maybe_hand_over(target)

    def _maybe_hand_over(self, peer: int) -> None:
        if peer == self.transferee and self.progress[peer].match == self._core.log.last:
            self._core.post(Message(MessageType.TIMEOUT_NOW, peer, self._core.id, self.term))

    def _retire_if_removed(self) -> None:
        """Hand over leadership if this member is no longer a voter (§4.2.2). Until then it does not count itself.

        Stepping down at once could leave no member electable: see `RaftCore.promotable`.
        """
        core = self._core
        if self.transferee == NO_ONE and not core.is_voter(core.conf):
            self.transfer(max(core.conf.voters, key=lambda i: self.progress[i].match))

    def ahead(self, sync_ticks_max: float = math.inf) -> int:
        """The voter with the most of the log on disk, if that is more than the leader has; else NO_ONE.

        Voters that are silent, or whose syncs take longer than `sync_ticks_max`, do not count.
        """
        log = self._core.log
        voters = [(i, self.progress[i]) for i in self._core.conf.voters if i in self.progress]
        fit = [i for i, pr in voters if self.is_active(pr) and pr.sync_ticks <= sync_ticks_max]
        best = max(fit, key=lambda i: self.progress[i].match, default=NO_ONE)
        return best if best != NO_ONE and self.progress[best].match > log.stable else NO_ONE

    def successor_if_stalled(self, stall_ticks: float) -> int:
        """A voter that may be able to commit, if followers with stalled disks keep this leader from it; else NO_ONE.

        Such followers answer heartbeats, so the leader does not step down, and its healthy followers vote for no other.
        But one of those may reach the members that the leader does not. Otherwise the leader stays, and serves reads.
        """
        core = self._core
        log = core.log
        if log.committed == log.last:
            return NO_ONE
        stalled = {i for i, pr in self.progress.items() if pr.sync_ticks > stall_ticks and pr.match <= log.committed}
        if not stalled or not quorum.has_quorum(core.conf, lambda i: i not in stalled):
            return NO_ONE
        if quorum.has_quorum(core.conf, lambda i: i not in stalled and self._counts(i)):
            return NO_ONE
        healthy = [i for i in core.conf.voters if i != core.id and i not in stalled and self._counts(i)]
        return max(healthy, key=self._match, default=NO_ONE)

    def oldest_needed(self, kept_after: int) -> int:
        """The index after which the live followers still need entries, once their snapshots are in.

        A follower that needs entries up to `kept_after` does not count, since those are gone.
        """
        oldest = self._core.log.last
        for pr in self.progress.values():
            # Installing a snapshot can keep a follower from responding, and giving up on it would cost another one.
            timeouts = CATCH_UP_TIMEOUTS if pr.is_catching_up else QUORUM_TIMEOUTS
            if kept_after <= pr.position < oldest and self.is_active(pr, timeouts):
                oldest = pr.position
        return oldest
