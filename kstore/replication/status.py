"""Describes a running node: its position, its peers, and what keeps it from following the store."""

from kstore.raft.core import RaftCore
from kstore.replication.logwriter import HUNG_SYNC_S, LogWriter
from kstore.replication.ports import NodeStatus, PeerStatus
from kstore.replication.traffic import Traffic

NO_LEADER = 'it hears no leader'
NO_QUORUM = 'it leads, but hears no quorum'
LEADER_WITHOUT_QUORUM = 'its leader hears no quorum'
ONE_WAY = 'its answers do not reach the leader'


def describe(core: RaftCore, applied: int, writer: LogWriter, traffic: Traffic) -> NodeStatus:
    peers = {}
    if core.leading is not None:
        for i, pr in core.leading.progress.items():
            peers[i] = PeerStatus(pr.match, pr.next, pr.state.value, core.leading.is_active(pr))
    return NodeStatus(
        id=core.id,
        role=core.role.value,
        term=core.term,
        leader=core.leader,
        commit=core.log.committed,
        applied=applied,
        last=core.log.last,
        first=core.log.first,
        conf=core.conf,
        peers=peers,
        checked=core.leading is None or core.leading.heartbeats.checked,
        has_rested=core.contact.has_rested if core.leading is None else not core.leading.heartbeats.checked,
        log_full=writer.disk_full,
        log_crowded=writer.wal.crowded,
        hindrance=hindrance(core, applied, writer, traffic),
    )


def hindrance(core: RaftCore, applied: int, writer: LogWriter, traffic: Traffic) -> str:
    """Why a member cannot follow the store; empty while it can."""
    if core.leading is not None:  # a leader with a bad disk hands over, if any member can do better
        return NO_QUORUM if core.leading.lacks_quorum else ''
    if writer.disk_full:
        return 'the disk of its log is full'
    if writer.waited_s > HUNG_SYNC_S:
        return 'an fsync of its log hangs'
    if not core.has_live_leader:
        return NO_LEADER
    if core.contact.leader_lacks_quorum:
        return LEADER_WITHOUT_QUORUM
    if core.contact.is_one_way:
        return ONE_WAY
    if traffic.incoming_index > applied:
        return 'it waits for a snapshot'
    return ''
