"""Drives the Raft core: connects it to the log on disk, the peers and the state machine.

Messages, proposals and reads are queued. `Node._iterate` feeds them to the core and processes the core's output:

1. `Traffic` sends the appends, so that followers write while the leader does.
2. `LogWriter` writes and syncs the entries, then releases the acknowledgements.
3. `Applier` applies committed entries and answers their proposers. A long one takes several iterations.

The core reports an entry as committed only after the local disk has confirmed it, so it can be applied at once.
"""

import asyncio
from collections.abc import Callable
from functools import partial

import structlog

from kcore import tasks
from kcore.env import Env
from kstore.raft import quorum, roles
from kstore.raft.confchange import ConfChange
from kstore.raft.config import RaftConfig
from kstore.raft.core import RaftCore, Ready, StoredState
from kstore.raft.errors import LeadershipLost, ProposalDropped, RaftError, ReadDropped
from kstore.raft.log import RaftLog
from kstore.raft.messages import NO_ONE, Message, MessageType
from kstore.replication.applier import Applier
from kstore.replication.backlog import BacklogFiles
from kstore.replication.logwriter import LogWriter
from kstore.replication.ports import Done, Fsm, NodeConfig, NodeStatus, Transport
from kstore.replication.reads import Reads
from kstore.replication.recovery import recover
from kstore.replication.retention import Retention
from kstore.replication.snapshot import SnapshotFiles
from kstore.replication.starvation import Starvation
from kstore.replication.status import describe, hindrance
from kstore.replication.timers import Timers
from kstore.replication.trace import Trace, Tracer
from kstore.replication.traffic import Traffic

log = structlog.get_logger('kstore.node')

PROPOSALS_MAX = 8192
"""Proposals waiting for the next iteration or for their result; more are refused with ProposalDropped."""
INBOX_MAX = 16384
"""Messages waiting for the next iteration; more are dropped, Raft sends them again."""


