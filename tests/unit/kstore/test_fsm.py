"""The state machine: deterministic, exactly once, restartable at any flush, movable as a snapshot."""

import asyncio
import errno
import gc
import itertools
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from kstore.command import STAMPED, Action, Caller, Command
from kstore.engine.layers import Table
from kstore.errors import (
    OK,
    BadRequest,
    Denied,
    KeyNotFound,
    LeaseExists,
    LeaseNotFound,
    SessionExpired,
    Stopped,
    TooLarge,
)
from kstore.model import Do, KeyValue, PutFlag, RangeQuery, Relation, Target
from kstore.mvcc import txn
from kstore.mvcc.store import Change
from kstore.raft.messages import ConfState, Entry, EntryKind, SnapshotMeta
from kstore.state import session
from kstore.state.auth import READ_WRITE
from kstore.wire import frame, pack, unpack
from tests.support import loops
from tests.support.kstore.machine import Machine

commands = st.lists(
    st.one_of(
        st.tuples(
            st.just(Action.PUT), st.sampled_from([b'a', b'b', b'c']), st.binary(max_size=4), st.sampled_from([0, 7, 8])
        ),
        st.tuples(st.just(Action.DELETE), st.sampled_from([b'a', b'b']), st.sampled_from([None, b'c'])),
        st.tuples(st.just(Action.GRANT), st.sampled_from([7, 8]), st.integers(0, 99)),
        st.tuples(st.just(Action.REVOKE), st.sampled_from([7, 8])),
        st.tuples(st.just(Action.EXPIRE), st.just([7, 8, 9])),
        st.tuples(st.just(Action.COMPACT), st.integers(0, 20)),
    ),
    max_size=25,
)


@settings(max_examples=60, deadline=None)
@given(commands, st.integers(0, 25))
async def test_a_restart_at_any_point_and_a_snapshot_give_the_same_state(history: list[tuple[Any, ...]], flush_at: int):
    steady = Machine()
    crashed = Machine()
    for n, command in enumerate(history, 1):
        data = Command(command[0], command[1:], client=5, sequence=n, acked=0).encode()
        assert steady.raw(data) == crashed.raw(data)
        if n == flush_at:
            await crashed.fsm.flush()
    revived = Machine(crashed.image)
    for n, command in enumerate(history, 1):
        if n > revived.fsm.applied_index:
            revived.raw(Command(command[0], command[1:], client=5, sequence=n, acked=0).encode())
    assert revived.state() == steady.state()
    copy = Machine()
    stream = steady.fsm.snapshot()
    steady.do(Action.PUT, b'later', b'')
    steady.do(Action.DELETE, b'later')
    await copy.fsm.restore(SnapshotMeta(len(history), 1, ConfState((1,))), stream)
    assert copy.state() == revived.state()
    assert copy.fsm.store.revision == revived.fsm.store.revision
    assert copy.fsm.durable_index == len(history)


@given(st.binary(max_size=200))
def test_no_command_bytes_crash_the_state_machine(data: bytes):
    machine = Machine()
    machine.raw(data or b'\xc0')
    machine.do(Action.PUT, b'a', b'1')
    assert machine.fsm.store.revision == 2


def test_a_repeated_request_gets_the_first_result_and_changes_nothing():
    machine = Machine()
    first = machine.do(Action.PUT, b'a', b'1', client=9, sequence=1)
    assert machine.do(Action.PUT, b'a', b'1', client=9, sequence=1, retry=True) == first
    assert machine.fsm.store.revision == 2
    failed = machine.do(Action.REVOKE, 5, client=9, sequence=2)
    machine.do(Action.GRANT, 5, 10)
    assert machine.do(Action.REVOKE, 5, client=9, sequence=2, retry=True) == failed


async def test_exactly_once_survives_a_restart():
    machine = Machine()
    first = machine.do(Action.PUT, b'a', b'1', client=9, sequence=1)
    await machine.fsm.flush()
    revived = Machine(machine.image)
    assert revived.do(Action.PUT, b'a', b'1', client=9, sequence=1, retry=True) == first
    assert revived.fsm.store.revision == 2


