"""The etcd messages in use. Source of the field numbers: etcd's api/etcdserverpb/rpc.proto and api/mvccpb/kv.proto."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NamedTuple

from kcore.protobuf import by_number, fields, message

RANGE, TXN, COMPACT = b'/etcdserverpb.KV/Range', b'/etcdserverpb.KV/Txn', b'/etcdserverpb.KV/Compact'
WATCH, GRANT = b'/etcdserverpb.Watch/Watch', b'/etcdserverpb.Lease/LeaseGrant'
AUTHENTICATE, STATUS = b'/etcdserverpb.Auth/Authenticate', b'/etcdserverpb.Maintenance/Status'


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


class Change(NamedTuple):
    now: KeyValue
    before: KeyValue | None


class WatchReply(NamedTuple):
    changes: list[Change]
    cancelled: bool
    compacted: int
    reason: str


def range_request(key: bytes, end: bytes, limit: int, revision: int, *, count_only: bool) -> bytes:
    return message((1, key), (2, end), (3, limit), (4, revision), (9, count_only))


def unchanged(key: bytes, revision: int) -> bytes:
    """A comparison: the key was last written at this revision. 0: it does not exist."""
    return message((1, message((2, 2), (3, key), (6, revision))))


def put(key: bytes, value: bytes, lease: int = 0) -> bytes:
    """A put for the success branch of a transaction. Appended to the comparisons, it forms a TxnRequest."""
    return message((2, message((2, message((1, key), (2, value), (3, lease))))))


def delete(key: bytes, end: bytes = b'') -> bytes:
    """A range deletion for the success branch of a transaction."""
    return message((2, message((3, message((1, key), (2, end))))))


def watch_request(key: bytes, end: bytes, revision: int) -> bytes:
    return message((1, message((1, key), (2, end), (3, revision), (6, True))))


def range_reply(data: bytes) -> Range:
    single, items = _split(data, 2)
    return Range(by_number(single[1])[3], single.get(4, 0), list(map(_key_value, items)))


def txn_reply(data: bytes) -> int | None:
    """The revision of the write; None if a comparison failed."""
    reply = by_number(data)
    return int(by_number(reply[1])[3]) if reply.get(2) else None


def watch_reply(data: bytes) -> WatchReply:
    single, events = _split(data, 11)
    changes = [Change(_key_value(e[2]), _key_value(e[3]) if 3 in e else None) for e in map(by_number, events)]
    return WatchReply(changes, 4 in single, single.get(5, 0), single.get(6, b'').decode())


def status_reply(data: bytes) -> dict[str, Any]:
    """Decode a member's status under the names of `/debug/store`.

    Member ids are hexadecimal, as etcdctl prints them.
    """
    status, errors = _split(data, 8)
    header, leader = by_number(status[1]), status.get(4)
    return {
        'member': f'{header[2]:x}', 'leader': leader and f'{leader:x}', 'version': status[2].decode(),
        'role': 'leader' if leader == header[2] else 'learner' if 10 in status else 'follower',
        'term': status.get(6, 0), 'last_index': status.get(5, 0), 'commit_index': status.get(5, 0),
        'applied_index': status.get(7, 0), 'revision': header.get(3, 0), 'db_used_bytes': status.get(9, 0),
        'alarms': [error.decode().strip() for error in errors],
    }  # fmt: skip


def _split(data: bytes, repeated: int) -> tuple[dict[int, Any], Iterable[bytes]]:
    found = fields(data)
    return {n: value for n, _, value in found}, (value for n, _, value in found if n == repeated)


def _key_value(data: bytes) -> KeyValue:
    kv = by_number(data)
    return KeyValue(kv[1], kv.get(5, b''), kv[3], kv.get(4, 0))
