"""The replicated state machine: one packed command in, one packed result out, the same on every member.

`kstore.command` defines commands. A result is a packed code and a packed body. The same bytes go into the reply frame,
into the session for a retry, and to a forwarding member. Nothing here reads a clock or draws a random number.

Durability: the log makes an entry durable; the tables follow with `flush`, which writes them together with the index
they stand for (see kstore.engine.layers). The snapshot is those tables as a stream of framed records.
"""

from __future__ import annotations

import asyncio
import contextlib
import zlib
from collections.abc import AsyncIterable, AsyncIterator, Callable, Iterator, Sequence
from functools import partial
from typing import Any

from kcore.pacing import paced
from kcore.steps import Job, Steps, at_once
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
"""Alarms raised by hand; one more is refused."""
SNAPSHOT_CHUNK_BYTES = 512 * 1024
SNAPSHOT_TURN_BYTES = 128 * 1024
"""The part of a snapshot that is made in one iteration of the event loop. It may be 5,000 small rows."""
SNAPSHOT_MAGIC = 'kstore-snapshot'
SNAPSHOT_VERSIONS = range(1, LEVEL + 1)
"""A snapshot's version is the level of its store."""
_LEVEL = b'level'
_ALARMS = b'alarms'
_PROFILE = b'member/'
_PROFILES_END = b'member0'
_REPLICATED = (b'revision', b'compacted', b'swept', _LEVEL, _ALARMS, _PROFILE, auth.PREFIX)
"""The key prefixes of the rows of `Table.META` that belong in a snapshot."""
_OF_LEVEL_1 = int(Action.UPGRADE)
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
        self._load()
        self._applied = engine.durable_index
        self.on_changes: Callable[[Sequence[Change], int], None] = lambda changes, revision: None
        """Called by `publish` with the changes and the store's revision: watches."""
        self.on_applied: Callable[[], None] = lambda: None
        """Called when something was applied that the tables do not have yet."""
        self.on_full: Callable[[], None] = lambda: None
        """Called when the recent writes in memory ask for a flush."""
        self.on_restore: Callable[[], None] = lambda: None
        """Called when the whole state was replaced: watches start over from history."""
        self.on_member: Callable[[], None] = lambda: None
        """Called when `members` changed."""
        self._handlers: dict[int, Callable[..., bytes | Steps[bytes]]] = {
            Action.TXN: self._txn,
            Action.PUT: self._put,
            Action.DELETE: self._delete,
            Action.COMPACT: self._compact,
            Action.GRANT: self.lease_commands.grant,
            Action.REVOKE: self.lease_commands.revoke,
            Action.EXPIRE: self.lease_commands.expire,
            Action.CHECKPOINT: self.lease_commands.checkpoint,
            Action.NOTHING: self._nothing,
            Action.MEMBER: self._member,
            Action.UPGRADE: self._upgrade,
            Action.AUTH: self._auth,
            Action.ALARM: self._alarm,
            Action.DESCRIBE: self._describe,
        }
        self._paused: Job[bytes] | None = None
        """The paused job of a long write, which belongs to the entry after `applied_index`."""
        self.turn_rows: int | None = None
        """The work, in rows, after which a long write pauses; None for the default."""
        self.chunk_bytes = SNAPSHOT_CHUNK_BYTES

    def _load(self) -> None:
        self.level: int = wire.unpack(self.engine.get(Table.META, _LEVEL) or pack(1))
        """Which commands this store accepts: see `kstore.wire.LEVEL`."""
        self.alarms = {(m, kind) for m, kind in wire.unpack(self.engine.get(Table.META, _ALARMS) or pack([]))}
        """The member and the kind of each alarm that was raised by hand."""

    @property
    def applied_index(self) -> int:
        return self._applied

    @property
    def durable_index(self) -> int:
        return self.engine.durable_index

    @property
    def is_paused(self) -> bool:
        """Whether a long write has begun and not ended."""
        return self._paused is not None

    def apply(self, entries: Sequence[Entry]) -> list[bytes | None]:
        """Apply committed entries in order, and return their packed results; None for an entry that is no command.

        It stops early at a long write: see `Fsm.apply`.
        """
        results: list[bytes | None] = []
        if self._paused is None:
            for _, index, kind, data in entries:
                result = None if kind or not data else self._command(data, index)
                if result is None and self.is_paused:
                    break
                results.append(result)
        elif self._paused.advance(self.turn_rows):
            results.append(self._paused.result)
            self._paused = None
        if results:
            self._applied = entries[len(results) - 1].index
            self.on_applied()
        if self.engine.full:
            self.on_full()
        return results

    def publish(self) -> None:
        """Notify the watches of the changes that were applied."""
        changes = self.writes.changes
        if changes:
            self.writes.changes = []
            self.on_changes(changes, self.store.revision)

    def _command(self, data: bytes, index: int) -> bytes | None:
        """Apply a command, and return its result; None if it has paused.

        The session of a paused command may be saved, because `begin` is idempotent.

        A client's command reaches the log unchecked, and is applied again after each restart. So a handler must refuse
        arguments of any type with a StoreError. Every other exception is a bug, and ends the member.
        """
        try:
            command = Command.decode(data)
            if self.level == 1 and (command.action > _OF_LEVEL_1 or command.caller):
                raise Outdated('the store did not accept this command yet: send it again')  # as in 0.2.0, unrecorded
            if command.client:
                known = self.sessions.begin(command, index, self.level)
                if known is not None:
                    return known
        except StoreError as e:
            return wire.failure(e)
        try:
            command.check_argument_count()
            if self.auth.accounts.enabled and (command.client or command.caller):
                self.auth.check_command(command)
            body = self._handlers[command.action](*command.arguments)
        except Corrupt:
            raise  # of this member alone, so it is no result
        except StoreError as e:
            return self.sessions.record(command, wire.failure(e))
        if isinstance(body, bytes):
            return self.sessions.record(command, b'\x00' + body)
        job = Job(self._long_command(command, body))
        if job.advance(self.turn_rows):
            return job.result
        self._paused = job
        return None

    def _long_command(self, command: Command, body: Steps[bytes]) -> Steps[bytes]:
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
        change = txn.swap(self.store, compares, success, failure, self.level)
        if change is not None:
            self.writes.changes.append(change)
            return pack((change.revision, True, ((change.revision, None),)))
        transaction = operations.parse(compares, success, failure, level=self.level)
        if txn.may_be_long(transaction):
            return self.writes.run(partial(txn.execute, transaction))
        return at_once(txn.execute(transaction, self.store, self.writes.changes))

    def refusal(self, data: bytes) -> bytes | None:
        """The result of a transaction whose compares fail in the current state and which then only reads; else None.

        Only for a first try with short reads, and only after a read round: see kstore.member.contention.
        """
        try:
            command = Command.decode(data)
            if command.retry or command.action != Action.TXN:
                return None
            command.check_argument_count()
            transaction = operations.parse(*command.arguments, level=self.level)
            self.auth.check_txn(command.caller, transaction)
            with contextlib.closing(Job(txn.refusal(self.store, transaction))) as job:
                return wire.success(job.result) if job.advance() and job.result is not None else None
        except StoreError:
            return None  # applying the command reports the error

    def _compact(self, revision: Any) -> bytes:
        self.store.compact(operations.check_int(revision, 'revision'))
        return pack([self.store.revision])

    def _nothing(self) -> bytes:
        return pack([self.store.revision])

    def _member(self, member: Any, address: Any) -> bytes:
        if operations.check_int(member, 'member') >= 1 << 31 or not member or not isinstance(address, str):
            raise BadRequest('a member is a number from 1 to 2^31-1 and an address')
        self.engine.put(Table.MEMBERS, member.to_bytes(8, 'big'), address.encode())
        self.on_member()
        return pack([self.store.revision])

    def members(self) -> dict[int, str]:
        """Addresses that were changed since the cluster was founded; empty ones are of members that are gone."""
        return {int.from_bytes(k, 'big'): v.decode() for k, v in self.engine.scan(Table.MEMBERS)}

    def _describe(self, member: Any, fields: Any) -> bytes:
        key = _PROFILE + operations.check_int(member, 'member').to_bytes(8, 'big')
        if not isinstance(fields, dict):
            raise BadRequest('a profile must be a map')
        self.engine.put(Table.META, key, pack(self.profiles().get(member, {}) | fields))
        return pack([self.store.revision])

    def profiles(self) -> dict[int, dict[str, Any]]:
        """What etcd's API tells about members: `name`, `peer_urls`, `client_urls`, and whether added as a `voter`."""
        rows = self.engine.scan(Table.META, _PROFILE, _PROFILES_END)
        return {int.from_bytes(key[-8:], 'big'): wire.unpack(row) for key, row in rows}

    def forget_members(self) -> None:
        """Delete all addresses and profiles, because a new cluster is founded on this state."""
        for member in self.members():
            self.engine.delete(Table.MEMBERS, member.to_bytes(8, 'big'))
        for member in self.profiles():
            self.engine.delete(Table.META, _PROFILE + member.to_bytes(8, 'big'))

    def added_members(self) -> list[int]:
        """The members that were added, or are being added. An address is replicated before its member joins."""
        return [member for member, address in self.members().items() if address]

    def _upgrade(self, members: Any) -> bytes:
        added = self.added_members()
        if added and not isinstance(members, list):
            raise BadRequest('members must be a list')
        if any(member not in members for member in added):
            raise Refused('a member was added meanwhile')
        self.raise_level()
        return pack([self.store.revision])

    def raise_level(self) -> None:
        self.level = LEVEL
        self.engine.put(Table.META, _LEVEL, pack(LEVEL))

    def _auth(self, *change: Any) -> bytes:
        self.auth.change(*change)
        return pack([self.store.revision])

    def _alarm(self, member: Any, kind: Any, raised: Any) -> bytes:
        if type(member) is not int or kind not in ('NOSPACE', 'CORRUPT'):
            raise BadRequest('an alarm is a member, and NOSPACE or CORRUPT')
        if raised and len(self.alarms) >= ALARMS_MAX:
            raise TooLarge(f'more than {ALARMS_MAX} alarms')
        (self.alarms.add if raised else self.alarms.discard)((member, kind))
        self.engine.put(Table.META, _ALARMS, pack(sorted(self.alarms)))
        return pack([self.store.revision])

    # -- durability ----------------------------------------------------------------------------------------------

    async def flush(self) -> None:
        """Make everything applied so far durable in the tables. Raises OSError when the disk refuses."""
        async with self.engine.lock:
            self._save()
            await self.engine.flush(self._applied)

    def _save(self) -> None:
        self.store.save()
        self.sessions.save()

    def snapshot(self) -> AsyncIterator[bytes]:
        """The whole state as a stream of chunks (see `Fsm.snapshot`).

        Raises Stopped while a snapshot is being installed.
        """
        self.store.check_whole()
        self._save()
        return _stream(self.engine.view(), self.level, self._applied, self.chunk_bytes)

    async def restore(self, meta: SnapshotMeta, chunks: AsyncIterable[bytes]) -> None:
        """Replace the whole state by a snapshot, durably (see `Fsm.restore`)."""
        async with self.engine.lock:
            self.store.whole = False
            await self.engine.clear()
            await load_snapshot(self.engine, chunks, meta.index)
            leases = await paced(self.store.stored_leases())
            self._applied = meta.index
            self.store.load(leases)
            self.sessions.load()
            self.auth.load()
            self._load()
        self.on_restore()

    def close(self) -> None:
        self.engine.close()