def test_a_retry_of_a_forgotten_client_is_refused(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(session, 'SESSIONS_MAX', 2)
    machine = Machine()
    for client in (1, 2, 3):
        machine.do(Action.PUT, b'a', b'', client=client)
    code, _ = machine.do(Action.PUT, b'a', b'', client=1, retry=True)
    assert code == SessionExpired.code
    assert machine.fsm.store.revision == 4


def test_acknowledged_results_are_dropped():
    machine = Machine()
    for n in range(1, 100):
        machine.do(Action.PUT, b'a', b'', client=1, sequence=n, acked=n)
    assert machine.fsm.sessions.size < 100
    code, _ = machine.do(Action.PUT, b'a', b'', client=1, sequence=3, acked=99)
    assert code == SessionExpired.code


def test_leases_end_with_their_keys_in_one_revision():
    machine = Machine()
    heard: list[tuple[int, bytes]] = []
    machine.fsm.on_changes = lambda changes, _: heard.extend((c.revision, c.key) for c in changes)
    assert machine.do(Action.GRANT, 7, 60) == (0, [7, 60])
    assert machine.do(Action.GRANT, 7, 60)[0] == LeaseExists.code
    assert machine.do(Action.GRANT, 8, 1 << 40)[0] == TooLarge.code
    assert machine.do(Action.PUT, b'x', b'', 99)[0] == LeaseNotFound.code
    for key in (b'b', b'a'):
        machine.do(Action.PUT, key, b'', 7)
    assert machine.do(Action.EXPIRE, [7, 1234]) == (0, [4])
    assert heard[2:] == [(4, b'a'), (4, b'b')]
    assert machine.do(Action.REVOKE, 7)[0] == LeaseNotFound.code


def test_log_entries_without_a_command_only_advance_the_applied_index():
    machine = Machine()
    assert machine.raw(b'') is None
    assert machine.raw(b'anything', EntryKind.CONF_CHANGE) is None
    assert machine.fsm.applied_index == 2
    assert machine.do(77)[0] == BadRequest.code


async def test_a_snapshot_is_sent_in_small_chunks_and_any_damage_is_noticed():
    machine = Machine()
    for n in range(4):
        machine.do(Action.PUT, b'big%d' % n, bytes([n]) * 1_500_000)
    pieces = [piece async for piece in machine.fsm.snapshot()]
    assert max(map(len, pieces)) <= 1 << 20

    async def stream(data: list[bytes]) -> AsyncIterator[bytes]:
        for piece in data:
            yield piece

    meta = SnapshotMeta(4, 1, ConfState((1,)))
    copy = Machine()
    await copy.fsm.restore(meta, stream(pieces))
    assert copy.fsm.store.range(RangeQuery(b'big0')).kvs == machine.fsm.store.range(RangeQuery(b'big0')).kvs
    broken = bytearray(pieces[1])
    broken[1000] ^= 1
    for damage in (pieces[:-1], [pieces[0], bytes(broken), *pieces[2:]], [b'junk' * 100], []):
        with pytest.raises(ValueError, match='bad snapshot'):
            await Machine().fsm.restore(meta, stream(damage))
    with pytest.raises(ValueError, match='bad snapshot: it is the state after entry 4, not 5'):
        await Machine().fsm.restore(SnapshotMeta(5, 1, ConfState((1,))), stream(pieces))


async def test_a_half_restored_state_is_neither_read_nor_flushed():
    machine = Machine()
    for n in range(50):
        machine.do(Action.PUT, b'%02d' % n, b'new')
    machine.fsm.chunk_bytes = 500
    pieces = [piece async for piece in machine.fsm.snapshot()]
    half = asyncio.Event()
    go_on = asyncio.Event()

    async def stream() -> AsyncIterator[bytes]:
        for n, piece in enumerate(pieces):
            if n == len(pieces) // 2:
                half.set()
                await go_on.wait()
            yield piece

    behind = Machine()
    behind.do(Action.PUT, b'00', b'old')
    restored = asyncio.create_task(behind.fsm.restore(SnapshotMeta(50, 1, ConfState((1,))), stream()))
    await half.wait()
    for ask in (lambda: behind.fsm.store.range(RangeQuery(b'00')), behind.fsm.snapshot):
        with pytest.raises(Stopped, match='taking over a snapshot'):
            ask()
    flushed = asyncio.create_task(behind.fsm.flush())
    await asyncio.sleep(0)
    assert behind.image.applied == 0
    go_on.set()
    await asyncio.gather(restored, flushed)
    assert (behind.fsm.durable_index, behind.fsm.store.revision) == (50, 51)
    assert behind.state() == machine.state()


async def test_a_snapshot_that_found_no_room_can_be_restored_again():
    machine = Machine()
    behind = Machine()
    machine.do(Action.PUT, b'a', b'new')
    pieces = [piece async for piece in machine.fsm.snapshot()]

    async def stream() -> AsyncIterator[bytes]:
        for piece in pieces:
            yield piece

    meta = SnapshotMeta(1, 1, ConfState((1,)))
    behind.image.error = OSError(errno.ENOSPC, 'full')
    with pytest.raises(OSError, match='full'):
        await behind.fsm.restore(meta, stream())
    behind.image.error = None
    await behind.fsm.restore(meta, stream())
    assert behind.state() == machine.state()


def _small_snapshot() -> bytes:
    machine = Machine()
    machine.do(Action.GRANT, 7, 60)
    for n in range(3):
        machine.do(Action.PUT, b'/%d' % n, b'value', 7, client=5, sequence=n + 1)

    async def whole() -> bytes:
        return b''.join([piece async for piece in machine.fsm.snapshot()])

    return loops.run(whole())


SNAPSHOT = _small_snapshot()


@settings(max_examples=150, deadline=None)
@given(
    st.one_of(
        st.binary(max_size=300),
        st.integers(0, len(SNAPSHOT) - 1).map(lambda n: SNAPSHOT[:n]),
        st.tuples(st.integers(0, len(SNAPSHOT) - 1), st.integers(1, 255)).map(
            lambda at: SNAPSHOT[: at[0]] + bytes([SNAPSHOT[at[0]] ^ at[1]]) + SNAPSHOT[at[0] + 1 :]
        ),
        st.tuples(st.integers(0, len(SNAPSHOT)), st.binary(min_size=1, max_size=40)).map(
            lambda at: SNAPSHOT[: at[0]] + at[1] + SNAPSHOT[at[0] :]
        ),
    ),
    st.integers(1, 400),
)
@example(SNAPSHOT + b'\0', 400)
@example(SNAPSHOT + frame(pack([int(Table.KEYS), []])), 400)
async def test_an_incomplete_or_invalid_snapshot_is_refused(data: bytes, step: int):
    async def stream() -> AsyncIterator[bytes]:
        for at in range(0, len(data), step):
            yield data[at : at + step]

    with pytest.raises(ValueError, match='bad snapshot'):
        await Machine().fsm.restore(SnapshotMeta(4, 1, ConfState((1,))), stream())


def test_the_compare_and_swap_shortcut_has_the_result_and_effect_of_the_general_transaction(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def outcomes() -> list[Any]:
        found = []
        odd = [None, False, 0, 1, 2, 2.0, 3, 7, -1, b'', b'b', b'k' * 999, 'a', []]
        for (key, mod), field, value in itertools.product([(b'a', 2), (b'new', 0), (b'', 0)], range(11), odd):
            fields = [key, None, 2, 0, mod, 1, key, b'v', 0, 3, key]
            fields[field] = value
            m = Machine()
            m.fsm.on_changes = lambda *published: found.append(published)
            m.do(Action.GRANT, 7, 60)
            m.do(Action.PUT, b'a', b'old', 7)
            found.append((m.do(Action.TXN, [fields[:5]], [fields[5:9]], [fields[9:]]), m.state()))
        return found

    fast = outcomes()
    monkeypatch.setattr(txn, 'compare_and_swap', lambda *_: None)
    assert fast == outcomes()


@pytest.mark.parametrize('command', [(Action.REVOKE, (7,)), (Action.DELETE, (b'k', b'l'))], ids=['revoke', 'delete'])
def test_a_large_write_leaves_no_object_for_each_key_to_be_collected_and_freed_at_once(command: tuple[Any, ...]):
    machine = Machine()
    fsm = machine.fsm
    fsm.writes.large_keys = 10
    machine.do(Action.GRANT, 7, 60)
    for n in range(500):
        machine.do(Action.PUT, b'k%d' % n, b'v', 7)
    entries = [Entry(1, fsm.applied_index + 1, EntryKind.NORMAL, Command(*command).encode())]
    before = sum(type(one) is Change for one in gc.get_objects())
    while not fsm.apply(entries):
        pass
    assert sum(type(one) is Change for one in gc.get_objects()) - before <= 10
    stored = list(fsm.store.history(fsm.store.revision, fsm.store.revision + 1))
    assert len(stored) == 500
    assert list(fsm.writes.changes) == stored
    assert fsm.writes.changes[-2:] == stored[-2:]


@pytest.mark.parametrize('command', [(Action.PUT, b'a', b''), (Action.GRANT, 7, 60), (Action.MEMBER, 2, 'b:1')])
def test_a_type_error_from_a_bug_is_not_taken_for_a_malformed_command(
    command: tuple[Any, ...], monkeypatch: pytest.MonkeyPatch
):
    machine = Machine()
    monkeypatch.setattr(machine.fsm.engine, 'put', None)
    with pytest.raises(TypeError, match='not callable'):
        machine.do(*command, client=1)


def test_a_type_error_from_a_bug_is_not_hidden_by_the_early_result_of_a_transaction(monkeypatch: pytest.MonkeyPatch):
    machine = Machine()
    monkeypatch.setattr(machine.fsm.engine, 'get', None)
    with pytest.raises(TypeError, match='not callable'):
        machine.fsm.failed_txn_result(
            Command(Action.TXN, ([[b'a', None, Target.MOD, Relation.EQUAL, 5]], [], [])).encode()
        )


WELL_FORMED: dict[Action, list[Any]] = {
    Action.TXN: [
        [[b'a', b'c', Target.MOD, Relation.LESS, 99]],
        [[Do.PUT, b'a', b'v', 7, 1], [Do.DELETE, b'b', b'c', 1], [Do.RANGE, b'a', b'c', 0, 0], [Do.TXN, [], [], []]],
        [[Do.RANGE, b'a']],
    ],
    Action.PUT: [b'a', b'v', 7, 1],
    Action.DELETE: [b'a', b'c', 1],
    Action.COMPACT: [2],
    Action.GRANT: [8, 60],
    Action.REVOKE: [7],
    Action.EXPIRE: [[7]],
    Action.CHECKPOINT: [[[7, 30]]],
    Action.NOTHING: [],
    Action.MEMBER: [3, 'c:1'],
    Action.UPGRADE: [[300]],
    Action.AUTH: ['grant permission', 'all', 0, b'a', b'c'],
    Action.ALARM: [1, 'NOSPACE', True],
    Action.DESCRIBE: [1, {'name': 'a'}],
}
"""The arguments of one command of each action that `populated` applies."""
ODD_VALUES = (None, True, -1, 2.5, 'a', b'a', [], [[]], {}, {'a': 1})


def populated(*, with_auth: bool) -> Machine:
    machine = Machine()
    machine.fsm.raise_level()
    setup: list[tuple[Any, ...]] = [
        (Action.GRANT, 7, 60),
        (Action.PUT, b'a', b'', 7),
        (Action.MEMBER, 300, 'b:1'),
        (Action.AUTH, 'add role', 'all'),
        (Action.AUTH, 'grant permission', 'all', READ_WRITE, b'a', b'z'),
        (Action.AUTH, 'add user', 'ann', None),
        (Action.AUTH, 'grant role', 'ann', 'all'),
        (Action.AUTH, 'add user', 'root', None),
        (Action.AUTH, 'grant role', 'root', 'root'),
        (Action.AUTH, 'enable' if with_auth else 'disable'),
    ]
    assert {machine.do(*command)[0] for command in setup} == {OK}
    return machine


@pytest.mark.parametrize(
    ('key', 'end', 'code', 'writable'),
    [
        (b'a', b'z', OK, [b'z']),
        (b'z', b'', OK, [b'a', b'b']),
        (b'a', b'', Denied.code, [b'a', b'b', b'z']),
        (b'a', b'c', Denied.code, [b'a', b'b', b'z']),
        (b'b', b'z', Denied.code, [b'a', b'b', b'z']),
    ],
)
def test_a_revocation_takes_only_the_permission_with_exactly_its_range(key, end, code, writable):
    def may_write(name: bytes) -> bool:
        return machine.raw(Command(Action.PUT, (name, b''), caller=Caller('ann')).encode())[0] == OK

    def as_root(*change: Any) -> int:
        return machine.raw(Command(Action.AUTH, change, caller=Caller('root')).encode())[0]

    machine = populated(with_auth=True)
    keys = [b'a', b'b', b'z']
    assert as_root('grant permission', 'all', READ_WRITE, b'z', b'') == OK
    assert all(map(may_write, keys))
    assert as_root('revoke permission', 'all', key, end) == code
    assert list(filter(may_write, keys)) == writable


@pytest.mark.parametrize(
    ('flag', 'value', 'stored', 'previous', 'code_without_key'),
    [
        (0, b'new', (b'new', 0), None, OK),
        (PutFlag.PREV_KV, b'new', (b'new', 0), b'old', OK),
        (PutFlag.IGNORE_VALUE, b'', (b'old', 0), None, KeyNotFound.code),
        (PutFlag.IGNORE_LEASE, b'new', (b'new', 7), None, KeyNotFound.code),
    ],
)
def test_a_put_that_names_no_lease_obeys_its_flags(*, flag, value, stored, previous, code_without_key):
    machine = populated(with_auth=False)
    machine.do(Action.PUT, b'a', b'old', 7)
    _, (_, replaced) = machine.do(Action.PUT, b'a', value, 0, int(flag))
    (now,) = [KeyValue(*unpack(kv)) for kv in machine.fsm.store.range(RangeQuery(b'a', None)).kvs]
    assert (now.value, now.lease) == stored
    assert (replaced and KeyValue(*replaced).value) == previous
    assert machine.do(Action.PUT, b'missing', value, 0, int(flag))[0] == code_without_key


def damaged(values: list[Any]) -> Iterator[list[Any]]:
    """Each list that differs from `values` in one place, at any depth: an odd value, too few values, or one more."""
    yield [*values, 0]
    for at, value in enumerate(values):
        yield values[:at]
        for other in (*ODD_VALUES, *(damaged(value) if isinstance(value, list) else ())):
            yield [*values[:at], other, *values[at + 1 :]]


@pytest.mark.parametrize('action', Action)
@pytest.mark.parametrize('caller', [None, Caller('ann')])
def test_arguments_of_any_number_and_type_get_a_result_and_a_refusal_changes_no_key(
    action: Action, caller: Caller | None
):
    arguments = WELL_FORMED[action]
    assert populated(with_auth=False).do(action, *arguments)[0] == OK
    assert populated(with_auth=False).do(action, *arguments, 0)[0] == BadRequest.code
    for bad in damaged(arguments):
        machine = populated(with_auth=caller is not None)
        before = machine.state()
        data = Command(action, bad, caller=caller).encode()
        machine.fsm.failed_txn_result(data)
        code, _ = machine.raw(data)
        assert code == OK or machine.state() == before, bad


def test_a_caller_whose_name_is_no_string_is_malformed():
    data = STAMPED + pack([['ann'], 0]) + Command(Action.PUT, (b'a', b'')).encode()
    assert populated(with_auth=True).raw(data)[0] == BadRequest.code
