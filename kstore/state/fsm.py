"""The replicated state machine: it applies committed commands, with the same results on every member.

`kstore.command` defines commands. A result is a code and a body, both packed as msgpack. The same bytes go into the
response, into the client's session for a retry, and to a forwarding member. Nothing here reads a clock or draws a
random number.

A *long write*, such as the deletion of a range, pauses between iterations of the event loop (`kstore.state.writes`).
The store's *level* is the set of commands that all members support, like etcd's cluster version.

The Raft log makes an entry durable. The tables follow with `flush`, which writes them together with the applied index,
like etcd's consistent index (see kstore.engine.layers). A snapshot is those tables as a stream of framed records.
"""

import asyncio
import contextlib
import zlib
from collections.abc import AsyncIterable, AsyncIterator, Callable, Iterator, Sequence
from functools import partial
from typing import Any

from kcore.pacing import run_in_slices
from kcore.steps import SteppedJob, Steps, at_once
from kstore import wire
from kstore.command import Action, Command
from kstore.engine.layers import Engine, EngineView, Table
from kstore.errors import BadRequest, Corrupt, Outdated, Refused, StoreError, TooLarge
from kstore.mvcc import operations, txn
from kstore.mvcc.store import Change, Store
from kstore.raft.messages import Entry, SnapshotMeta
from kstore.state import auth
from kstore.state.leases import LeaseCommands
from kstore.state.session import Sessions
from kstore.state.writes import LongWrites
from kstore.wire import LEVEL, pack

ALARMS_MAX = 256
"""The most alarms that clients may have raised at a time."""
SNAPSHOT_CHUNK_BYTES = 512 * 1024
SNAPSHOT_BYTES_PER_ITERATION = 128 * 1024
"""The part of a snapshot that is made in one iteration of the event loop. It may be 5,000 small rows."""
SNAPSHOT_MAGIC = 'kstore-snapshot'
SNAPSHOT_VERSIONS = range(1, LEVEL + 1)
"""A snapshot's version is the level of its store."""
_LEVEL_KEY = b'level'
_ALARMS_KEY = b'alarms'
_PROFILE_PREFIX = b'member/'
_PROFILE_PREFIX_END = b'member0'
_REPLICATED_PREFIXES = (b'revision', b'compacted', b'swept', _LEVEL_KEY, _ALARMS_KEY, _PROFILE_PREFIX, auth.PREFIX)
"""The key prefixes of the rows of `Table.META` that belong in a snapshot."""
_LAST_ACTION_OF_LEVEL_1 = int(Action.UPGRADE)
"""The highest action that a store applies at level 1."""


