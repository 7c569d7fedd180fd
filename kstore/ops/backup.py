"""Backups as files, and data directories made from them or from what a disaster left.

A backup file is the stream sent between members (see `kstore.state.fsm`): length-prefixed msgpack frames, first a
header `['kstore-snapshot', version, log index]`, then `[table, [key, value, key, value, ...]]`, last `[-1, CRC-32]` of
all bytes before. `restore` founds a *new* cluster on it: run it once for each member, from the same file. `recover`
makes one surviving member of a cluster that lost its majority the only member of a new one, with all that its log
holds. Neither is to be run on the directory of a running member.

`summarize` and `restore` also take a snapshot of etcd (see `kstore.etcdfile`).
"""

import contextlib
import hashlib
import shutil
import zlib
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import NamedTuple

from kcore.env import Env
from kstore import wire
from kstore.datadir import NO_OWNER, PEER_HISTORIES, check_not_etcd, claim_directory, lock_directory
from kstore.engine.disk import LmdbBackend
from kstore.engine.layers import Engine, Table
from kstore.errors import BadRequest, Corrupt, ProtocolError
from kstore.etcdfile import bolt
from kstore.raft import confchange
from kstore.raft.messages import NO_ONE, ConfState, HardState, SnapshotMeta
from kstore.replication.wal import Wal, has_log
from kstore.state import origin
from kstore.state.fsm import SNAPSHOT_MAGIC, SNAPSHOT_VERSIONS, StoreFsm, load_snapshot
from kstore.state.transfer import StoreContents, fill_engine

READ_BYTES = 1024 * 1024
RESTORED_TERM = 1
IMPORTED_INDEX = 1
"""The log index of a state that comes from etcd."""


class BackupSummary(NamedTuple):
    """What a backup holds."""

    log_index: int
    """The log index of the state in the backup."""
    revision: int
    keys: int
    leases: int
    versions: int
    """Retained versions of all keys."""
    size_bytes: int


async def save(chunks: AsyncIterator[bytes], path: Path, env: Env) -> int:
    """Write a backup; the file has its name only once it is whole and on disk. Returns its size in bytes.

    Raises OSError; BadRequest for an existing file.
    """
    if env.disk.exists(path):
        raise BadRequest(f'{path} exists')
    part = path.with_name(path.name + '.part')
    env.disk.remove(part)
    file = env.disk.open_append(part)
    try:
        async for chunk in chunks:
            file.append(chunk)
        await env.disk.offload(file.sync)
        size = file.size
    except BaseException:
        env.disk.remove(part)
        raise
    finally:
        file.close()
    env.disk.rename(part, path)
    return size


def summarize(path: Path, *, check_hash: bool = True) -> BackupSummary:
    """Check a whole backup and count what is in it. Raises Corrupt, OSError."""
    if _is_etcds(path):
        with _etcd_contents(path, check_hash) as contents:
            return _etcd_summary(path, contents, *_count(contents))
    try:
        return _summarize(path)
    except (ProtocolError, ValueError, TypeError, LookupError) as e:
        raise Corrupt(f'{path} is no backup, or damaged: {e}') from e


def _is_etcds(path: Path) -> bool:
    with path.open('rb') as file:
        return bolt.begins_file(file.read(bolt.PAGE_BYTES))


@contextlib.contextmanager
def _etcd_contents(path: Path, check_hash: bool) -> Iterator[StoreContents]:
    from kstore.etcdfile import rows  # noqa: PLC0415 — it loads etcd's messages

    try:
        with path.open('rb') as file:
            if check_hash:
                rows.check_digest(file)
            yield rows.contents(bolt.Reader(file))
    except Corrupt as e:
        raise Corrupt(f'{path} cannot be used: {e}') from None


def _count(contents: StoreContents) -> tuple[int, int]:
    """The number of live keys, and of versions."""
    live: set[bytes] = set()
    versions = 0
    for _, (key, _, _, _, version, _) in contents.versions:
        (live.add if version else live.discard)(hashlib.blake2b(key, digest_size=12).digest())
        versions += 1
    return len(live), versions


