"""Makes the Raft core's output durable, then releases the votes and acknowledgements that depended on it.

Everything queued since the last sync forms one batch. Each batch goes through `_take`, `Wal.write` and `_confirm`, one
batch at a time. The event loop itself waits for a quick disk (docs/decisions/0004). In all other cases the task `run`
waits, and the loop keeps accepting work for the next batch.

A full disk stops the log but not the member: the batch is retried until it fits, and reads continue. A leader whose
disk is full or stays slow hands over to a member whose disk is ahead. A failed sync ends the member.

Irreversible: a write is acknowledged once a quorum and the leader have synced it, in the leader's term.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import NoReturn

import structlog

from kcore.buckets import Buckets
from kcore.env import Env
from kstore.raft.core import RaftCore, Ready
from kstore.raft.errors import LogFull, ProposalDropped
from kstore.raft.messages import NO_ONE, SnapshotMeta
from kstore.replication.applier import Applier
from kstore.replication.ports import FULL_RETRY_S, NodeConfig
from kstore.replication.trace import Phase
from kstore.replication.traffic import Traffic
from kstore.replication.wal import Batch, DiskFull, Wal

log = structlog.get_logger('kstore.node')

DISK_BUCKETS_S = tuple(0.001 * 2**n for n in range(14))
"""The histogram bounds for disk latency: 1 ms to 8.2 s, as in etcd."""
SUCCESSOR_S = 4.0
"""How long a leader with a full disk waits for a follower to get ahead: two slow syncs and a long round trip."""
QUICKER = 4
"""How many times as quick another member's disk must be to be worth an election."""
HUNG_SYNC_S = 3.0
"""The time after which a sync counts as hanging, and no longer as slow."""
LASTING_S = HUNG_SYNC_S
"""For how long a leader's disk must stay slower than another member's to be worth an election.

A single slow sync proves nothing. On a busy machine it includes waits for the interpreter lock and for the kernel's own
threads, which cannot be told from the disk's time.
"""