class StoreFsm:
    """Keys, leases, sessions and auth behind the `Fsm` protocol of `kstore.replication.ports`."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.store = Store(engine)
        self.sessions = Sessions(engine)
        self.auth = auth.Auth(self.store)
        self.writes = LongWrites(engine, self.store)
        self.lease_commands = LeaseCommands(self.store, self.writes, level=lambda: self.level)
        self._load_level_and_alarms()
        self._applied = engine.durable_index
        self.on_changes: Callable[[Sequence[Change], int], None] = lambda changes, revision: None
        """Called by `publish` with the changes and the store's revision, for the watches."""
        self.on_applied: Callable[[], None] = lambda: None
        """Called when something was applied that the tables do not have yet."""
        self.on_flush_needed: Callable[[], None] = lambda: None
        """Called when the unflushed writes have filled their memory."""
        self.on_restore: Callable[[], None] = lambda: None
        """Called when a snapshot has replaced the whole state, so that watches catch up from history."""
        self.on_address_change: Callable[[], None] = lambda: None
        """Called when the address of a member has changed: see `members`."""
        self._handlers: dict[int, Callable[..., bytes | Steps[bytes]]] = {
            Action.TXN: self._txn,
            Action.PUT: self._put,
            Action.DELETE: self._delete,
            Action.COMPACT: self._compact,
            Action.GRANT: self.lease_commands.grant,
            Action.REVOKE: self.lease_commands.revoke,
            Action.EXPIRE: self.lease_commands.expire,
            Action.CHECKPOINT: self.lease_commands.checkpoint,
            Action.NOTHING: self._no_op,
            Action.MEMBER: self._set_address,
            Action.UPGRADE: self._upgrade,
            Action.AUTH: self._change_auth,
            Action.ALARM: self._set_alarm,
            Action.DESCRIBE: self._update_profile,
        }
        self._paused_write: SteppedJob[bytes] | None = None
        """The paused job of a long write, which belongs to the entry after `applied_index`."""
        self.rows_per_iteration: int | None = None
        """The work after which a long write pauses, in the rows of `kcore.steps`; None for the default."""
        self.chunk_bytes = SNAPSHOT_CHUNK_BYTES

    def _load_level_and_alarms(self) -> None:
        self.level: int = wire.unpack(self.engine.get(Table.META, _LEVEL_KEY) or pack(1))
        """Which commands this store accepts: see `kstore.wire.LEVEL`."""
        self.alarms = {(m, kind) for m, kind in wire.unpack(self.engine.get(Table.META, _ALARMS_KEY) or pack([]))}
        """The member and the kind of each alarm that a client has raised."""

    @property
    def applied_index(self) -> int:
        return self._applied

    @property
    def durable_index(self) -> int:
        """The last entry whose effects the tables have on disk. A restart applies the log from the next one."""
        return self.engine.durable_index

    @property
    def is_paused(self) -> bool:
        """Whether a long write has begun and not ended."""
        return self._paused_write is not None

    def apply(self, entries: Sequence[Entry]) -> list[bytes | None]:
        """Apply committed entries in order, and return their packed results; None for an entry that is no command.

        It stops early at a long write: see `Fsm.apply`.
        """
        results: list[bytes | None] = []
        if self._paused_write is None:
            for _, index, kind, data in entries:
                result = None if kind or not data else self._apply_command(data, index)
                if result is None and self.is_paused:
                    break
                results.append(result)
        elif self._paused_write.advance(self.rows_per_iteration):
            results.append(self._paused_write.result)
            self._paused_write = None
        if results:
            self._applied = entries[len(results) - 1].index
            self.on_applied()
        if self.engine.full:
            self.on_flush_needed()
        return results

    def publish(self) -> None:
        """Notify the watches of the changes that were applied."""
        changes = self.writes.changes
        if changes:
            self.writes.changes = []
            self.on_changes(changes, self.store.revision)

    def _apply_command(self, data: bytes, index: int) -> bytes | None:
        """Apply a command, and return its result; None if it is a long write that has paused.

        The session of a paused command may be saved, because `begin` is idempotent.

        A client's command reaches the log unchecked, and is applied again after each restart. So a handler must refuse
        arguments of any type with a StoreError. Every other exception is a bug, and ends the member.
        """
        try:
            command = Command.decode(data)
            if self.level == 1 and (command.action > _LAST_ACTION_OF_LEVEL_1 or command.caller):
                raise Outdated('the store did not accept this command yet: send it again')  # no session records it
            if command.client:
                earlier_result = self.sessions.begin(command, index, self.level)
                if earlier_result is not None:
                    return earlier_result
        except StoreError as e:
            return wire.failure(e)
        try:
            command.check_argument_count()
            if self.auth.accounts.enabled and (command.client or command.caller):
                self.auth.check_command(command)
            body = self._handlers[command.action](*command.arguments)
        except Corrupt:
            raise  # the damage is of this member alone, so it must not become a replicated result
        except StoreError as e:
            return self.sessions.record(command, wire.failure(e))
        if isinstance(body, bytes):
            return self.sessions.record(command, b'\x00' + body)
        job = SteppedJob(self._apply_long_write(command, body))
        if job.advance(self.rows_per_iteration):
            return job.result
        self._paused_write = job
        return None

    def _apply_long_write(self, command: Command, body: Steps[bytes]) -> Steps[bytes]:
        """Run the steps of a long write, and record its result in the client's session."""
        try:
            result = wire.success((yield from body))
        except Corrupt:
            raise
        except StoreError as e:
            result = wire.failure(e)
        return self.sessions.record(command, result)

    # -- commands ------------------------------------------------------------------------------------------------

    def _put(self, key: Any, value: Any, lease: Any = 0, flags: Any = 0) -> bytes:
        operations.check_put_arguments(key, value, lease, flags, self.level)
        store = self.store
        if lease or flags:
            operation = operations.Put(key, value, lease, flags)
            txn.check_put(store, operation)
            return txn.put(store, operation, self.writes.changes)
        revision = store.revision + 1
        self.writes.changes.append(store.put(key, value, 0, revision, 0))
        store.revision = revision
        return pack((revision, None))

    def _delete(self, key: Any, end: Any = None, flags: Any = 0) -> bytes | Steps[bytes]:
        operation = operations.parse_delete(key, end, flags, level=self.level)
        if operation.end is not None:
            return self.writes.run(partial(txn.delete, operation))
        return at_once(txn.delete(operation, self.store, self.writes.changes))

    def _txn(self, compares: Any, success: Any, failure: Any) -> bytes | Steps[bytes]:
        change = txn.compare_and_swap(self.store, compares, success, failure, self.level)
        if change is not None:
            self.writes.changes.append(change)
            return pack((change.revision, True, ((change.revision, None),)))
        transaction = operations.parse(compares, success, failure, level=self.level)
        if txn.may_be_long(transaction):
            return self.writes.run(partial(txn.execute, transaction))
        return at_once(txn.execute(transaction, self.store, self.writes.changes))

    def failed_txn_result(self, data: bytes) -> bytes | None:
        """The result of a transaction whose compares fail in the current state and which then only reads; else None.

        It lets the leader respond to a lost compare-and-swap without a log entry, after a ReadIndex: see
        kstore.member.contention. A retry gets None, and so does a transaction whose reads would have to pause.
        """
        try:
            command = Command.decode(data)
            if command.retry or command.action != Action.TXN:
                return None
            command.check_argument_count()
            transaction = operations.parse(*command.arguments, level=self.level)
            self.auth.check_txn(command.caller, transaction)
            with contextlib.closing(SteppedJob(txn.result_if_compares_fail(self.store, transaction))) as job:
                return wire.success(job.result) if job.advance() and job.result is not None else None
        except StoreError:
            return None  # applying the command reports the error

    def _compact(self, revision: Any) -> bytes:
        self.store.compact(operations.check_int(revision, 'revision'))
        return pack([self.store.revision])

    def _no_op(self) -> bytes:
        return pack([self.store.revision])

    def _set_address(self, member: Any, address: Any) -> bytes:
        if operations.check_int(member, 'member') >= 1 << 31 or not member or not isinstance(address, str):
            raise BadRequest('a member is a number from 1 to 2^31-1 and an address')
        self.engine.put(Table.MEMBERS, member.to_bytes(8, 'big'), address.encode())
        self.on_address_change()
        return pack([self.store.revision])

    def members(self) -> dict[int, str]:
        """The members' addresses that were set since the cluster was founded. That of a removed member is empty."""
        return {int.from_bytes(k, 'big'): v.decode() for k, v in self.engine.scan(Table.MEMBERS)}

    def _update_profile(self, member: Any, fields: Any) -> bytes:
        key = _PROFILE_PREFIX + operations.check_int(member, 'member').to_bytes(8, 'big')
        if not isinstance(fields, dict):
            raise BadRequest('a profile must be a map')
        self.engine.put(Table.META, key, pack(self.profiles().get(member, {}) | fields))
        return pack([self.store.revision])

    def profiles(self) -> dict[int, dict[str, Any]]:
        """The members' attributes in etcd's API: `name`, `peer_urls`, `client_urls`, and whether added as `voter`."""
        rows = self.engine.scan(Table.META, _PROFILE_PREFIX, _PROFILE_PREFIX_END)
        return {int.from_bytes(key[-8:], 'big'): wire.unpack(row) for key, row in rows}

    def forget_members(self) -> None:
        """Delete all addresses and profiles, because a new cluster is founded on this state."""
        for member in self.members():
            self.engine.delete(Table.MEMBERS, member.to_bytes(8, 'big'))
        for member in self.profiles():
            self.engine.delete(Table.META, _PROFILE_PREFIX + member.to_bytes(8, 'big'))

    def added_members(self) -> list[int]:
        """The members that were added, or are being added. An address is replicated before its member joins."""
        return [member for member, address in self.members().items() if address]

    def _upgrade(self, members: Any) -> bytes:
        """Raise the level, unless a member was added that is not among the `members` known to support it."""
        added = self.added_members()
        if added and not isinstance(members, list):
            raise BadRequest('members must be a list')
        if any(member not in members for member in added):
            raise Refused('a member was added meanwhile')
        self.raise_level()
        return pack([self.store.revision])

    def raise_level(self) -> None:
        self.level = LEVEL
        self.engine.put(Table.META, _LEVEL_KEY, pack(LEVEL))

    def _change_auth(self, *change: Any) -> bytes:
        self.auth.change(*change)
        return pack([self.store.revision])

    def _set_alarm(self, member: Any, kind: Any, raised: Any) -> bytes:
        if type(member) is not int or kind not in ('NOSPACE', 'CORRUPT'):
            raise BadRequest('an alarm is a member, and NOSPACE or CORRUPT')
        if raised and len(self.alarms) >= ALARMS_MAX:
            raise TooLarge(f'more than {ALARMS_MAX} alarms')
        (self.alarms.add if raised else self.alarms.discard)((member, kind))
        self.engine.put(Table.META, _ALARMS_KEY, pack(sorted(self.alarms)))
        return pack([self.store.revision])

    # -- durability ----------------------------------------------------------------------------------------------

    async def flush(self) -> None:
        """Make everything applied so far durable in the tables. Raises OSError when the disk refuses."""
        async with self.engine.lock:
            self._save_to_engine()
            await self.engine.flush(self._applied)

    def _save_to_engine(self) -> None:
        """Put the state that is kept in Python objects into the tables, for a flush or a snapshot."""
        self.store.save()
        self.sessions.save()

    def snapshot(self) -> AsyncIterator[bytes]:
        """The whole state as a stream of chunks (see `Fsm.snapshot`).

        Raises Stopped while a snapshot is being installed.
        """
        self.store.check_whole()
        self._save_to_engine()
        return _snapshot_chunks(self.engine.view(), self.level, self._applied, self.chunk_bytes)

    async def restore(self, meta: SnapshotMeta, chunks: AsyncIterable[bytes]) -> None:
        """Replace the whole state by a snapshot, durably (see `Fsm.restore`)."""
        async with self.engine.lock:
            self.store.whole = False
            await self.engine.clear()
            await load_snapshot(self.engine, chunks, meta.index)
            leases = await run_in_slices(self.store.stored_leases())
            self._applied = meta.index
            self.store.load(leases)
            self.sessions.load()
            self.auth.load()
            self._load_level_and_alarms()
        self.on_restore()

    def close(self) -> None:
        self.engine.close()


