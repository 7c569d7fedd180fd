"""A full disk, a used-up quota, contents that differ: what is refused, what goes on, and how it ends."""

import asyncio
import contextlib
import errno
import resource
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from kcore.env import is_full
from kcore.network.grpc.status import GrpcError
from kstore.client import StoreClient
from kstore.command import Action, Command
from kstore.engine.disk import SLICE_RECORDS, SLICE_RECORDS_MAX, SLICES, LmdbBackend
from kstore.engine.layers import Engine, Table
from kstore.errors import Corrupt, NoSpace
from kstore.member.space import Space
from kstore.model import Do
from tests.lab.waiting import until
from tests.support.kstore.etcdapi.simulated import Simulated, simulated
from tests.support.sim.kstore.store_world import StoreWorld

Stores = Callable[..., Awaitable[Any]]


async def alarms(client: StoreClient, wanted: list[str]) -> None:
    await until(client.status, lambda status: status['alarms'] == wanted)


@simulated(3)
async def test_every_member_lists_the_alarms_of_the_leader_and_those_raised_by_hand_hold_until_disarmed(
    store: Simulated,
):
    leader = store.member
    follower = store.follower.member
    client = await store.etcd()
    assert await follower.alarms.active() == []
    leader.space.over_quota = True
    assert await follower.alarms.active() == [(leader.config.id, 'NOSPACE')]
    leader.space.over_quota = False
    async with store.client(follow=True) as native:
        for kind, text, deletes in (('NOSPACE', 'database space exceeded', True), ('CORRUPT', 'corrupt', False)):
            await native._write(Action.ALARM, 9, kind, True)
            assert (await follower.alarms.active(), leader.status()['alarms']) == ([(9, kind)], [kind])
            with pytest.raises(GrpcError, match=text):
                await client.call('KV/Put', key=b'a')
            with contextlib.nullcontext() if deletes else pytest.raises(GrpcError, match=text):
                await client.call('KV/DeleteRange', key=b'a')
            await native._write(Action.ALARM, 9, kind, False)
            await client.call('KV/Put', key=b'a')


def test_only_writes_that_need_space_are_refused_and_only_while_there_is_none():
    space = Space(1000)
    put = Command(Action.PUT, [b'k', b'v'], client=1, sequence=1, acked=1).encode()
    swap = Command(Action.TXN, [[], [[int(Do.PUT), b'k', b'v']], []], client=1, sequence=1, acked=1).encode()
    delete = Command(Action.DELETE, [b'k'], client=1, sequence=1, acked=1).encode()
    read = Command(
        Action.TXN, [[], [[int(Do.DELETE), b'k']], [[int(Do.RANGE), b'k']]], client=1, sequence=1, acked=1
    ).encode()
    retry = Command(Action.PUT, [b'k', b'v'], client=1, sequence=1, acked=1, retry=True).encode()
    space.flushed(799)
    assert space.alarms == []
    space.flushed(800)
    assert space.alarms == ['SPACE_LOW']
    space.admit(put)
    space.flushed(1000)
    for command in (put, swap, Command(Action.GRANT, [1, 60], client=1, sequence=1, acked=1).encode()):
        with pytest.raises(NoSpace, match='quota'):
            space.admit(command)
    for command in (delete, read, retry, b'\xc1'):
        space.admit(command)
    space.flushed(951)
    assert space.alarms == ['NOSPACE', 'SPACE_LOW']
    space.flushed(949)
    space.admit(put)
    space.refused(OSError(errno.ENOSPC, 'full'))
    with pytest.raises(NoSpace, match='disk is full'):
        space.admit(put)
    space.flushed(10)
    assert space.alarms == []
    Space(0).flushed(1 << 60)


