"""One member of the store: Raft node, state machine, watches, leases and requests, joined.

`kstore.server` puts it on a socket and a disk; tests put several into one process.
"""

import asyncio
from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Any, NoReturn

import structlog

from kcore.env import Env
from kcore.env.openfiles import client_descriptors
from kcore.ip import is_loopback, split_address
from kcore.network.holders import Holder, Holders
from kcore.network.tls import ClientTls
from kcore.pacing import run_in_slices
from kcore.settings import is_address
from kcore.tasks import set_within, start, start_essential
from kstore import __version__
from kstore.config import StoreConfig
from kstore.engine.layers import Engine
from kstore.errors import Corrupt, ProtocolError, Stopped
from kstore.member.access import Access
from kstore.member.admin import Admin
from kstore.member.alarms import Alarms
from kstore.member.backups import Backups
from kstore.member.barrier import ReadBarrier
from kstore.member.connection import Connection, HttpFrontend, Outbox
from kstore.member.histories import HistoryCheck, parse_mark
from kstore.member.leader import Leader, Service
from kstore.member.leasekeeper import LeaseKeeper
from kstore.member.leaselinks import LeaseLinks
from kstore.member.levels import Levels
from kstore.member.proof import LeadershipProof
from kstore.member.ranges import RangeReads
from kstore.member.replay import replayed
from kstore.member.requests import Requests
from kstore.member.revoked import close_revoked
from kstore.member.router import Router
from kstore.member.sharing import ReadTurns
from kstore.member.space import Space
from kstore.member.tickets import Tickets
from kstore.member.troubles import Troubles
from kstore.member.upkeep import Flusher, compact_history
from kstore.member.usage import Usage
from kstore.member.verify import Hasher, Verifier
from kstore.member.watching import Pumps
from kstore.mvcc.store import Change
from kstore.mvcc.watch import WatchHub
from kstore.raft.messages import Message
from kstore.replication.node import Node
from kstore.replication.peers import Peers
from kstore.replication.ports import STRETCHED_TIMEOUT_S_MAX, NodeConfig
from kstore.replication.trace import Tracer
from kstore.state.fsm import StoreFsm
from kstore.wire import LEVEL, Hello, Op, Peer, Role, Stream, cluster_id

log = structlog.get_logger('kstore.member')

CONNECTIONS_MAX = 10_000
"""The open connections beyond which only members are served."""
MEMBER_CONNECTIONS_MAX = 1_000
"""The further connections that are accepted to see whether they are a member's."""
NEWCOMERS_MAX = 16
"""The most peers that are dialled although the log does not name them yet. Beyond that, the earliest is forgotten."""
PROGRESS_S = 1.0
"""The interval of progress notices to idle watches that asked for them."""
PROGRESS_REPEAT_S = 10.0
"""The interval of progress notices that only repeat the revision."""


