"""The buckets of etcd's database, and how their rows map to the contents of a store.

Source: etcd's server/mvcc (revision.go, kvstore.go), server/lease/lessor.go and server/auth/store.go.
"""

import hashlib
import os
from collections.abc import Iterable, Iterator
from itertools import islice
from struct import Struct
from typing import Any, BinaryIO

from google.protobuf.message import DecodeError

from kcore import protobuf
from kcore.etcd import messages as pb
from kstore.command import COMMAND_BYTES_MAX
from kstore.errors import Corrupt
from kstore.etcdfile import keyvalues
from kstore.etcdfile.bolt import Reader, Row
from kstore.mvcc.lease import LEASES_MAX, TTL_S_MAX
from kstore.state.auth import Accounts, Permission, User
from kstore.state.transfer import StoreContents, Version

DIGEST_BYTES = 32
"""The SHA-256 that follows the database in a snapshot."""
REVISION_MAX = 1 << 62

_REVISION = Struct('>QcQ')
_TOMBSTONE = b't'
_COMPACTED = (b'finishedCompactRev', b'scheduledCompactRev')
_EMPTY = (b'alarm', b'cluster', b'members', b'members_removed')


# -- out ---------------------------------------------------------------------------------------------------------------


def buckets(contents: StoreContents) -> dict[bytes, Iterable[Row]]:
    """The rows of each bucket, by ascending key."""
    auth = contents.auth
    compacted = _REVISION.pack(contents.compacted, b'_', 0)
    return dict.fromkeys(_EMPTY, ()) | {
        b'key': map(version_row, contents.versions),
        b'meta': [(name, compacted) for name in _COMPACTED if contents.compacted],
        b'lease': (_lease_row(lease % (1 << 64), ttl_s) for lease, ttl_s, _ in contents.leases),
        b'auth': [(b'authEnabled', bytes([auth.enabled])), (b'authRevision', max(auth.revision, 1).to_bytes(8, 'big'))],
        b'authUsers': (_user_row(name.encode(), auth.users[name]) for name in sorted(auth.users)),
        b'authRoles': (_role_row(name.encode(), auth.roles[name]) for name in sorted(auth.roles)),
    }


def version_row(version: Version) -> Row:
    sub, kv = version
    key, _, _, mod, number, _ = kv
    place = _REVISION.pack(mod, b'_', sub)
    if not number:
        return place + _TOMBSTONE, keyvalues.encode((key, b'', 0, 0, 0, 0))
    return place, keyvalues.encode(kv)


def _lease_row(lease: int, ttl_s: int) -> Row:
    """Encode a lease as etcd's row.

    The remaining time is left out: etcd without checkpoints would renew only to that.
    """
    return lease.to_bytes(8, 'big'), protobuf.message((1, lease), (2, ttl_s))


def _user_row(name: bytes, user: User) -> Row:
    options = {'no_password': user.password is None}
    found = pb.User(name=name, password=user.password or b'', roles=sorted(user.roles), options=options)
    return name, found.SerializeToString()


def _role_row(name: bytes, permissions: Iterable[Permission]) -> Row:
    granted = [{'permType': p.kind, 'key': p.key, 'range_end': p.end} for p in permissions]
    return name, pb.Role(name=name, keyPermission=granted).SerializeToString()


# -- in ----------------------------------------------------------------------------------------------------------------


def check_digest(file: BinaryIO) -> None:
    """Raise Corrupt unless the file ends with the SHA-256 of all before it."""
    rest = file.seek(0, os.SEEK_END) - DIGEST_BYTES
    if rest % 512:
        raise Corrupt(
            "it has no checksum. It is cut short, or a copy of etcd's database, which needs --skip-hash-check"
        )
    file.seek(0)
    digest = hashlib.sha256()
    while rest and (data := file.read(min(rest, 1 << 20))):
        digest.update(data)
        rest -= len(data)
    if file.read() != digest.digest():
        raise Corrupt('its checksum does not match')


