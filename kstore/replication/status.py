"""Describes a running node: its position, its peers, and what keeps it from following the store."""

from kstore.raft.core import RaftCore
from kstore.replication.logwriter import HUNG_SYNC_S, LogWriter
from kstore.replication.ports import NodeStatus, PeerStatus
from kstore.replication.traffic import Traffic

NO_LEADER = 'it hears no leader'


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
        log_full=writer.disk_full,
        log_crowded=writer.wal.crowded,
        hindrance=_hindrance(core, applied, writer, traffic),
    )


def _hindrance(core: RaftCore, applied: int, writer: LogWriter, traffic: Traffic) -> str:
    if core.leading is not None:
        return ''  # a leader with a bad disk hands over, if any member can do better
    if writer.disk_full:
        return 'the disk of its log is full'
    if writer.waited_s > HUNG_SYNC_S:
        return 'an fsync of its log hangs'
    if not core.has_live_leader:
        return NO_LEADER
    if core.contact.is_one_way:
        return 'its answers do not reach the leader'
    if traffic.incoming_index > applied:
        return 'it waits for a snapshot'
    return ''
