"""What level 2 adds to the state machine: nested transactions, long keys, any lease id, alarms raised by hand."""

import contextlib
import random
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from kstore.command import Action, Caller, Command
from kstore.engine import longkeys
from kstore.engine.disk import LmdbBackend
from kstore.engine.layers import Engine, Table
from kstore.engine.memory import MemoryBackend
from kstore.errors import (
    BadRequest,
    Corrupt,
    FutureRevision,
    KeyNotFound,
    LeaseNotFound,
    NoSpace,
    Outdated,
    Refused,
    SessionExpired,
    TooLarge,
)
from kstore.member.space import Space
from kstore.member.verify import content_hash
from kstore.model import NO_END, Do, KeyValue, PutFlag, RangeQuery, Relation, Target
from kstore.mvcc.ranges import KeyRanges
from kstore.ops import backup
from kstore.raft.messages import ConfState, SnapshotMeta
from kstore.state import transfer
from kstore.state.fsm import StoreFsm
from kstore.wire import unpack
from tests.support.kstore.levels import raised
from tests.support.kstore.machine import Machine

LONG = b'k' * 600
PUT, DELETE, RANGE, TXN = Do


def nested(*success: Any, failure: Any = ()) -> list[Any]:
    return [TXN, [], success, failure]


def absent(key: bytes) -> list[Any]:
    return [key, None, Target.VERSION, Relation.EQUAL, 0]


@pytest.mark.parametrize(
    'command',
    [
        (Action.PUT, b'k' * 481, b''),
        (Action.DELETE, LONG),
        (Action.GRANT, -1, 10),
        (Action.TXN, [absent(LONG)], [], []),
        (Action.TXN, [[LONG, None, Target.MOD, Relation.EQUAL, 0]], [[PUT, LONG, b'', 0]], [[RANGE, LONG]]),
        (Action.TXN, [], [[PUT, b'a']], [[RANGE, LONG]]),
        (Action.TXN, [], [[PUT, b'a']], [[PUT, b'a', b'', -1]]),
        (Action.TXN, [], [[PUT, b'a']], [nested()]),
        (Action.TXN, [], [[DELETE, b'a', NO_END], [PUT, b'a']], []),
        (Action.AUTH, 'add role', 'r'),
        (Action.ALARM, 1, 'NOSPACE', True),
    ],
)
def test_what_needs_level_2_changes_nothing_until_the_level_is_raised(command: tuple[Any, ...]):
    machine = Machine()
    assert machine.do(*command)[0] == Outdated.code
    assert (machine.state(), machine.fsm.engine.get(Table.META, b'level')) == ([], None)
    assert raised().do(*command)[0] == 0


def test_the_level_is_not_raised_if_a_member_was_added_since_the_leader_looked():
    machine = Machine()
    machine.do(Action.MEMBER, 2, 'host:1')
    assert (machine.do(Action.UPGRADE, [1])[0], machine.fsm.level) == (Refused.code, 1)
    assert (machine.do(Action.UPGRADE, [1, 2])[0], machine.fsm.level) == (0, 2)


def test_nested_compares_see_the_state_before_the_transaction_and_all_writes_share_a_revision():
    inner = [TXN, [absent(b'a')], [[PUT, b'b', b'2'], [RANGE, b'a']], [[PUT, b'c']]]
    code, result = raised().do(Action.TXN, [], [[DELETE, b'x'], [PUT, b'a', b'1'], inner, [DELETE, b'y']], [])
    read = [2, 1, False, [[b'a', b'1', 2, 2, 1, 0]], False]
    assert (code, result) == (0, [2, True, [[1, 0, []], [2, None], [2, True, [[2, None], read]], [2, 0, []]]])


@pytest.mark.parametrize(
    ('operations', 'error'),
    [
        ([nested([PUT, b'a'], failure=[[PUT, b'a']])], None),
        ([nested([PUT, b'a']), nested([DELETE, b'a'])], None),
        ([nested(*[[RANGE, b'a']] * 127)], None),
        ([nested(*[[RANGE, b'a']] * 127), [RANGE, b'a']], TooLarge),
        ([[PUT, b'a'], nested(failure=[[PUT, b'a']])], BadRequest),
        ([nested([DELETE, b'a', b'c']), nested([PUT, b'b'])], BadRequest),
        ([[PUT, b'b'], nested(nested([DELETE, b'a', b'c']))], BadRequest),
        ([nested([PUT, b'a'], [PUT, b'a'])], BadRequest),
        ([[PUT, b'a'], nested([PUT, b'b', b'', 9])], LeaseNotFound),
        ([[PUT, b'a'], nested([RANGE, b'b', None, 0, 9])], FutureRevision),
        ([[RANGE, b'b', None, 0, 9], [PUT, b'a', b'', 9, int(PutFlag.IGNORE_VALUE)]], KeyNotFound),
        ([[PUT, b'a'], [RANGE, b'a', b'b', 0, 0, 0, 9]], BadRequest),
    ],
)
def test_a_transaction_is_refused_as_in_etcd_and_then_writes_nothing(operations: list[Any], error: Any):
    machine = raised()
    assert machine.do(Action.TXN, [], operations, [])[0] == (error.code if error else 0)
    assert not error or machine.state() == []