def _etcd_summary(path: Path, contents: StoreContents, keys: int, versions: int) -> BackupSummary:
    leases = sum(1 for _ in contents.leases)
    return BackupSummary(IMPORTED_INDEX, contents.revision, keys, leases, versions, path.stat().st_size)


def _summarize(path: Path) -> BackupSummary:
    reader = wire.FrameReader()
    crc = 0
    complete = False
    index = -1
    revision = 0
    counts = dict.fromkeys(Table, 0)
    size = 0
    for piece in _read(path):
        size += len(piece)
        for payload in reader.feed(piece):
            value = wire.unpack(payload)
            if index < 0:
                if not isinstance(value, list) or value[0] != SNAPSHOT_MAGIC or value[1] not in SNAPSHOT_VERSIONS:
                    raise Corrupt(f'{path} is no backup of this version')
                index = value[2]
            elif complete:
                raise Corrupt(f'{path} goes on after its end')
            elif value[0] == -1:
                complete = value[1] == crc
            else:
                counts[Table(value[0])] += len(value[1]) // 2
                if value[0] == Table.META:
                    records = dict(zip(value[1][::2], value[1][1::2], strict=True))
                    revision = int.from_bytes(records.get(b'revision', b''), 'big') or revision
            crc = zlib.crc32(wire.frame(payload), crc)
    if not complete or reader.pending:
        raise Corrupt(f'{path} is cut short or damaged: its checksum does not match')
    return BackupSummary(index, revision, counts[Table.KEYS], counts[Table.LEASES], counts[Table.LOG], size)


async def restore(
    path: Path, data_dir: Path, members: tuple[int, ...], env: Env, *, bump: int = 0, check_hash: bool = True
) -> BackupSummary:
    """Make the data directory of one member of a new cluster with these members.

    bump: added to the revision, and everything before it counts as compacted, so that watchers from before the backup
    start over instead of believing that nothing happened. Raises BadRequest, Corrupt, OSError.
    """
    if env.disk.listdir(data_dir):
        raise BadRequest(f'{data_dir} is not empty')
    try:
        found = await _fill(path, data_dir, env, bump, check_hash)
    except BaseException:
        shutil.rmtree(data_dir / 'state', ignore_errors=True)  # so that the command can be repeated
        raise
    _create_log(data_dir / 'wal', env, SnapshotMeta(found.log_index, RESTORED_TERM, ConfState(tuple(sorted(members)))))
    claim_directory(data_dir, env.disk, NO_OWNER)
    return found._replace(revision=found.revision + bump)


async def _fill(path: Path, data_dir: Path, env: Env, bump: int, check_hash: bool) -> BackupSummary:
    """Make the tables of a data directory from a backup."""
    with contextlib.ExitStack() as stack:
        source = stack.enter_context(_etcd_contents(path, check_hash)) if _is_etcds(path) else summarize(path)
        env.disk.mkdir(data_dir)
        engine = stack.enter_context(contextlib.closing(Engine(LmdbBackend(data_dir / 'state'))))
        if isinstance(source, BackupSummary):
            found = source
            await load_snapshot(engine, _pieces(path), found.log_index)
        else:
            versions = await fill_engine(engine, source, IMPORTED_INDEX)
            found = _etcd_summary(path, source, sum(1 for _ in engine.scan(Table.KEYS)), versions)
        fsm = StoreFsm(engine)
        fsm.forget_members()
        _bump(fsm, bump)
        origin.record(fsm)
        await fsm.flush()
        return found


def used_bytes(data_dir: Path) -> int:
    """What the tables of a member that is not running count against its quota."""
    with contextlib.closing(LmdbBackend(data_dir / 'state')) as backend:
        return backend.used_bytes


def _bump(fsm: StoreFsm, revisions: int) -> None:
    if revisions:
        fsm.store.revision += revisions
        fsm.store.compact(fsm.store.revision)


