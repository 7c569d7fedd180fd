"""Decides which applied entries a member keeps for followers that lag.

Every member keeps the newest ones in its log. A leader also keeps all that a live follower still needs: in the log
while they are few, and then in the backlog. It gives up when a snapshot would be much smaller than the backlog.

Irreversible: the log is compacted only as far as the tables hold it durably (`durable_index`), and its new start is
synced before a segment is deleted. The backlog is dropped if no live follower needs it, or it is too large.
"""

from collections.abc import Callable

from kstore.raft.core import RaftCore
from kstore.replication.backlog import BacklogFiles
from kstore.replication.logwriter import LogWriter
from kstore.replication.ports import Fsm, NodeConfig

LOG_HELD_ENTRIES_MAX = 200_000
"""The most applied entries that a leader keeps in memory for a follower which is catching up."""
BACKLOG_STATES_MAX = 2
"""The backlog may be this many times as large as the state."""
BACKLOG_BYTES_FLOOR = 256 << 20
"""The backlog may always be this large, however small the state is."""


class Retention:
    """Cuts one member's log, and fills and trims its backlog."""

    def __init__(self, fsm: Fsm, writer: LogWriter, backlog: BacklogFiles) -> None:
        self._fsm = fsm
        self._writer = writer
        self._backlog = backlog
        self.state_bytes: Callable[[], int] = lambda: 0
        """The size of the state machine's contents."""

    def trim(self, core: RaftCore, config: NodeConfig) -> None:
        """Drop what no follower needs. The log is cut once it holds twice as much as is always kept."""
        log = core.log
        if self._backlog.offset:
            self._trim_backlog(core)
        heavy = log.bytes >= 2 * config.log_keep_bytes
        most = 2 * config.log_keep_entries
        if not heavy and (log.applied - log.offset < most or self._fsm.durable_index - log.offset < most):
            return
        durable = min(self._fsm.durable_index, log.applied)
        index = durable - min(config.log_keep_entries, (durable - log.offset) // 2)
        if index <= log.offset or self._writer.is_cutting:
            return
        needed = self._oldest_needed(core)
        if needed < index:
            if not heavy and log.applied - log.offset < LOG_HELD_ENTRIES_MAX:
                return
            self._extend_backlog(core, needed, index)
        self._writer.cut(core, index)

    def _oldest_needed(self, core: RaftCore) -> int:
        if core.leading is None:
            return core.log.last
        return core.leading.oldest_needed_index(kept_after=self._backlog.offset or core.log.offset)

    def _trim_backlog(self, core: RaftCore) -> None:
        self._backlog.drop(self._oldest_needed(core))
        if self._writer.wal.crowded:
            self._backlog.give_up('the log needs its disk space')

    def _extend_backlog(self, core: RaftCore, needed: int, index: int) -> None:
        if self._backlog.bytes > max(BACKLOG_BYTES_FLOOR, BACKLOG_STATES_MAX * self.state_bytes()):
            self._backlog.give_up('it has outgrown the state')
        elif needed:  # a follower without any entry may also lack the membership, which only a snapshot has
            self._backlog.extend(core.log, needed, index)
