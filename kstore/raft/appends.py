"""Builds the leader's appends to one follower, as far as its `Progress` allows."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kstore.raft.messages import NOTICE, Message, MessageType, data_bytes
from kstore.raft.progress import Progress, State

if TYPE_CHECKING:
    from kstore.raft.core import RaftCore

COMMITS_HELD_MAX = 8
"""A follower without watches learns of commits in steps of this many entries, which it applies together."""


def feed(core: RaftCore, follower: int, pr: Progress, *, announce: bool) -> None:
    """Send the entries that the follower lacks. announce: send a new commit index even without entries."""
    log = core.log
    while pr.next <= log.last and not pr.paused:
        held = not (pr.has_watches or announce) and log.committed - pr.sent_commit < COMMITS_HELD_MAX
        _append(core, follower, pr, with_entries=True, held=held)
    if pr.state is not State.REPLICATE:
        if not pr.paused:
            _append(core, follower, pr)  # a probe is needed also where there is no entry to send
    elif announce and pr.sent_commit < min(log.committed, pr.next - 1):
        _append(core, follower, pr, hint=NOTICE if core.config.thrifty else 0)


def check_for_loss(core: RaftCore, follower: int, pr: Progress) -> None:
    """Send an empty append behind those that are unanswered. Without it, the loss of the last would stall the follower.

    Only the answer to it makes the leader repeat entries, because on a slow link they may still be on their way.
    """
    if pr.inflights:
        _append(core, follower, pr)


def _append(
    core: RaftCore, follower: int, pr: Progress, *, with_entries: bool = False, held: bool = False, hint: int = 0
) -> None:
    """Send one append, or start a snapshot when what the follower needs is gone.

    held: repeat the commit index that was sent last.
    """
    log = core.log
    previous = pr.next - 1
    if previous < log.offset or (previous == 0 and not core.founded_with(follower)):
        pr.become_snapshot(log.applied)
        core.post(Message(MessageType.SNAPSHOT, follower, core.id, core.term, index=log.applied))
        return
    entries = tuple(log.slice(pr.next, log.last, core.config.append_bytes_max)) if with_entries else ()
    commit = pr.sent_commit if held else log.committed
    position = previous, log.term(previous), commit
    core.post(Message(MessageType.APPEND, follower, core.id, core.term, *position, hint=hint, entries=entries))
    last = previous + len(entries)
    pr.sent_commit = min(commit, last)
    pr.sent(last, data_bytes(entries))