async def _snapshot_chunks(view: EngineView, level: int, index: int, chunk_bytes: int) -> AsyncIterator[bytes]:
    """Cut a snapshot's frames into chunks of `chunk_bytes`, and end them with a frame that has their CRC-32."""
    crc = bytes_since_pause = 0
    pending = b''
    try:
        for frame in _snapshot_frames(view, level, index, min(chunk_bytes, SNAPSHOT_BYTES_PER_ITERATION)):
            bytes_since_pause += len(frame)
            if bytes_since_pause >= SNAPSHOT_BYTES_PER_ITERATION:
                bytes_since_pause = 0
                await asyncio.sleep(0)
            crc = zlib.crc32(frame, crc)
            pending += frame
            while len(pending) >= chunk_bytes:
                yield pending[:chunk_bytes]
                pending = pending[chunk_bytes:]
        yield pending + wire.frame(pack([-1, crc]))
    finally:
        view.close()


def _snapshot_frames(view: EngineView, level: int, index: int, chunk_bytes: int) -> Iterator[bytes]:
    """A snapshot's header, and then its rows in frames of the form `[table, [key, value, ...]]`."""
    yield wire.frame(pack([SNAPSHOT_MAGIC, level, index]))
    for table in Table:
        batch: list[bytes] = []
        size = 0
        for key, value in view.scan(table):
            if table is Table.META and not key.startswith(_REPLICATED_PREFIXES):
                continue
            batch += (key, value)
            size += len(key) + len(value)
            if size >= chunk_bytes:
                yield wire.frame(pack([int(table), batch]))
                batch = []
                size = 0
        if batch:
            yield wire.frame(pack([int(table), batch]))