class Member:
    """Builds the parts of a member, runs their tasks, and passes events between them."""

    def __init__(self, config: StoreConfig, env: Env, engine: Engine) -> None:
        self.config = config
        clock = self._clock = env.clock
        self.started_at = clock.wall().timestamp()
        self.fsm = StoreFsm(engine)
        self.store = self.fsm.store
        self.hub = WatchHub(self.store, asyncio.get_running_loop().call_later)
        self._hello = Hello(Role.CLIENT, cluster_id(config.cluster), config.id)
        self.leader_known = asyncio.Event()
        """Set once this member has known a leader."""
        self.members: dict[int, str] = {}
        """Address of every member, this one included."""
        self.profile: dict[str, Any] = {}
        """With etcd's flags: this member's `name`, its `client_urls`, and the `scheme` of peer URLs."""
        self._newcomers: dict[int, tuple[str, int]] = {}
        """Peers that say that they have joined, until this member's own log confirms it."""
        self.peers = Peers(self._hello, {}, env)
        self.access = Access(config, env, self.fsm, lambda: self.members)
        self.peers.secret_for = self.access.secret_for
        self._members_changed()
        self.tracer = Tracer(clock, config.trace_ms / 1000) if config.trace_ms else None
        self.node = Node(_node_config(config), env, self.fsm, self.peers, self.tracer)
        self._build_request_path(config, env, engine)
        self.histories = HistoryCheck(config, env, self.node, self.peers, self.fsm)
        self.troubles = Troubles(self.node, self.peers, self.histories.disputes, clock)
        self.is_replaying = True
        """Whether clients must wait, because the state may lack writes that were acknowledged before the start."""
        self.outbox = Outbox()
        self.pumps = Pumps(self.hub)
        self.http_frontend: HttpFrontend | None = None
        self.connections: dict[Connection, Holder | None] = {}  # ordered, so that a simulation replays exactly
        self._holders = Holders(CONNECTIONS_MAX, 'the store member')
        self._revoked_key = config.revoked_key.encode()
        self._serving = True
        self._client_descriptors = client_descriptors()
        self.leader_changes = 0
        self._elections: deque[dict[str, Any]] = deque(maxlen=20)
        self._listen()

    def _build_request_path(self, config: StoreConfig, env: Env, engine: Engine) -> None:
        """Create the parts that serve requests. A request passes them from the last to the first."""
        clock = env.clock
        node = self.node
        pending = asyncio.Event()
        tickets = self.tickets = Tickets(clock, config.request_timeout_s, pending.set)
        barrier = self.barrier = ReadBarrier(node, clock, config.request_timeout_s, pending.set)
        self.space = Space(config.quota_mb << 20, engine.backend.used_bytes)
        links = self._lease_links = LeaseLinks(self.peers, lambda: node.term)
        proof = LeadershipProof(node, barrier, links, clock)
        self.leases = LeaseKeeper(self.fsm, node, tickets=tickets, barrier=barrier, proof=proof, clock=clock)
        hasher = Hasher(self.fsm, tickets)
        self.alarms = Alarms(config.id, self.fsm, tickets, barrier, own=self._own_alarms, router=lambda: self.router)
        services: dict[int, Service] = {
            Op.KEEPALIVE: self.leases.serve,
            Op.LEASE_TTL: self.leases.serve,
            Op.HASH: hasher.serve,
            Op.ALARMS: self.alarms.serve,
            Op.ADMIN: Admin(node, tickets, barrier, lambda: self.members).serve,
        }
        levels = self._levels = Levels(node, self.fsm, self.peers, tickets)
        leader = Leader(
            node,
            self.fsm,
            space=self.space,
            tickets=tickets,
            barrier=barrier,
            levels=levels,
            leases=self.leases,
            services=services,
        )
        self.router = Router(
            node, self.peers, leader, lease_links=links, tickets=tickets, barrier=barrier, env=env, pending=pending
        )
        self.verifier = Verifier(self.fsm, node, self.router, config.hash_check_s, config.advice)
        self.flusher = Flusher(self.fsm, self.space, clock, config.flush_ms / 1000)
        self.backups = Backups(self.fsm, clock)
        self.usage = Usage(self.store, clock)
        self.reads = ReadTurns()
        self._requests = Requests(
            store=self.store,
            hub=self.hub,
            router=self.router,
            barrier=barrier,
            verifier=self.verifier,
            hasher=hasher,
            backups=self.backups,
            usage=self.usage,
            flusher=self.flusher,
            status=self.status,
            following=lambda: node.leader_id not in (0, config.id),
            access=self.access,
            ranges=RangeReads(self.store, self.access, self.reads),
        )

    def _listen(self) -> None:
        """Subscribe to the events of the parts."""
        self.fsm.on_changes = self._changed
        self.fsm.writes.prepare = self.hub.prepare_large_write
        self.fsm.on_restore = self._restored
        self.fsm.on_address_change = self._address_changed
        self.fsm.auth.on_enabled = lambda: self.access.check_peers(self.connections)
        self.peers.on_up = self._peer_up
        self.peers.on_down = self._peer_down
        self.node.has_watches = lambda: self.hub.watches > 0
        self.node.retention.state_bytes = lambda: self.fsm.engine.backend.used_bytes
        self.node.may_quiesce = self._may_quiesce
        self.node.on_leader_change(self._leader_changed)
        self.node.on_ticks = self._ticked
        self.peers.own_mark = self.histories.own_mark
        self.peers.own_log_end = self.histories.own_log_end
        self.peers.vet = self.histories.vet
        self.troubles.listeners.append(self._tell_clients)

    def _may_quiesce(self) -> bool:
        """Whether an idle leader may pause its heartbeats.

        Between machines, a silent failure would too often be found late.
        """
        return all(is_loopback(host) for host, _ in self.peers.addresses.values())

    async def run(self, tls: ClientTls = None) -> NoReturn:
        """Serve until cancelled. Raises an ExceptionGroup with `kcore.tasks.Died` when a part fails."""
        self.access.tls = tls
        try:
            async with asyncio.TaskGroup() as group:
                start_essential(group, 'raft', self.node.run())
                start_essential(group, 'flush', self.flusher.run())
                start_essential(group, 'deadlines', self.router.run())
                start_essential(group, 'leases', self.leases.run())
                start_essential(group, 'progress', self._progress())
                start_essential(
                    group, 'compaction', compact_history(self.config, self.store, self.node, self.space, self._clock)
                )
                start_essential(group, 'hash check', self.verifier.run())
                start_essential(group, 'history check', self.histories.run())
                start(group, 'replay', self._admit_clients())
                await self.node.started.wait()  # a new link is judged by the log
                start_essential(group, 'peers', self.peers.run(tls))
                start_essential(group, 'lease links', self._lease_links.peers.run(tls))
        finally:
            self.stop_serving()
        raise AssertionError('essential tasks never return')

    async def _admit_clients(self) -> None:
        await replayed(self.node)
        self.is_replaying = False
        for connection in tuple(self.connections):
            connection.admit()

    async def close(self) -> None:
        """Flush the state, so that the next start replays nothing, and close the tables.

        Call it after `run` has ended.
        """
        try:
            await self.fsm.flush()
            await self.histories.save()
        except (OSError, Corrupt) as e:  # the log has it
            log.warning('state was not flushed at the end', err=str(e))
        finally:
            self.node.writer.wal.close()
            self.fsm.close()

    def stop_serving(self) -> None:
        """Close all connections, also those that are still being accepted."""
        self._serving = False
        if self.http_frontend is not None:
            self.http_frontend.close()
        for connection in tuple(self.connections):
            connection.close()

    def _members_changed(self) -> None:
        """Compute the addresses: `--peers`, overridden by replicated changes."""
        changed = self.fsm.members()
        known = {**self.config.members, **changed}
        self.members = {m: a for m, a in sorted(known.items()) if a}
        self._newcomers = {m: a for m, a in self._newcomers.items() if m not in known}
        others = {m: split_address(a) for m, a in self.members.items() if m != self.config.id}
        self.peers.announce(changed.get(self.config.id, ''))
        self.peers.update(others | self._newcomers)

    def _admit(self, theirs: Hello) -> None:
        """Accept a peer whose join this member has missed: it may be the leader, or needed for a majority.

        Raises ProtocolError.

        etcd does the same with the header X-PeerURLs (rafthttp, `addRemoteFromRequest`).
        """
        joined = theirs.cluster == self._hello.cluster and is_address(theirs.address)
        if not joined or theirs.member in {0, self.config.id, *self.fsm.members()}:
            raise ProtocolError(f'there is no member {theirs.member}')
        if self.fsm.auth.enabled:
            raise ProtocolError(f'auth is enabled, and neither the log nor --peers names member {theirs.member} yet')
        if len(self._newcomers) >= NEWCOMERS_MAX:
            del self._newcomers[next(iter(self._newcomers))]
        self._newcomers[theirs.member] = split_address(theirs.address)
        self._members_changed()

    # -- connections ---------------------------------------------------------------------------------------------

    def connection(self, *, clients: bool = True, peers: bool = True) -> Connection:
        """Protocol factory of a listening socket, which may be for only clients or only peers."""
        dispatch = self._requests.dispatch if clients else self._requests.dispatch_status
        return Connection(self, dispatch, clients=clients, peers=peers)

    def hello(self, theirs: Hello) -> Hello:
        if theirs.cluster and theirs.cluster != self._hello.cluster:
            raise ProtocolError('this member belongs to another cluster')
        if theirs.role is Role.PEER and theirs.level < self.fsm.level:
            raise ProtocolError(f'member {theirs.member} runs a release that cannot read this store: upgrade it')
        if theirs.role is Role.PEER and theirs.member not in self.peers.addresses:
            self._admit(theirs)
        if not theirs.member:
            return self._hello
        ours = replace(self._hello, level=LEVEL, proof=self.access.proof_for(theirs.member))
        return self.histories.answer(theirs, ours)

    def peer_joined(self, connection: Connection) -> None:
        self.access.check_peers([connection])

    def opened(self, connection: Connection) -> None:
        holder, shortage = connection.count_in(self._holders)
        if not self._serving or len(self.connections) >= CONNECTIONS_MAX + MEMBER_CONNECTIONS_MAX:
            connection.close()
        elif len(self.connections) >= CONNECTIONS_MAX:
            log.warning('only a member may connect', client=connection.name, connections=len(self.connections))
            connection.keep_for_members(f'the store member has reached its limit of {CONNECTIONS_MAX} connections')
        elif connection.is_in_reserve:
            connection.keep_for_members('the store member has reached its limit of open files: see `ulimit -Hn`')
        elif shortage:
            connection.keep_for_members(shortage)
        self.connections[connection] = holder
        self._close_revoked([connection])

    def _shed_clients(self) -> None:
        """Close the clients that a lowered limit of open files has left in the reserve."""
        before = self._client_descriptors
        self._client_descriptors = client_descriptors()
        if self._client_descriptors < before:
            for connection in tuple(self.connections):
                if not connection.is_member and connection.is_in_reserve:
                    connection.abort()

    def closed(self, connection: Connection) -> None:
        if holder := self.connections.pop(connection, None):
            self._holders.leave(holder)
        self.backups.closed(connection)

    def peer_frame(self, peer: int, frame: list[Any]) -> None:
        kind, items = frame
        try:
            if kind == Peer.RAFT:
                for message in map(Message.from_wire, items):
                    if peer in self.histories.vetted:
                        self.node.receive(message)
            elif kind == Peer.FORWARD:
                self.router.serve_forwarded(peer, items)
            elif kind == Peer.ANSWER:
                for number, result in items:
                    self.router.answered(number, result)
            elif kind == Peer.MARK:
                self.histories.heard(peer, parse_mark(items))
            else:
                raise ProtocolError(f'unknown peer frame {kind!r}')
        except (ValueError, TypeError) as e:
            raise ProtocolError(f'malformed peer frame: {e}') from e

    def peer_read(self, peer: int, *, in_frame: bool) -> None:
        if in_frame:
            self.node.report_traffic(peer)
        self.node.received()

    # -- status --------------------------------------------------------------------------------------------------

    def status(self) -> dict[str, Any]:
        """What `python -m kstore status` shows of this member. Raises Stopped while it still reads its log."""
        if not self.node.running:
            raise Stopped('this member is starting')
        return _status(self, list(self._elections), self._own_alarms())

    def _own_alarms(self) -> list[str]:
        log_full = self.node.writer.disk_full and not self.space.disk_full
        alarms = ['DISK_FULL'] if log_full else []
        alarms += self.space.alarms
        if self.verifier.corrupt:
            alarms.append('CORRUPT')
        return alarms

    # -- events --------------------------------------------------------------------------------------------------

    def _leader_changed(self, leader: int, term: int) -> None:
        if leader:
            self.leader_known.set()
            self.histories.announce()
            self._elections.append({'term': term, 'leader': leader, 'time': self._clock.wall().isoformat()})
        self.leader_changes += leader != 0
        self.leases.leadership(leader, term, self.config.id)
        self._levels.raise_if_known()
        self.router.sweep()
        self.troubles.check()

    def _ticked(self) -> None:
        self.troubles.check_if_due()
        self.histories.tick()
        self._shed_clients()

    def _tell_clients(self, hindrance: str) -> None:
        for connection in self.connections:
            connection.note(Stream.HINDRANCE, hindrance)

    def _address_changed(self) -> None:
        self._members_changed()
        self._levels.raise_if_known()

    def _peer_up(self) -> None:
        self._lease_links.follow_main()
        self.node.peer_found()
        self.histories.announce()
        self._levels.raise_if_known()

    def _peer_down(self, peer: int) -> None:
        self._lease_links.follow_main()
        self.router.peer_lost(peer)
        self.node.peer_lost(peer)

    def _changed(self, changes: Sequence[Change], revision: int) -> None:
        self.outbox.flush_answers()
        if self.http_frontend is not None:
            self.http_frontend.flush()  # its clients can then go on while the events are encoded
        self.hub.publish(changes, revision)
        self.outbox.flush()
        if self._revoked_key and any(change.key == self._revoked_key for change in changes):
            self._close_revoked(self.connections)

    def _close_revoked(self, connections: Iterable[Connection]) -> None:
        if self._revoked_key:
            close_revoked(self.store, self._revoked_key, connections)

    def _restored(self) -> None:
        self._close_revoked(self.connections)
        self._members_changed()
        self.access.check_peers(self.connections)
        published = self.hub.restart()
        for connection in self.connections:
            connection.watches.restart(published)

    async def _progress(self) -> NoReturn:
        unreported = asyncio.Event()
        self.hub.on_progress_due = unreported.set
        while True:
            await asyncio.sleep(PROGRESS_S)
            unreported.clear()
            await run_in_slices(self.hub.notify_progress())
            await set_within(unreported, PROGRESS_REPEAT_S - PROGRESS_S)


