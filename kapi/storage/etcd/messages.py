"""The driver's requests to etcd as bytes, and its replies as tuples."""

from typing import Any, NamedTuple

from kcore import protobuf
from kcore.etcd import messages as pb
from kcore.etcd.methods import METHODS

RANGE = METHODS['KV/Range'].path
TXN = METHODS['KV/Txn'].path
COMPACT = METHODS['KV/Compact'].path
WATCH = METHODS['Watch/Watch'].path
GRANT = METHODS['Lease/LeaseGrant'].path
AUTHENTICATE = METHODS['Auth/Authenticate'].path
STATUS = METHODS['Maintenance/Status'].path


class KeyValue(NamedTuple):
    key: bytes
    value: bytes
    revision: int
    version: int
    """The key's version: 1 after its creation, 0 after its deletion."""


class Range(NamedTuple):
    revision: int
    total: int
    items: list[KeyValue]


class KeyChange(NamedTuple):
    now: KeyValue
    before: KeyValue | None


class WatchReply(NamedTuple):
    changes: list[KeyChange]
    cancelled: bool
    compacted: int
    reason: str


def range_request(key: bytes, end: bytes, limit: int, revision: int, *, count_only: bool) -> bytes:
    return _encode(pb.RangeRequest(key=key, range_end=end, limit=limit, revision=revision, count_only=count_only))


def unchanged(key: bytes, revision: int) -> bytes:
    """A comparison: the key was last written at this revision. 0: it does not exist."""
    return _encode(pb.TxnRequest(compare=[{'target': pb.Compare.MOD, 'key': key, 'mod_revision': revision}]))


def put(key: bytes, value: bytes, lease: int = 0) -> bytes:
    """A put for the success branch of a transaction. Appended to the comparisons, it forms a TxnRequest."""
    return _encode(pb.TxnRequest(success=[{'request_put': {'key': key, 'value': value, 'lease': lease}}]))


def delete(key: bytes, end: bytes = b'') -> bytes:
    """A range deletion for the success branch of a transaction."""
    return _encode(pb.TxnRequest(success=[{'request_delete_range': {'key': key, 'range_end': end}}]))


def watch_request(key: bytes, end: bytes, revision: int) -> bytes:
    create = pb.WatchCreateRequest(key=key, range_end=end, start_revision=revision, prev_kv=True)
    return _encode(pb.WatchRequest(create_request=create))


def login_request(user: str, password: bytes) -> bytes:
    """Encode an AuthenticateRequest. etcd takes any bytes as a password, but the protobuf library only UTF-8."""
    return protobuf.message((1, user.encode()), (2, password))


def range_reply(data: bytes) -> Range:
    reply = pb.RangeResponse.FromString(data)
    return Range(reply.header.revision, reply.count, list(map(_key_value, reply.kvs)))


def txn_reply(data: bytes) -> int | None:
    """Decode a transaction's reply into the revision of its write; None if a comparison failed."""
    reply = pb.TxnResponse.FromString(data)
    return int(reply.header.revision) if reply.succeeded else None


def watch_reply(data: bytes) -> WatchReply:
    reply = pb.WatchResponse.FromString(data)
    changes = [
        KeyChange(_key_value(e.kv), _key_value(e.prev_kv) if e.HasField('prev_kv') else None) for e in reply.events
    ]
    return WatchReply(changes, reply.canceled, reply.compact_revision, reply.cancel_reason)


def status_reply(data: bytes) -> dict[str, Any]:
    """Decode a member's status under the names of `/debug/store`.

    Member ids are hexadecimal, as etcdctl prints them.
    """
    status = pb.StatusResponse.FromString(data)
    member = status.header.member_id
    leader = status.leader
    if leader == member:
        role = 'leader'
    elif status.isLearner:
        role = 'learner'
    else:
        role = 'follower'
    return {
        'member': f'{member:x}',
        'leader': f'{leader:x}' if leader else None,
        'version': status.version,
        'role': role,
        'term': status.raftTerm,
        'last_index': status.raftIndex,
        'commit_index': status.raftIndex,
        'applied_index': status.raftAppliedIndex,
        'revision': status.header.revision,
        'db_used_bytes': status.dbSizeInUse,
        'alarms': [error.strip() for error in status.errors],
    }


def _encode(message: Any) -> bytes:
    return bytes(message.SerializeToString())


def _key_value(kv: pb.KeyValue) -> KeyValue:
    return KeyValue(kv.key, kv.value, kv.mod_revision, kv.version)