async def load_snapshot(engine: Engine, chunks: AsyncIterable[bytes], index: int) -> None:
    """Durably fill an empty engine from the snapshot of the state after entry `index`.

    Raises ValueError if the chunks are not that whole snapshot. Its cause may be ProtocolError or Corrupt.
    """
    reader = wire.FrameReader()
    crc = 0
    has_header = False
    is_complete = False
    try:
        async for chunk in chunks:
            for payload in reader.feed(chunk):
                value = wire.unpack(payload)
                if not has_header:
                    if value[0] != SNAPSHOT_MAGIC or value[1] not in SNAPSHOT_VERSIONS:
                        raise Corrupt('not a snapshot of this version')
                    if value[2] != index:
                        raise Corrupt(f'it is the state after entry {value[2]}, not {index}')
                    has_header = True
                elif is_complete:
                    raise Corrupt('it goes on after its end')
                elif value[0] == -1:
                    is_complete = value[1] == crc
                else:
                    table = Table(value[0])
                    batch = value[1]
                    for key, record in zip(batch[::2], batch[1::2], strict=True):
                        engine.put(table, key, record)
                crc = zlib.crc32(wire.frame(payload), crc)
            if engine.full:
                await engine.flush(0)
    except (StoreError, TypeError, IndexError, ValueError) as e:
        raise ValueError(f'bad snapshot: {e}') from e
    if not is_complete or reader.pending:
        raise ValueError('bad snapshot: incomplete, or its checksum does not match')
    await engine.flush(index)
