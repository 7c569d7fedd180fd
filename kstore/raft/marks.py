"""Marks name committed entries, so that members can tell whether they share one history.

Raft itself never needs that. It assumes that no disk forgets, and an emptied or restored directory does.
"""

import zlib
from typing import NamedTuple

from kstore.raft.log import RaftLog


class LogMark(NamedTuple):
    """One entry of a log. The default is the empty log."""

    index: int = 0  # type: ignore[assignment]  # hides tuple.index, which is not used
    term: int = 0
    checksum: int | None = None
    """The CRC-32 of its data, if known. A member that forgot its vote can give a term two leaders."""


def mark_at(log: RaftLog, index: int) -> LogMark:
    """The mark of an entry, or of the snapshot's last one if that has replaced it."""
    if index <= log.offset:
        return LogMark(log.offset, log.offset_term)
    [entry] = log.slice(index, index, 0)
    return LogMark(index, entry.term, zlib.crc32(entry.data))


def holds(log: RaftLog, mark: LogMark) -> bool:
    """Whether the log has the entry. Of one before the snapshot, only its term can be judged."""
    if mark.index > log.last:
        return False
    own = mark_at(log, mark.index)
    if own.index > mark.index:
        return own.term >= mark.term
    same_data = own.checksum == mark.checksum or None in (own.checksum, mark.checksum)
    return own.term == mark.term and same_data


def contradicts(log: RaftLog, mark: LogMark) -> bool:
    """Whether the entry cannot be in one history with what this log has committed."""
    if mark.index > log.committed:
        return mark.term < log.term(log.committed)  # terms never fall along a log
    return not holds(log, mark)
