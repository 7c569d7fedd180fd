"""Who excludes whom, on virtual time: the tasks of one session, and etcd's clients. Also what is late or compacted."""

import asyncio
import contextlib
from itertools import pairwise

import pytest

from kstore.client import StoreClient
from kstore.model import Do
from kstore.recipes import Barrier, Election, Lock, LockLost, Session
from tests.support.kstore.etcdapi.simulated import simulated
from tests.support.sim.kstore.locks_world import succeeds
from tests.support.sim.kstore.store_world import PORT

WRITE = [(Do.PUT, b'data', b'')]


@contextlib.asynccontextmanager
async def leading(election):
    yield await election.campaign(b'')
    await election.resign()


async def is_refused(lock) -> bool:
    try:
        await lock.guard(WRITE)
    except LockLost:
        return True
    return False


@pytest.mark.parametrize('shared', ['lock', 'election', 'session'])
@simulated()
async def test_tasks_of_one_session_take_turns_in_order_with_growing_tokens(store, shared):
    events = []
    tokens = []

    async def job(number, holding):
        await asyncio.sleep(number / 100)
        async with holding as token:
            events.append(number)
            tokens.append(token)
            await asyncio.sleep(1)
            events.append(number)

    async with Session(await store.native()) as session:
        lock = Lock(session, b'/job')
        election = Election(session, b'/job')
        holdings = {
            'lock': lambda: [lock] * 3,
            'election': lambda: [leading(election) for _ in range(3)],
            'session': lambda: [lock, Lock(session, b'/job/'), leading(election)],
        }[shared]()
        await asyncio.gather(*(job(number, holding) for number, holding in enumerate(holdings)))
    assert events == [0, 0, 1, 1, 2, 2]
    assert all(earlier < later for earlier, later in pairwise(tokens))


@simulated()
async def test_a_block_is_held_by_its_task_and_those_that_it_starts_and_by_no_other(store):
    async def outsider():
        await asyncio.sleep(0.5)
        await lock.release()
        return lock.token, await is_refused(lock)

    async def straggler():
        await asyncio.sleep(2.0)
        return lock.token, await is_refused(lock)

    async with Session(await store.native()) as session:
        lock = Lock(session, b'/job')
        outside = asyncio.create_task(outsider())
        async with lock as token:
            left_behind = asyncio.create_task(straggler())
            assert await outside == (0, True)
            assert not await asyncio.create_task(is_refused(lock))
            assert lock.token == token
        assert lock.token == 0
        async with lock:
            assert await left_behind == (0, True)


@simulated()
async def test_a_task_that_has_failed_to_acquire_can_neither_write_nor_release(store):
    async def contender():
        await asyncio.sleep(0.5)
        assert not await succeeds(lock.acquire(), 0.5)
        await lock.release()
        return lock.token, await is_refused(lock)

    async with Session(await store.native()) as session:
        lock = Lock(session, b'/job')
        contending = asyncio.create_task(contender())
        await lock.acquire()
        assert await contending == (0, True)
        assert not await is_refused(lock)


@simulated()
async def test_a_leadership_serves_the_tasks_that_do_not_contend_and_the_one_that_delegated_its_campaign(store):
    async def handler():
        await asyncio.sleep(0.5)
        return await is_refused(election)

    async with Session(await store.native()) as session:
        election = Election(session, b'/job')
        handling = asyncio.create_task(handler())
        assert await is_refused(election)
        first = await election.campaign(b'one')
        assert not await handling
        assert await election.campaign(b'two') == first
        assert (await election.leader()).value == b'two'
        await election.resign()
        assert await is_refused(election)
        assert await asyncio.create_task(election.campaign(b'three')) > first
        assert not await is_refused(election)


@simulated()
async def test_a_holder_that_acquires_again_gets_an_error_and_keeps_the_lock(store):
    async with Session(await store.native()) as session:
        lock = Lock(session, b'/job')
        async with lock:
            for again in (lock, Lock(session, b'/job')):
                with pytest.raises(RuntimeError, match="already holds the lock b'/job', which is not re-entrant"):
                    await again.acquire()
            assert not await is_refused(lock)