def test_the_deepest_nesting_that_the_limit_allows_is_applied():
    operation: list[Any] = [PUT, b'a']
    for _ in range(127):
        operation = nested(operation)
    assert raised().do(Action.TXN, [], [operation], [])[1][0] == 2
    assert raised().do(Action.TXN, [], [nested(operation)], [])[0] == TooLarge.code


def test_a_key_that_one_transaction_puts_and_deletes_has_the_version_before_it_as_its_previous_one():
    machine = raised()
    machine.do(Action.PUT, b'a', b'old')
    machine.do(Action.TXN, [], [[PUT, b'a', b'new'], [DELETE, b'a', NO_END]], [])
    store = machine.fsm.store
    assert [unpack(store.previous(change))[1] for change in store.history(3, 4)] == [b'old', b'old']
    assert [store.range(RangeQuery(b'a', revision=revision)).total for revision in (2, 3)] == [1, 0]


def test_a_session_that_was_forgotten_and_came_back_does_not_apply_an_earlier_write_again(
    monkeypatch: pytest.MonkeyPatch,
):
    monkeypatch.setattr('kstore.state.session.SESSIONS_MAX', 1)
    machine = raised()
    for client, sequence in ((1, 1), (2, 1), (1, 2)):
        assert machine.do(Action.PUT, b'a', b'', client=client, sequence=sequence, acked=1)[0] == 0
    assert machine.do(Action.PUT, b'a', b'', client=1, sequence=1, acked=1, retry=True)[0] == SessionExpired.code


def test_a_nested_put_needs_space():
    space = Space(1)
    space.flushed(1)
    space.admit(Command(Action.TXN, [[], [nested([DELETE, b'a'])], []]).encode())
    with pytest.raises(NoSpace):
        space.admit(Command(Action.TXN, [[], [], [nested(failure=[[PUT, b'a']])]]).encode())


def test_ranges_cover_exactly_the_keys_that_were_added():
    rng = random.Random(1)
    keys = [b'a', b'a\0', b'b', b'b\0', b'c', b'c\0', b'd', b'd\0']

    def inside(key: bytes, end: bytes | None) -> set[bytes]:
        return (
            {k for k in keys if k == key}
            if end is None
            else {k for k in keys if key <= k and (end == NO_END or k < end)}
        )

    for _ in range(300):
        union = KeyRanges()
        wanted = set()
        for _ in range(rng.randrange(5)):
            added = rng.choice(keys[::2]), rng.choice([None, NO_END, *keys])
            union.add(*added)
            wanted |= inside(*added)
        for key in keys[::2]:
            for end in (None, NO_END, *(k for k in keys if k > key)):
                assert union.covers(key, end) == (inside(key, end) <= wanted)


async def test_keys_of_any_length_keep_their_order_through_flushes_views_and_restarts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(longkeys, 'INSERTS_MAX', 1)
    rng = random.Random(2)
    model = {}
    keys = [b'k' * n + tail for n in (1, 486, 487, 488, 489, 510, 5_000) for tail in (b'', b'\0', b'a', b'\xff')]
    for _ in range(4):
        with contextlib.closing(Engine(LmdbBackend(tmp_path))) as engine, contextlib.closing(engine.view()) as view:
            before = sorted(model.items())
            for n in range(60):
                key, start, end = rng.choices(keys, k=3)
                if rng.random() < 0.3:
                    engine.delete(Table.KEYS, key)
                    model.pop(key, None)
                else:
                    engine.put(Table.KEYS, key, model.setdefault(key, b'%d' % n))
                    engine.put(Table.DEAD, key, b'of another table')
                assert list(engine.scan(Table.KEYS, start, end)) == sorted(
                    i for i in model.items() if start <= i[0] < end
                )
                assert engine.get(Table.KEYS, start) == model.get(start)
                if n % 30 == 29:
                    await engine.flush(1)
            assert list(view.scan(Table.KEYS)) == before