def contents(reader: Reader) -> StoreContents:
    """What a database holds. Its versions are read, and checked, while they are iterated. Raises Corrupt, OSError."""
    if not reader.has(b'key'):
        raise Corrupt("it is a bbolt file, but not etcd's")
    marks = [_revision(value)[0] for name, value in reader.rows(b'meta') if name in _COMPACTED]
    compacted = max(marks, default=0)
    last = reader.last_key(b'key')
    newest = 1 if last is None else _revision(last)[0]
    leases = [_lease(value) for _, value in islice(reader.rows(b'lease'), LEASES_MAX + 1)]
    if len(leases) > LEASES_MAX:
        raise Corrupt(f'it has more than {LEASES_MAX} leases')
    return StoreContents(max(newest, compacted, 1), compacted, _versions(reader), leases, _accounts(reader))


def _revision(data: bytes) -> tuple[int, int]:
    if len(data) < _REVISION.size or data[_REVISION.size :] not in (b'', _TOMBSTONE):
        raise Corrupt('it has a malformed revision')
    main, mark, sub = _REVISION.unpack_from(data)
    if mark != b'_' or main >= REVISION_MAX or sub >= 1 << 32:
        raise Corrupt('it has a malformed revision')
    return main, sub


def _versions(reader: Reader) -> Iterator[Version]:
    previous = (0, 1 << 32)
    for place, value in reader.rows(b'key'):
        if not value:  # `etcdutl snapshot restore --bump-revision` marks its revision so
            continue
        position = revision, sub = _revision(place)
        kv = _decode(pb.KeyValue, value)
        key = kv.key
        create = kv.create_revision
        version = kv.version
        deleted = len(place) > _REVISION.size
        sound = deleted or (0 < create <= kv.mod_revision == revision and 0 < version < REVISION_MAX)
        if not sound or not key or position <= previous:
            raise Corrupt(f'the row of revision {revision} is malformed')
        if len(value) > COMMAND_BYTES_MAX:
            raise Corrupt(f'{key[:100]!r} has {len(value)} bytes, and the limit is {COMMAND_BYTES_MAX}')
        previous = position
        yield sub, (key, b'', 0, revision, 0, 0) if deleted else (key, kv.value, create, revision, version, kv.lease)


def _lease(data: bytes) -> tuple[int, int, int]:
    try:
        fields = protobuf.by_number(data)
    except protobuf.ProtobufError:
        fields = {}
    lease = fields.get(1)
    ttl_s = fields.get(2)
    if not (isinstance(lease, int) and isinstance(ttl_s, int) and lease and 0 < ttl_s <= TTL_S_MAX):
        raise Corrupt('it has a malformed lease')
    return lease - (lease >> 63 << 64), ttl_s, ttl_s


def _accounts(reader: Reader) -> Accounts:
    flags = {name: value[:8] for name, value in reader.rows(b'auth') if name in (b'authEnabled', b'authRevision')}
    users = {}
    roles = {}
    for name, value in reader.rows(b'authUsers'):
        user = _decode(pb.User, value)
        users[_name(name)] = User(None if user.options.no_password else user.password, tuple(user.roles))
    for name, value in reader.rows(b'authRoles'):
        granted = _decode(pb.Role, value).keyPermission
        roles[_name(name)] = tuple(Permission(p.permType, p.key, p.range_end) for p in granted)
    revision = min(int.from_bytes(flags.get(b'authRevision', b'\1'), 'big'), REVISION_MAX)
    return Accounts(flags.get(b'authEnabled') == b'\1', revision, users, roles)


def _name(data: bytes) -> str:
    try:
        return data.decode()
    except UnicodeDecodeError:
        raise Corrupt(f'the name {data[:100]!r} of a user or role is not UTF-8') from None


def _decode(message: Any, data: bytes) -> Any:
    try:
        return message.FromString(data)
    except DecodeError:
        raise Corrupt(f'it has a malformed {message.__name__}') from None