def _node_config(config: StoreConfig) -> NodeConfig:
    return NodeConfig(
        config.id,
        config.data_dir,
        config.founders,
        tick_s=config.tick_ms / 1000,
        election_ticks=config.election_ticks,
        heartbeat_ticks=config.heartbeat_ticks,
        log_keep_entries=config.log_keep_entries,
        stretched_timeout_s_max=0.0 if config.has_fixed_timeout else STRETCHED_TIMEOUT_S_MAX,
        read_timeout_s=config.request_timeout_s,
    )


def _status(member: Member, elections: list[dict[str, Any]], own_alarms: list[str]) -> dict[str, Any]:
    node = member.node.status()
    backend = member.fsm.engine.backend
    return {
        'version': __version__,
        'cluster': member.config.cluster,
        'member': member.config.id,
        'members': dict(member.members),
        'started': [m for m, profile in member.fsm.profiles().items() if 'name' in profile],
        'removed': [m for m, address in member.fsm.members().items() if not address],
        'voters': list(node.conf.voters),
        'learners': list(node.conf.learners),
        'active': sorted(m for m, peer in node.peers.items() if peer.active),
        'reaches': sorted(m for m in member.peers.addresses if member.peers.up(m)),
        'role': node.role,
        'term': node.term,
        'leader': node.leader,
        'hindrance': node.hindrance,
        'has_rested': node.has_rested,
        'troubles': member.troubles.texts,
        'disputes': member.histories.disputes.rows(),
        'elections': elections,
        'commit_index': node.commit,
        'applied_index': node.applied,
        'durable_index': member.fsm.durable_index,
        'last_index': node.last,
        'last_term': member.node.log.last_term,
        'first_index': node.first,
        'revision': member.store.revision,
        'compacted': member.store.compacted,
        'leases': len(member.store.leases),
        'sessions': len(member.fsm.sessions),
        'connections': len(member.connections),
        'watches': member.hub.watches,
        'feeds': len(member.hub),
        'db_bytes': backend.size_bytes,
        'db_used_bytes': backend.used_bytes,
        'quota_bytes': member.space.quota_bytes,
        'alarms': list(dict.fromkeys(own_alarms + sorted(kind for _, kind in member.fsm.alarms))),
        'level': member.fsm.level,
        'auth': member.fsm.auth.enabled,
    }