def _read(path: Path) -> Iterator[bytes]:
    with path.open('rb') as file:
        while piece := file.read(READ_BYTES):
            yield piece


async def _pieces(path: Path) -> AsyncIterator[bytes]:
    for piece in _read(path):
        yield piece


def log_end(data_dir: Path, env: Env) -> tuple[int, int]:
    """The term and the index of the last entry of a member that is not running.

    Raises LogCorrupt, BadRequest, OSError; Refused while the member runs.
    """
    if not has_log(data_dir / 'wal', env.disk):  # opening it would make an empty log
        raise BadRequest(f'{data_dir} has no log')
    with lock_directory(data_dir), contextlib.closing(Wal(data_dir / 'wal', env.disk)) as wal:
        found = wal.open(ConfState(()))
    last = found.entries[-1] if found.entries else found.snapshot
    return last.term, last.index


async def recover(data_dir: Path, member: int, address: str, env: Env, *, bump: int = 0) -> BackupSummary:
    """Make `member`, whose data this is, the only member; the old log stays as `wal.before-recover`.

    Everything in its log is kept, even what no majority had confirmed. Raises LogCorrupt, BadRequest, OSError; Refused
    while the member runs. bump: as for `restore`.
    """
    check_not_etcd(data_dir, env.disk)
    if not env.disk.listdir(data_dir / 'wal'):
        raise BadRequest(f'{data_dir} is no data directory of a member')
    with lock_directory(data_dir):
        found = await _recover(data_dir, member, address, env, bump)
        claim_directory(data_dir, env.disk, member)  # no member is left that its votes could contradict
        env.disk.remove(data_dir / PEER_HISTORIES)
        return found


async def _recover(data_dir: Path, member: int, address: str, env: Env, bump: int) -> BackupSummary:
    wal = Wal(data_dir / 'wal', env.disk)
    found = wal.open(ConfState(()))
    wal.close()
    engine = Engine(LmdbBackend(data_dir / 'state', converting=lambda: claim_directory(data_dir, env.disk, member)))
    try:
        fsm = StoreFsm(engine)
        if fsm.applied_index < found.snapshot.index:
            raise BadRequest(f'{data_dir}: the tables end before the log begins; use another survivor, or a backup')
        entries = [e for e in found.entries if e.index > fsm.applied_index]
        while entries:
            del entries[: len(fsm.apply(entries))]
        for other in {*fsm.members(), *confchange.members(found.snapshot.conf)} - {member}:
            engine.put(Table.MEMBERS, other.to_bytes(8, 'big'), b'')
        engine.put(Table.MEMBERS, member.to_bytes(8, 'big'), address.encode())
        _bump(fsm, bump)
        await fsm.flush()
        index = fsm.applied_index
        revision = fsm.store.revision
        keys = sum(1 for _ in engine.scan(Table.KEYS))
        size = engine.backend.size_bytes
        leases = len(fsm.store.leases)
    finally:
        engine.close()
    term = found.entries[-1].term if found.entries else found.snapshot.term
    old = data_dir / 'wal.before-recover'
    # The log of an earlier recovery makes way: the tables have had all its entries since then.
    for name in env.disk.listdir(old):
        env.disk.remove(old / name)
    env.disk.rename(data_dir / 'wal', old)
    meta = SnapshotMeta(index, term, ConfState((member,)))
    _create_log(data_dir / 'wal', env, meta, max(term, found.hard_state.term))
    return BackupSummary(index, revision, keys, leases, 0, size)


def _create_log(directory: Path, env: Env, begin: SnapshotMeta, term: int = RESTORED_TERM) -> None:
    """Create an empty log that begins after the state at `begin`."""
    wal = Wal(directory, env.disk)
    wal.open(begin.conf)
    wal.mark(begin, replaces=True)
    wal.append(HardState(term, NO_ONE, begin.index), ())
    wal.flush()
    wal.close()