async def test_puts_are_refused_over_the_quota_until_deletes_made_room(stores: Stores, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr('kstore.member.upkeep.COMPACT_CHECK_S', 0.05)
    client = await (await stores(1, quota_mb=4, flush_ms=10)).client()

    async def fill() -> None:
        for n in range(5_000):
            await client.put(b'/%05d' % n, bytes(100_000))

    with pytest.raises(NoSpace):
        await fill()
    await client.get(b'/00001')
    await client.delete_range(b'/', b'0')
    await alarms(client, [])
    await client.put(b'/again', b'x')


async def test_a_full_disk_stops_puts_and_nothing_else_and_ends_by_itself(
    stores: Stores, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr('kstore.member.upkeep.RETRY_S', 0.02)
    client = await (await stores(1, flush_ms=10)).client()
    write = LmdbBackend.write

    tries = 0

    async def full(*_: object) -> None:
        nonlocal tries
        tries += 1
        raise OSError(errno.ENOSPC, 'No space left on device')

    await client.put(b'/a', b'1')
    monkeypatch.setattr(LmdbBackend, 'write', full)
    with contextlib.suppress(NoSpace):  # or the log has it, and the tables have not
        await client.put(b'/c', b'1')
    await alarms(client, ['DISK_FULL'])
    with pytest.raises(NoSpace, match='disk is full'):
        await client.put(b'/b', b'1')
    assert (await client.get(b'/a')).kv.value == b'1'
    await client.delete(b'/a')
    tried = tries
    await until(client.status, lambda _: tries >= tried + 3)  # again and again, though nobody writes
    monkeypatch.setattr(LmdbBackend, 'write', write)
    await alarms(client, [])
    await client.put(b'/b', b'2')
    status = await client.status()
    assert status['durable_index'] <= status['applied_index']


@simulated(3)
@pytest.mark.parametrize('are_all_full', [False, True])
async def test_a_leader_whose_tables_cannot_be_written_hands_over_once(store: Simulated, are_all_full: bool):
    old = store.leader()
    client = await store.etcd()
    for machine in store.machines if are_all_full else [old]:
        machine.image.error = OSError(errno.ENOSPC, 'no room for the tables')
    await client.call('KV/Put', key=b'a')
    await asyncio.sleep(5.0)
    term = store.member.node.term
    if not are_all_full:
        assert store.leader() is not old
        await client.call('KV/Put', key=b'b')
    await asyncio.sleep(5.0)
    assert store.member.node.term == term


async def test_all_members_have_the_same_hash_and_one_that_differs_stops_serving(
    stores: Stores, monkeypatch: pytest.MonkeyPatch
):
    made: list[Any] = []
    from kstore import server

    class Recorded(server.Member):
        def __init__(self, *args: Any) -> None:
            super().__init__(*args)
            made.append(self)

    monkeypatch.setattr(server, 'Member', Recorded)
    store = await stores(3, hash_check_s=0)
    client = await store.client()
    await asyncio.gather(*(client.put(b'/%03d' % n, b'x') for n in range(600)))
    revision = await client.revision()
    await client.delete(b'/000')  # the hash is of a revision, not of now
    hashes = set()
    for endpoint in store.endpoints:
        one = await store.client(endpoints=[endpoint], follow_leader=False)
        await one.revision()
        hashes.add(await one.content_hash(revision))
    assert len(hashes) == 1
    follower = next(m for m in made if not m.node.is_leader)
    await follower.verifier.check()
    assert (follower.verifier.checks, follower.verifier.corrupt) == (1, '')
    key = follower.fsm.engine.get(Table.KEYS, b'/007')[8:20]
    record = follower.fsm.engine.get(Table.LOG, key)
    follower.fsm.engine.put(Table.LOG, key, record.replace(b'x', b'y'))
    await follower.verifier.check()
    one = await store.client(endpoints=[store.endpoints[follower.config.id - 1]], follow_leader=False)
    with pytest.raises(Corrupt, match='contents differ from leader'):
        await one.get(b'/007', serializable=True)
    assert (await one.status())['alarms'] == ['CORRUPT']
    await client.put(b'/still', b'served')
    odd_first = [store.endpoints[follower.config.id - 1], *store.endpoints]
    either = await store.client(endpoints=odd_first, follow_leader=False)
    assert (await either.get(b'/still')).kv.value == b'served'  # it went to a member that is sound


async def test_defragmenting_shrinks_the_file_while_serving(stores: Stores):
    store = await stores(1, flush_ms=10, compact_age_s=0)
    client = await store.client()
    for n in range(100):
        await client.put(b'/%03d' % n, bytes(50_000))
    await client.delete_range(b'/', b'/050')
    await client.compact(await client.revision())
    await until(client.status, lambda status: status['db_used_bytes'] * 3 <= status['db_bytes'] * 2)
    before, after = await client.defragment()
    assert after < before * 0.8
    assert (await client.range(b'/', b'0', count_only=True)).count == 50
    await client.put(b'/after', b'x')
    await store.kill(1)
    await store.start(1)
    assert (await client.range(b'/', b'0', count_only=True)).count == 51


@pytest.mark.parametrize('room', [0, 2_000, 6_000, 20_000])
async def test_a_flush_that_fits_only_in_part_is_a_full_disk_and_can_be_repeated(tmp_path: Path, room: int):
    engine = Engine(LmdbBackend(tmp_path))
    engine.put(Table.META, b'first', b'1')
    await engine.flush(1)
    for n in range(300):
        engine.put(Table.KEYS, b'%03d' % n, bytes(500))
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, ((tmp_path / 'data.mdb').stat().st_size + room, hard))
    try:
        with pytest.raises(OSError, match='state was not written') as refused:
            await engine.flush(2)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))
    assert is_full(refused.value)
    assert engine.durable_index == 1
    await engine.flush(2)
    assert (engine.durable_index, sum(1 for _ in engine.scan(Table.KEYS))) == (2, 300)
    engine.close()