class LogWriter:
    """The only writer of a running member's log."""

    def __init__(self, config: NodeConfig, env: Env, applier: Applier, traffic: Traffic) -> None:
        self._config = config
        self._disk = env.disk
        self._now = env.clock.monotonic
        self._applier = applier
        self._traffic = traffic
        self.wal = Wal(config.data_dir / 'wal', env.disk)
        self.unsynced: deque[Ready] = deque()
        self.disk_full = False
        self._full_since = 0.0
        self.syncs = Buckets(DISK_BUCKETS_S)
        """A histogram of the time to write and sync one batch."""
        self._work = asyncio.Event()
        self._in_task: int | None = None
        """How many of the `unsynced` Readys are in the batch that `run` is writing; None while `run` is idle."""
        self._writing_since: float | None = None
        self.recent_s: deque[float] = deque([0.0] * 3, maxlen=3)
        """The times of the last syncs, the newest last."""
        self._slow_s = config.election_ticks * config.tick_s
        """A sync that takes longer than this, the election timeout, is slow."""
        self._slower_s = 0.0
        """The total time of this leader's last syncs, as far back as each was slow and a follower was far quicker."""
        self._cut: SnapshotMeta | None = None
        """The new start of the log. Older segments are deleted once its record is durable."""

    def append(self, core: RaftCore, rd: Ready) -> None:
        """Queue `rd` for the next batch. The core gets its confirmations in the order of these calls."""
        if rd.must_sync or self.unsynced:
            if rd.snapshot is not None:
                self.wal.mark(rd.snapshot, replaces=True)
            self.wal.append(rd.hard_state, rd.entries)
            self.unsynced.append(rd)
        else:
            self._release(core, rd)

    def flush(self, core: RaftCore) -> bool:
        """Write what is queued. Returns True if it is durable now, False if `run` takes over. Raises OSError."""
        ordinary = not self.disk_full and self._cut is None and self._received() is None
        if ordinary and self._in_task is None and self._disk.quick:
            batch, count = self._take()
            try:
                self._disk.sync_now(self.wal.write, batch)
            except DiskFull:
                self.wal.give_back(batch)
            else:
                self._count_sync(core)
                self._confirm(core, batch, count)
                return True
        if len(self.unsynced) > (self._in_task or 0):
            self._work.set()
        return False

    async def run(self, core: RaftCore, written: Callable[[], None]) -> NoReturn:
        """Write the batches that `flush` leaves, and call `written` after each. Raises OSError."""
        while True:
            await self._work.wait()
            self._work.clear()
            received = self._received()
            cut = self._cut
            batch, count = self._take()
            self._in_task = count
            if received is not None:
                await self._traffic.install_received(received)
            if batch.payloads:
                await self._write_until_it_fits(core, batch)
            self._confirm(core, batch, count)
            self._in_task = 0
            self._writing_since = self._now()  # the disk can hang in these steps too, and holds up the next batch
            if received is not None:
                await self._traffic.discard_received()
            if cut is not None:
                self._cut = None
                await self._disk.offload(self.wal.drop, cut.index)
            self._in_task = self._writing_since = None
            written()

    def _take(self) -> tuple[Batch, int]:
        """The next batch, and how many of `unsynced` it covers."""
        batch = self.wal.take()
        self._applier.passed(Phase.APPEND, batch.last)
        return batch, len(self.unsynced)

    def _confirm(self, core: RaftCore, batch: Batch, count: int) -> None:
        self._applier.passed(Phase.FSYNC, batch.last)
        for _ in range(count):
            self._release(core, self.unsynced.popleft())

    def _release(self, core: RaftCore, rd: Ready) -> None:
        if rd.send_after_sync:
            self._traffic.send(core, rd.send_after_sync)
        core.advance()

    def _received(self) -> SnapshotMeta | None:
        """The newest queued snapshot. It must be in the state machine before the log refers to it."""
        if not self._traffic.installing:
            return None
        return next((rd.snapshot for rd in reversed(self.unsynced) if rd.snapshot is not None), None)

    async def _write_until_it_fits(self, core: RaftCore, batch: Batch) -> None:
        while True:
            self._writing_since = self._now()
            try:
                await self._disk.sync_soon(self._write, batch)
                self._count_sync(core)
                break
            except DiskFull as e:
                if not self.disk_full:
                    log.error('log disk full', dir=str(self._config.data_dir), err=str(e))
                    self.disk_full = True
                    self._full_since = self._now()
            await asyncio.sleep(FULL_RETRY_S)
        if self.disk_full:
            log.warning('log disk has room again', dir=str(self._config.data_dir))
            self.disk_full = False

    def _write(self, batch: Batch) -> None:
        """Write a batch, in the disk's thread. The wait ends here, because a busy event loop learns of it late."""
        try:
            self.wal.write(batch)
        finally:
            self._writing_since = None

    def _count_sync(self, core: RaftCore) -> None:
        took_s = self._disk.last_sync_s
        self.syncs.add(took_s)
        self.recent_s.append(took_s)
        if took_s > self._slow_s and self._quicker(core, took_s) != NO_ONE:
            self._slower_s += took_s
        else:
            self._slower_s = 0.0

    def _quicker(self, core: RaftCore, sync_s: float) -> int:
        """A follower that is ahead of this leader, and whose syncs take far less than `sync_s`; else NO_ONE."""
        if core.leading is None:
            return NO_ONE
        return core.leading.voter_ahead(sync_ticks_max=sync_s / self._config.tick_s / QUICKER)

    @property
    def waited_s(self) -> float:
        """For how long the sync under way has lasted; 0 without one."""
        since = self._writing_since  # read once, because the disk's thread resets it
        return 0.0 if since is None else self._now() - since

    def sync_ticks(self) -> int:
        """How long this member takes to store what it gets: the last sync, or the present wait if that is longer."""
        full_s = self._now() - self._full_since if self.disk_full else 0.0
        return int(max(self.recent_s[-1], self.waited_s, full_s, self._traffic.chunk_waited_s) / self._config.tick_s)

    def hand_over_if_hindered(self, core: RaftCore) -> None:
        """Give up leadership if the disk is full, or if it hangs or stays slow while another disk is quick.

        Where all disks are slow, some follower is always ahead for a moment, and leadership would go round and round.
        A leader also hands over if its followers' disks hang or are full: see `LeaderState.successor_if_stalled`.
        """
        if core.leading is None or core.leading.transferee != NO_ONE:
            return
        waited_s = self.waited_s
        if self.disk_full:
            target = core.leading.voter_ahead()
        elif waited_s > self._slow_s and self._slower_s + waited_s > LASTING_S:
            target = self._quicker(core, waited_s)
        else:
            target = core.leading.successor_if_stalled(HUNG_SYNC_S / self._config.tick_s)
        if target != NO_ONE:
            log.info('leadership is handed to a member whose disk keeps up', to=target)
            core.transfer_leader(target)

    def check_proposal(self, core: RaftCore) -> None:
        """Refuse a proposal at a full disk. Raises ProposalDropped while another member may take over, else LogFull."""
        leading = core.leading
        if leading is None:
            return
        if leading.progress and core.log.stable == core.log.last:
            self._full_since = self._now()
            return  # a follower needs one entry to show that its disk has room
        may_find_successor = leading.progress and self._now() < self._full_since + SUCCESSOR_S
        if leading.transferee != NO_ONE or may_find_successor:
            raise ProposalDropped("the log's disk is full, and another member may take over")
        raise LogFull("the log's disk is full")

    @property
    def is_cutting(self) -> bool:
        """Whether a cut is still being written. The next must wait for that."""
        return self._cut is not None

    def cut(self, core: RaftCore, index: int) -> None:
        """Drop the entries up to `index`."""
        self._cut = core.compact(index)
        self.wal.mark(self._cut, replaces=False)
        self._work.set()
