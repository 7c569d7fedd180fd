"""Builds the leader's appends to its followers, as far as the `Progress` of each allows."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from kstore.raft.config import RaftConfig
from kstore.raft.log import RaftLog
from kstore.raft.messages import NOTICE, Entry, Message, MessageType, data_bytes
from kstore.raft.progress import Progress, ProgressState

COMMITS_HELD_MAX = 8
"""A follower without watches learns of commits in steps of this many entries, which it applies together."""


class Backlog(Protocol):
    """Committed entries that are gone from the log, up to the log's offset. They are not always in memory."""

    def covers(self, previous: int) -> bool:
        """Whether the entries behind the index `previous` are kept."""

    def after(self, previous: int) -> tuple[int, Sequence[Entry]] | None:
        """The term of the entry `previous`, and the entries for one append behind it; None while they are loaded."""


@dataclass(frozen=True, slots=True)
class AppendSender:
    """The sender of one leader's appends."""

    config: RaftConfig
    log: RaftLog
    term: int
    send: Callable[[Message], None]
    is_initial_member: Callable[[int], bool]
    """Whether a member can start from the log's first entry: see `RaftCore.is_initial_member`."""
    backlog: Backlog | None

    def send_appends(self, follower: int, pr: Progress, *, send_commit: bool) -> None:
        """Send the entries that the follower lacks. send_commit: send a new commit index even without entries."""
        log = self.log
        while pr.next <= log.last and not pr.paused:
            held = not (pr.has_watches or send_commit) and log.committed - pr.sent_commit < COMMITS_HELD_MAX
            if not self._append(follower, pr, with_entries=True, held=held):
                return
        if pr.state is not ProgressState.REPLICATE:
            if not pr.paused:
                self._append(follower, pr)  # a probe is needed also where there is no entry to send
        elif send_commit and pr.sent_commit < min(log.committed, pr.next - 1):
            self._append(follower, pr, hint=NOTICE)

    def check_for_loss(self, follower: int, pr: Progress) -> None:
        """Send an empty append behind those that are unanswered, or the loss of the last would stall the follower.

        Only its response makes the leader repeat entries, because on a slow link they may still be on their way.
        """
        if pr.inflights:
            self._append(follower, pr)

    def _append(
        self, follower: int, pr: Progress, *, with_entries: bool = False, held: bool = False, hint: int = 0
    ) -> bool:
        """Send one append, or start a snapshot when what the follower needs is gone. Returns whether it sent one.

        held: repeat the commit index that was sent last.
        """
        log = self.log
        previous = pr.next - 1
        if previous >= log.offset and (previous or self.is_initial_member(follower)):
            previous_term = log.term(previous)
            entries = tuple(log.slice(pr.next, log.last, self.config.append_bytes_max)) if with_entries else ()
        elif self.backlog is not None and self.backlog.covers(previous):
            loaded = self.backlog.after(previous)
            if loaded is None:
                return False
            previous_term, following = loaded
            entries = tuple(following) if with_entries else ()
        else:
            pr.become_snapshot(log.applied)
            self.send(Message(MessageType.SNAPSHOT, follower, self.config.id, self.term, index=log.applied))
            return False
        commit = pr.sent_commit if held else log.committed
        position = previous, previous_term, commit
        self.send(
            Message(MessageType.APPEND, follower, self.config.id, self.term, *position, hint=hint, entries=entries)
        )
        last = previous + len(entries)
        pr.sent_commit = min(commit, last)
        pr.sent(last, data_bytes(entries))
        return True