@pytest.mark.parametrize(
    ('records', 'written_per_turn', 'turns_wanted'),
    [
        (2 * SLICE_RECORDS, 1, range(1, 3)),
        (50 * SLICES * SLICE_RECORDS, 5_000, range(1, SLICES + 1)),
        (25 * SLICE_RECORDS_MAX, 0, range(25, 26)),
    ],
)
async def test_a_flush_takes_short_turns_and_longer_ones_to_keep_up_with_writers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, records: int, written_per_turn: int, turns_wanted: range
):
    engine = Engine(LmdbBackend(tmp_path))
    turns, sleep, mine = 0, asyncio.sleep, asyncio.current_task()

    async def counting(delay: float) -> None:
        nonlocal turns
        if asyncio.current_task() is mine:  # not what else sleeps in this process
            turns += 1
            for n in range(written_per_turn):
                engine.put(Table.KEYS, b'later/%02d/%04d' % (turns, n), b'v')  # goes to the next flush
        await sleep(delay)

    monkeypatch.setattr(asyncio, 'sleep', counting)
    for n in range(records):
        engine.put(Table.LOG, b'%08d' % n, b'v')
    await engine.flush(1)
    assert turns in turns_wanted
    engine.close()


def test_a_full_log_raises_the_alarm_until_there_is_space():
    sim = StoreWorld(2, members=1, faults=())
    sim.deadline_s = 60.0

    async def main() -> None:
        sim.start(sim.machines[0])
        disk = sim.machines[0].host.disk
        async with sim.client() as client:
            await client.put(b'/a', b'1')
            disk.capacity = disk.used
            waiting = asyncio.create_task(client.put(b'/a', b'2'))
            await alarms(client, ['DISK_FULL'])
            disk.capacity = None
            assert (await waiting).revision == 3
            await alarms(client, [])

    sim.world.run(main())


@pytest.mark.parametrize('rows_in_a_page', [2, 3])
async def test_new_versions_fill_their_pages(tmp_path: Path, rows_in_a_page: int):
    page = resource.getpagesize()
    value = bytes(page // (rows_in_a_page + 1))
    backend = LmdbBackend(tmp_path)
    with contextlib.closing(Engine(backend)) as engine:
        for batch in range(1, 7):
            for number in range(100):
                engine.put(Table.LOG, b'%d/%03d' % (batch, number), value)
            await engine.flush(batch)
        assert backend.used_bytes < 1.05 * page * 600 / rows_in_a_page