async def _stream(view: EngineView, level: int, index: int, chunk_bytes: int) -> AsyncIterator[bytes]:
    """Pieces of `_frames`, cut to size, and a trailer with the CRC-32 of all before it."""
    crc = unpaused = 0
    pending = b''
    try:
        for frame in _frames(view, level, index, min(chunk_bytes, SNAPSHOT_TURN_BYTES)):
            unpaused += len(frame)
            if unpaused >= SNAPSHOT_TURN_BYTES:
                unpaused = 0
                await asyncio.sleep(0)
            crc = zlib.crc32(frame, crc)
            pending += frame
            while len(pending) >= chunk_bytes:
                yield pending[:chunk_bytes]
                pending = pending[chunk_bytes:]
        yield pending + wire.frame(pack([-1, crc]))
    finally:
        view.close()


def _frames(view: EngineView, level: int, index: int, chunk_bytes: int) -> Iterator[bytes]:
    """A header and frames `[table, [key, value, ...]]`."""
    yield wire.frame(pack([SNAPSHOT_MAGIC, level, index]))
    for table in Table:
        batch: list[bytes] = []
        size = 0
        for key, value in view.scan(table):
            if table is Table.META and not key.startswith(_REPLICATED):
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
    """Fill an empty engine, durably, as the state after entry `index`.

    Raises ValueError (ProtocolError, Corrupt as its cause) when the chunks are no whole snapshot.
    """
    reader = wire.FrameReader()
    crc = 0
    header = False
    complete = False
    try:
        async for chunk in chunks:
            for payload in reader.feed(chunk):
                value = wire.unpack(payload)
                if not header:
                    if value[0] != SNAPSHOT_MAGIC or value[1] not in SNAPSHOT_VERSIONS:
                        raise Corrupt('not a snapshot of this version')
                    if value[2] != index:
                        raise Corrupt(f'it is the state after entry {value[2]}, not {index}')
                    header = True
                elif complete:
                    raise Corrupt('it goes on after its end')
                elif value[0] == -1:
                    complete = value[1] == crc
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
    if not complete or reader.pending:
        raise ValueError('bad snapshot: incomplete, or its checksum does not match')
    await engine.flush(index)