class Node:
    """The Raft node of one member. All calls come from the event loop."""

    def __init__(
        self, config: NodeConfig, env: Env, fsm: Fsm, transport: Transport, tracer: Tracer | None = None
    ) -> None:
        """Build the node; only `run` opens files. Raises ValueError for an inconsistent configuration."""
        self.config = config
        self._raft_config = RaftConfig(
            config.id,
            election_ticks=config.election_ticks,
            stretched_ticks_max=round(config.stretched_timeout_s_max / config.tick_s),
            heartbeat_ticks=config.heartbeat_ticks,
        )
        self._rng = env.rng
        self._starvation = Starvation(env)
        self._fsm = fsm
        self._tracer = tracer
        self._snapshots = SnapshotFiles(config.data_dir / 'snap', env.disk)
        self._applier = Applier(fsm, tracer, pause_s=lambda: self.config.apply_pause_s, on_resume=self._iterate)
        self._traffic = Traffic(transport, self._snapshots, fsm, self._applier, self._schedule)
        self.writer = LogWriter(config, env, self._applier, self._traffic)
        self._backlog = BacklogFiles(config.data_dir / 'backlog', env.disk)
        self.retention = Retention(fsm, self.writer, self._backlog)
        self._reads = Reads(self._raft_config, env.rng, round(config.read_timeout_s / config.tick_s))
        self.has_watches: Callable[[], bool] = lambda: True
        """Whether this member serves watches (`RaftCore.has_watches`). Set it before `run`."""
        self.may_quiesce: Callable[[], bool] = lambda: False
        """Whether this member, as an idle leader, may pause its heartbeats. Set it before `run`."""
        self.on_ticks: Callable[[], None] = lambda: None
        """Called whenever time has passed for Raft, which is every few seconds during quiescence."""
        self.started = asyncio.Event()
        """Set once the log is read."""
        self._stored: StoredState | None = None
        self._core: RaftCore | None = None
        self._timers: Timers | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._next_iteration: asyncio.Handle | None = None
        self._failure: asyncio.Future[None] | None = None
        self._inbox: list[Message] = []
        self._proposals: list[tuple[bytes, Done, Trace | None]] = []
        self._first_term = 0
        self._leader_and_term = (NO_ONE, 0)
        self._listeners: list[Callable[[int, int], None]] = []

    async def recover(self) -> StoredState:
        """Read the log and check that the state fits it, unless that is done. Raises LogCorrupt, OSError."""
        self._stored = self._stored or await recover(self.config, self.writer.wal, self._snapshots, self._fsm)
        return self._stored

    async def run(self) -> None:
        """Recover from disk, then serve until cancelled.

        Raises `kcore.tasks.Died` when the disk or the state machine fails, LogCorrupt when stored data are damaged.
        """
        self._loop = asyncio.get_running_loop()
        failure = self._failure = self._loop.create_future()
        try:
            core = self._core = RaftCore(self._raft_config, await self.recover(), self._rng)
            self._stored = None
            self._applier.term = self._first_term = core.term
            core.has_watches = self.has_watches
            core.may_quiesce = self.may_quiesce
            core.sync_ticks = self.writer.sync_ticks
            core.cpu_starvation = self._starvation.share
            core.backlog = self._backlog
            self._timers = Timers(core, self.config.tick_s, partial(self._tick, core), self._iterate)
            self._timers.arm()
            self._schedule()  # the committed entries are applied before the first tick
            self.started.set()
            async with asyncio.TaskGroup() as group:
                tasks.start_essential(group, 'raft disk', self.writer.run(core, self._batch_written))
                tasks.start_essential(group, 'raft backlog', self._backlog.run(partial(self._backlog_loaded, core)))
                self._traffic.start(core, group)
                tasks.start(group, 'raft iterations', _raise_failure(failure))
        except BaseExceptionGroup as group_error:
            error = next(e for e in tasks.leaves(group_error) if isinstance(e, Exception))
            raise error from error.__cause__
        finally:
            self._core = None
            if self._timers is not None:
                self._timers.close()
            self.writer.wal.close()
            self._fail_proposals()
            self._reads.fail_all(ReadDropped('this member stops'))

    # -- the path of a write -------------------------------------------------------------------------------------

    def propose(self, data: bytes, done: Done) -> None:
        """Replicate a command. `done` gets the state machine's result, or a RaftError.

        All proposals made in one iteration of the event loop share one log write and one sync.
        """
        if self._core is None:
            done(ProposalDropped('this member is not running'))
        elif len(self._proposals) + len(self._applier.waiters) >= PROPOSALS_MAX:
            done(ProposalDropped(f'too many proposals are waiting: the limit is {PROPOSALS_MAX}'))
        else:
            self._proposals.append((data, done, None if self._tracer is None else self._tracer.begin(data)))
            self._schedule()

    def _schedule(self) -> None:
        if self._next_iteration is None and self._loop is not None and self._core is not None:
            self._next_iteration = self._loop.call_soon(self._iterate)

    def _iterate(self) -> None:
        """Do all work that needs no waiting. An exception here ends the member."""
        if self._next_iteration is not None:
            self._next_iteration.cancel()
            self._next_iteration = None
        core = self._core
        timers = self._timers
        if core is None or timers is None or self._failure is None or self._failure.done():
            return
        try:
            self._applier.apply()  # entries that the previous iteration deferred
            timers.catch_up()
            self._feed(core)
            self._drain(core)
            self._reads.applied(self._fsm.applied_index)
            if self._reads.ask(core):
                self._schedule()
            self.retention.trim(core, self.config)
            timers.arm()
        except Exception as e:
            self.writer.unsynced.clear()  # a write that may have failed must never be confirmed
            self._failure.set_exception(_died_of(e))

    def _feed(self, core: RaftCore) -> None:
        """Give the core the queued messages, proposals and reads."""
        disk_full = self.writer.disk_full
        if self._inbox:
            inbox = self._inbox
            self._inbox = []
            self._traffic.deliver(core, inbox, disk_full=disk_full)
        proposals = self._proposals
        self._proposals = []
        if core.leading is not None and core.term != self._applier.term:
            self._fail_proposals()
            self._applier.term = core.term
        for data, done, trace in proposals:
            try:
                if disk_full:
                    self.writer.check_proposal(core)
                index, _ = core.propose(data)
            except RaftError as e:
                done(e)
            else:
                self._applier.expect(index, done, trace)
        self._reads.ask(core)

    def _drain(self, core: RaftCore) -> None:
        """Process the core's output until there is none, or until the disk has to be waited for."""
        while True:
            while (rd := core.ready()) is not None:
                self._process(core, rd)
            if not self.writer.unsynced:
                self._applier.apply()
                return
            if not self.writer.flush(core):
                if self._applier.committed and not self._applier.is_paused:
                    self._schedule()
                return

    def _process(self, core: RaftCore, rd: Ready) -> None:
        """Send, log and apply one Ready. The step that clients wait for goes first."""
        leading = core.leading is not None
        self._applier.committed += rd.committed
        if rd.committed and leading and not rd.entries:
            self._applier.apply()  # clients wait for the results; followers can learn the commit index later
        if rd.send_now:
            self._traffic.send(core, rd.send_now)
        self.writer.append(core, rd)
        # A follower with new entries defers applying: clients wait for its acknowledgement, not for its state.
        if rd.committed and (leading or not rd.entries or rd.soft_state is not None):
            self._applier.apply()
        for read in rd.reads:
            self._reads.confirmed(read.context, read.index)
        if rd.soft_state is not None:
            self._note_leader(rd.soft_state.leader, rd.soft_state.term)

    def _batch_written(self) -> None:
        if self._next_iteration is None:
            self._iterate()

    def _backlog_loaded(self, core: RaftCore) -> None:
        core.flush_deferred(to_all=True)
        self._schedule()

    # -- other input ---------------------------------------------------------------------------------------------

    def receive(self, message: Message) -> None:
        """Feed one message from a peer. Cheap; handled in the next iteration."""
        if len(self._inbox) < INBOX_MAX:
            self._inbox.append(message)
            self._schedule()

    def report_traffic(self, peer: int) -> None:
        """Report that a transfer from a peer goes on: see `RaftCore.report_traffic`."""
        if self._core is not None and self._timers is not None:
            self._timers.catch_up()
            self._core.report_traffic(peer)
            self._schedule()

    def received(self) -> None:
        """Mark the end of a burst of input. This iterates at once, unless proposals wait to share a sync."""
        core = self._core
        if self._next_iteration is not None and core is not None and core.leader != NO_ONE and not self._proposals:
            self._iterate()

    def read_index(self, done: Done) -> None:
        """Call `done(index)` once the local state machine has applied everything acknowledged before this call.

        Works on every member. `done` may get ReadDropped instead: ask again. One round of heartbeats serves all reads
        that wait.
        """
        if self._core is None or self._timers is None:
            done(ReadDropped('this member is not running'))
        elif self._reads.add(done, self._timers.uncounted()):
            self._schedule()

    def propose_conf_change(self, change: ConfChange, done: Done) -> None:
        """Change the membership; `done` gets the state machine's result for the entry, or a RaftError."""
        core = self._running()
        try:
            index, _ = core.propose_conf_change(change)
        except RaftError as e:
            done(e)
            return
        self._applier.expect(index, done)
        self._schedule()

    def _tick(self, core: RaftCore, ticks: int) -> None:
        for _ in range(ticks):
            if not self.writer.disk_full or core.leading is not None:  # a candidate must store its vote
                core.tick()
            self._reads.tick(core)
        self.writer.hand_over_if_hindered(core)
        self.on_ticks()

    # -- leadership ----------------------------------------------------------------------------------------------

    def wake(self) -> None:
        """Make an idle cluster resume its heartbeats (see `kstore.raft.heartbeats`), as a member may have failed."""
        self.receive(Message(MessageType.WAKE, self.config.id, NO_ONE, 0))

    def peer_lost(self, peer: int) -> None:
        """Report that the connection to `peer` broke. If it was the leader, an election may start early."""
        if self._core is not None and self._timers is not None and self._core.leader == peer:
            self._timers.catch_up()
            self._core.forget_leader()
        self.wake()

    def peer_found(self) -> None:
        """Report that a link came up, so that members which start together need not wait a whole timeout to elect."""
        if self._core is not None and self._core.leader == NO_ONE and self._core.term == self._first_term:
            self._core.shorten_election_timeout()
        self.wake()

    def transfer_leader(self, target: int) -> None:
        """Ask that `target` lead. Raises NotLeader when no leader is known; ProposalDropped for an unfit target."""
        self._running().transfer_leader(target)
        self._schedule()

    def begin_new_term(self) -> None:
        """Have this leader elected again at once, as if it handed over to itself."""
        roles.campaign(self._running(), transfer=True)
        self._schedule()

    def on_leader_change(self, listener: Callable[[int, int], None]) -> None:
        """Call `listener(leader, term)` after each change of the known leader."""
        self._listeners.append(listener)

    def _note_leader(self, leader: int, term: int) -> None:
        if (leader, term) == self._leader_and_term:
            return  # only the role moved
        self._leader_and_term = (leader, term)
        log.info('leader changed', leader=leader, term=term)
        if leader != self.config.id or term != self._applier.term:
            self._fail_proposals()
        self._reads.leader_changed()
        for listener in self._listeners:
            listener(leader, term)

    def _fail_proposals(self) -> None:
        proposals = self._proposals
        self._proposals = []
        self._applier.fail_waiters(LeadershipLost('leadership was lost before the outcome was known'))
        for _, done, _ in proposals:
            done(ProposalDropped('this member does not lead any more'))

    # -- status --------------------------------------------------------------------------------------------------

    @property
    def leader_id(self) -> int:
        """The leader known to this member; 0 for none."""
        return NO_ONE if self._core is None else self._core.leader

    @property
    def is_leader(self) -> bool:
        """Whether this member considers itself the leader. Only a confirmed read or a commit proves it."""
        return self._core is not None and self._core.leading is not None

    @property
    def is_handing_over(self) -> bool:
        """Whether this member leads, but drops proposals because of a leadership transfer."""
        return self._core is not None and self._core.leading is not None and self._core.leading.transferee != NO_ONE

    @property
    def hears_leader(self) -> bool:
        """Whether this member leads, or has lately heard from a leader."""
        return self._core is not None and self._core.has_live_leader

    @property
    def is_cut_off(self) -> bool:
        """Whether this member knows that its requests reach no quorum, although it may still name a leader."""
        core = self._core
        if core is not None and core.leading is not None:
            return core.leading.lacks_quorum
        return core is not None and (core.contact.is_one_way or core.contact.leader_lacks_quorum)

    @property
    def hindrance(self) -> str:
        """`NodeStatus.hindrance`, at less cost than the whole status. Raises ProposalDropped before `run`."""
        return hindrance(self._running(), self._fsm.applied_index, self.writer, self._traffic)

    @property
    def applied_index(self) -> int:
        return self._fsm.applied_index

    @property
    def log(self) -> RaftLog:
        """The log, to be read only. Raises ProposalDropped before `run`."""
        return self._running().log

    def has_quorum(self, present: Callable[[int], bool]) -> bool:
        """Whether the members that satisfy `present` are a quorum. A member that joins knows no voters at first."""
        return quorum.has_quorum(self._running().conf, present)

    def is_voter(self, member: int) -> bool:
        conf = self._running().conf
        return member in conf.voters or member in conf.outgoing

    @property
    def is_learner(self) -> bool:
        return self._core is not None and self.config.id in self._core.conf.learners

    @property
    def term(self) -> int:
        return 0 if self._core is None else self._core.term

    @property
    def running(self) -> bool:
        """Whether recovery is over."""
        return self._core is not None

    def status(self) -> NodeStatus:
        """Role, term, indices and, on the leader, every peer's progress. Raises ProposalDropped before `run`."""
        return describe(self._running(), self._fsm.applied_index, self.writer, self._traffic)

    def _running(self) -> RaftCore:
        if self._core is None:
            raise ProposalDropped('this member is not running')
        return self._core


async def _raise_failure(failure: asyncio.Future[None]) -> None:
    await failure


def _died_of(cause: Exception) -> tasks.Died:
    died = tasks.Died(f'raft: {cause}')
    died.__cause__ = cause
    return died