def lived_in() -> Machine:
    """A store with something of everything, and with a compaction that has removed the first versions."""
    machine = raised()
    for command in (
        (Action.GRANT, -(1 << 63), 60),
        (Action.GRANT, 7, 30),
        (Action.CHECKPOINT, [[7, 20]]),
        (Action.PUT, LONG + b'b', b'1', 7),
        (Action.PUT, LONG + b'b', b'2', -(1 << 63)),
        (Action.PUT, b'gone', b''),
        (Action.DELETE, b'gone'),
        (Action.COMPACT, 5),
        (Action.PUT, LONG + b'a', b'3', 7),
        (Action.PUT, b'l', b'4'),
        (Action.DELETE, LONG + b'a'),
        (Action.AUTH, 'add user', LONG.decode(), b'hash'),
        (Action.AUTH, 'add role', 'r'),
        (Action.AUTH, 'grant permission', 'r', 1, b'a', b'b'),
        (Action.AUTH, 'grant role', LONG.decode(), 'r'),
    ):
        assert machine.do(*command)[0] == 0
    machine.fsm.store.sweep()
    return machine


async def seen(fsm: StoreFsm) -> Any:
    store = fsm.store
    hashes = [await content_hash(store, revision) for revision in range(store.compacted, store.revision + 1)]
    events = [(c.record[12:], store.previous(c)) for c in store.history(store.compacted, store.revision + 1)]
    return fsm.level, store.compacted, hashes, events, {lease.id: lease for lease in store.leases.all()}


async def test_a_restart_a_snapshot_and_a_backup_keep_all_of_level_2(tmp_path: Path, env: Any):
    machine = lived_in()
    copy = Machine()
    machine.do(Action.ALARM, 1, 'NOSPACE', True)
    fsm = machine.fsm
    await fsm.flush()
    await copy.fsm.restore(SnapshotMeta(fsm.applied_index, 1, ConfState((1,))), fsm.snapshot())
    await backup.save(fsm.snapshot(), tmp_path / 'backup', env)
    assert (await backup.restore(tmp_path / 'backup', tmp_path / 'new', (1,), env)).revision == 8
    with contextlib.closing(StoreFsm(Engine(LmdbBackend(tmp_path / 'new' / 'state')))) as restored:
        for other in (Machine(machine.image).fsm, copy.fsm, restored):
            assert await seen(other) == await seen(fsm)
            assert (other.auth.accounts, other.alarms) == (fsm.auth.accounts, {(1, 'NOSPACE')})
    copy.do(Action.REVOKE, -(1 << 63))
    copy.do(Action.COMPACT, 9)
    copy.do(Action.PUT, b'l', b'')
    copy.do(Action.COMPACT, 10)
    copy.fsm.store.sweep()
    assert not [key for _, key, _ in copy.state() if LONG in key]


async def test_contents_that_are_read_out_and_built_again_are_the_same_store():
    machine = lived_in()
    engine = Engine(MemoryBackend())
    wanted = await seen(machine.fsm)
    with transfer.read_out(machine.fsm) as contents:
        machine.do(Action.PUT, LONG, b'later')
        await transfer.fill_engine(engine, contents, 9)
        with pytest.raises(Corrupt, match='out of order'):
            await transfer.fill_engine(Engine(MemoryBackend()), replace(contents, versions=[*contents.versions] * 2), 9)
    built = StoreFsm(Engine(engine.backend))
    assert (await seen(built), built.auth.accounts, built.applied_index) == (wanted, machine.fsm.auth.accounts, 9)
    assert KeyValue(*unpack(built.store.current(LONG + b'b'))).version == 2


def test_no_arguments_crash_the_commands_of_level_2_or_leave_half_a_change():
    rng = random.Random(3)
    machine = lived_in()
    for change in (('add user', 'root', b''), ('grant role', 'root', 'root'), ('enable',)):
        machine.do(Action.AUTH, *change)
    atoms = [None, True, -1, 0, 1, 2, 3, 4, 1 << 63, 0.5, b'', b'a', LONG, 'r', 'root', 'NOSPACE', [], {}]
    verbs = ['add user', 'delete user', 'set password', 'grant role', 'revoke role', 'delete role', 'grant permission']

    def anything(depth: int) -> list[Any]:
        return [
            anything(depth - 1) if depth and rng.random() < 0.4 else rng.choice(atoms) for _ in range(rng.randrange(5))
        ]

    for _ in range(3_000):
        action = rng.choice([Action.AUTH, Action.ALARM, Action.UPGRADE, Action.TXN, Action.REVOKE, Action.PUT])
        arguments = {Action.AUTH: [rng.choice(verbs), *anything(0)], Action.TXN: [[], [[TXN, *anything(2)]], []]}
        caller = Caller(rng.choice(['root', 'root', LONG.decode()]))
        machine.raw(Command(action, arguments.get(action) or anything(1), caller=caller).encode())
    reloaded = StoreFsm(machine.fsm.engine)
    assert (reloaded.auth.accounts, reloaded.alarms) == (machine.fsm.auth.accounts, machine.fsm.alarms)