@simulated()
async def test_a_block_that_has_released_early_does_not_release_the_next_holder(store):
    async def follow():
        async with lock:
            await asyncio.sleep(1.0)
            return await is_refused(lock)

    async with Session(await store.native()) as session:
        lock = Lock(session, b'/job')
        async with lock:
            following = asyncio.create_task(follow())
            await lock.release()
            await asyncio.sleep(0.5)
        assert not await following


@simulated()
async def test_a_key_that_is_found_in_place_gives_no_old_token_and_a_deleted_one_gives_no_lock(store):
    client = await store.native()
    async with Session(client) as session, Session(client) as other:
        lock = Lock(session, b'/job')
        left = await client.put(lock.key, b'', lease=session.lease)
        async with lock as token:
            assert token > left.revision
            waiter = Lock(other, b'/job')
            waiting = asyncio.create_task(waiter.acquire())
            await asyncio.sleep(0.1)
            await client.delete(waiter.key)
        with pytest.raises(LockLost, match='the lease or the key has ended while waiting'):
            await waiting


async def hold_as_etcd(store, name: bytes):
    return await (await store.etcd()).call('Lock/Lock', name=name)


async def hold(store, name: bytes):
    session = await Session(await store.native()).__aenter__()
    await Lock(session, name).acquire()


@pytest.mark.parametrize('name', [b'/job', b'/job/', b'/job//'])
@simulated()
async def test_a_lock_and_one_of_etcd_with_the_same_name_exclude_each_other(store, name):
    await hold(store, b'/first' + name)
    assert not await succeeds(hold_as_etcd(store, b'/first' + name), 1.0)
    await hold_as_etcd(store, b'/second' + name)
    assert not await succeeds(hold(store, b'/second' + name), 1.0)


@simulated(3)
async def test_an_observer_outlives_a_compaction_and_a_failover(store):
    client = await store.native()
    async with Session(client) as session:
        election = Election(session, b'/job')
        await election.campaign(b'one')
        async with contextlib.aclosing(election.observe()) as leaders:
            assert (await anext(leaders)).value == b'one'
            following = asyncio.ensure_future(anext(leaders))
            for _ in range(3):
                await client.put(b'other', b'')
            await client.compact(await client.revision())
            await asyncio.sleep(1.0)
            await store.kill(store.leader())
            await asyncio.sleep(2.0)
            await election.proclaim(b'two')
            assert (await following).value == b'two'


@simulated(3)
async def test_a_release_that_is_late_on_the_wire_does_not_open_a_barrier_that_was_closed_again(store):
    follower = store.follower
    barrier = Barrier(await store.native(), b'gate')
    await barrier.hold()
    written = store.member.store.place(b'gate').mod
    async with StoreClient([(follower.host.name, PORT)], store.world.host('late').env) as late:
        await late.put(b'first', b'')

        def delayed(call):
            async def delay(key, *expected):
                if expected in ((), (written,)):  # this call would delete the key
                    store.world.net.cut(follower.host.name, store.leader().host.name, both=False)
                return await call(key, *expected)

            return delay

        late.cad = delayed(late.cad)
        late.delete = delayed(late.delete)
        assert not await succeeds(Barrier(late, b'gate').release(), 0.1)
        await barrier.hold()
        store.world.net.heal()
        assert not await succeeds(barrier.wait(), 2.0)


@pytest.mark.parametrize('is_opened', [False, True])
@simulated()
async def test_a_waiter_that_was_cut_off_during_a_compaction_passes_only_a_barrier_that_was_opened(store, is_opened):
    client = await store.native()
    barrier = Barrier(client, b'gate')
    await barrier.hold()
    async with StoreClient([(store.leader().host.name, PORT)], store.world.host('waiter').env) as waiter:
        waiting = asyncio.create_task(Barrier(waiter, b'gate').wait())
        await asyncio.sleep(0.1)
        store.world.net.isolate('waiter')
        await asyncio.sleep(2.0)
        if is_opened:
            await barrier.release()
        for _ in range(3):
            await client.put(b'other', b'')
        await client.compact(await client.revision())
        store.world.net.heal()
        assert await succeeds(waiting, 10.0) == is_opened
