"""When a session is lost, and what then becomes of its work and its keys, on virtual time."""

import asyncio
import contextlib

import pytest

from kstore.client import StoreClient
from kstore.errors import Timeout
from kstore.model import Do
from kstore.recipes import Election, Lock, LockLost, Session
from tests.support.kstore.etcdapi.simulated import simulated
from tests.support.sim.kstore.store_world import PORT

HOLDER = 'holder'
WRITE = [(Do.PUT, b'data', b'')]


def holders_client(store, *machines, **options) -> StoreClient:
    endpoints = [(machine.host.name, PORT) for machine in machines or store.machines]
    return StoreClient(endpoints, store.world.host(HOLDER).env, **options)


def now() -> float:
    return asyncio.get_running_loop().time()


async def forever() -> None:
    await asyncio.Event().wait()


@pytest.mark.parametrize(('ttl_s', 'lost_at_s'), [(10, 9.0), (2, 1.8), (0, 0.9)])
@simulated()
async def test_a_session_without_renewals_is_lost_at_nine_tenths_of_its_ttl_from_the_request(store, ttl_s, lost_at_s):
    async with holders_client(store) as client:
        await client.put(b'first', b'')
        store.world.net.lag_s[HOLDER] = 0.05
        asked_at = now()
        async with Session(client, ttl_s) as session:
            store.world.net.isolate(HOLDER)
            await session.lost.wait()
            assert now() - asked_at == pytest.approx(lost_at_s)
            assert session.lease not in store.ledger.ended
        assert now() - asked_at == pytest.approx(lost_at_s + 0.5), 'leaving the block waits only briefly'


@simulated()
async def test_a_renewal_counts_from_its_request_and_not_from_its_late_response(store):
    async with holders_client(store) as client, Session(client, 10) as session:
        began = now()
        await asyncio.sleep(1.9)
        store.world.net.lag_s[HOLDER] = 0.2
        await asyncio.sleep(1.0)
        store.world.net.isolate(HOLDER)
        await session.lost.wait()
        assert now() - began == pytest.approx(2.0 + 9.0, abs=0.02)


@simulated(3)
async def test_a_block_at_a_member_that_is_cut_off_stops_before_its_successor_begins(store):
    order = []

    async def succeed():
        async with Session(await store.native()) as session, Lock(session, b'/job'):
            order.append('successor')

    async def hold(session):
        async with Lock(session, b'/job'):
            store.isolate(store.follower)
            group.create_task(succeed())
            try:
                await session.until_lost(forever())
            finally:
                await asyncio.sleep(0.25)
                order.append('stopped')

    async with (
        asyncio.TaskGroup() as group,
        holders_client(store, store.follower) as client,
        Session(client, 3) as session,
    ):
        with pytest.raises(LockLost, match="the lease of 3 s was not renewed in time while holding b'/job'"):
            await hold(session)
        assert not asyncio.current_task().cancelling()
    assert order == ['stopped', 'successor']


@pytest.mark.parametrize('fault', ['kill', 'freeze', 'cut', 'cut the client'])
@pytest.mark.parametrize('after_s', [0.05, 0.35])
@simulated(3)
async def test_a_session_of_2_s_outlives_a_failover(store, fault, after_s):
    async with holders_client(store) as client, Session(client, 2) as session:
        await asyncio.sleep(after_s)
        leader = store.leader()
        assert client.endpoint == (leader.host.name, PORT)
        if fault == 'kill':
            await store.kill(leader)
        elif fault == 'freeze':
            leader.host.pause()
        elif fault == 'cut':
            store.isolate(leader)
        else:
            store.world.net.cut(HOLDER, leader.host.name)
        await session.until_lost(asyncio.sleep(4.0))
        assert session.lease not in store.ledger.ended


@simulated()
async def test_a_renewal_that_fails_is_repeated_at_once(store):
    async with holders_client(store, deadline_s=0.1) as client, Session(client, 2) as session:
        store.leader().host.pause()
        await asyncio.sleep(1.5)
        store.leader().host.resume()
        assert await session.until_lost(asyncio.sleep(3.0, 'done')) == 'done'


@simulated()
async def test_a_session_whose_grant_has_waited_longer_than_its_ttl_begins_with_a_whole_one(store):
    store.leader().host.pause()
    asyncio.get_running_loop().call_later(2.5, store.machines[0].host.resume)
    async with holders_client(store) as client, Session(client, 2) as session:
        assert await session.until_lost(asyncio.sleep(3.0, 'done')) == 'done'


@pytest.mark.parametrize('is_left', [False, True])
@simulated(3)
async def test_a_lost_session_frees_its_keys_right_after_the_quorum_has_returned(store, is_left):
    async with holders_client(store, deadline_s=1.0) as client, contextlib.AsyncExitStack() as stack:
        session = await stack.enter_async_context(Session(client, 5))
        await Lock(session, b'/job').acquire()
        for machine in store.machines:
            store.isolate(machine)
        await session.lost.wait()
        if is_left:
            await stack.aclose()
        await asyncio.sleep(2.0)
        store.world.net.heal()
        await asyncio.sleep(2.0)
        assert store.member.store.keys(b'/job/', b'/job0') == []


@pytest.mark.parametrize('ending', ['lost', 'closed'])
@simulated()
async def test_a_lease_is_not_revoked_before_the_work_has_stopped(store, ending):
    async def work():
        try:
            await forever()
        finally:
            await asyncio.sleep(8.0)
            assert session.lease not in store.ledger.ended

    async with holders_client(store) as client:
        async with Session(client, 20) as session:
            working = asyncio.create_task(session.until_lost(work()))
            await asyncio.sleep(0.1)
            if ending == 'lost':
                session.lost.set()
                await asyncio.wait([working])
        with pytest.raises(LockLost, match='given up' if ending == 'lost' else 'the session was closed'):
            await working
        await asyncio.sleep(0.1)
        assert session.lease in store.ledger.ended
        assert session.lost.is_set() == (ending == 'lost')


@simulated()
async def test_work_that_heeds_the_event_itself_has_a_tenth_of_the_ttl_to_stop(store):
    async with holders_client(store) as client, Session(client, 20) as session:
        session.lost.set()
        await asyncio.sleep(1.9)
        assert session.lease not in store.ledger.ended
        await asyncio.sleep(0.2)
        assert session.lease in store.ledger.ended


@simulated()
async def test_a_revocation_in_the_background_ends_with_its_client(store):
    before = asyncio.all_tasks()
    async with holders_client(store) as client, Session(client, 2):
        store.world.net.isolate(HOLDER)
    await asyncio.sleep(0.1)
    assert [task for task in asyncio.all_tasks() - before if task.get_name().startswith('lease')] == []


@simulated()
async def test_a_revoked_lease_is_noticed_at_the_next_renewal_or_acquisition(store):
    async with holders_client(store) as client, Session(client) as idle, Session(client) as contending:
        await client.lease_revoke(idle.lease)
        await client.lease_revoke(contending.lease)
        began = now()
        with pytest.raises(LockLost, match='the store has ended the lease while waiting'):
            await Lock(contending, b'/job').acquire()
        assert contending.lost.is_set()
        with pytest.raises(LockLost, match='the store has ended the lease while working'):
            await idle.until_lost(forever())
        assert now() - began == pytest.approx(2.0, abs=0.1)


@simulated()
async def test_until_lost_passes_on_the_exception_of_the_work_and_the_cancellation_of_its_caller(store):
    async def fail():
        raise ValueError('of the work')

    async with holders_client(store) as client, Session(client) as session:
        with pytest.raises(ValueError, match='of the work'):
            await session.until_lost(fail())
        working = asyncio.create_task(session.until_lost(forever()))
        await asyncio.sleep(0.1)
        working.cancel()
        store.world.clock.advance(10)  # so the loss cancels it too
        await asyncio.wait([working])
        assert working.cancelled()


@simulated()
async def test_no_work_begins_in_a_session_that_is_lost_or_not_open(store):
    async def work():
        pytest.fail('the work has begun')

    async with holders_client(store) as client:
        session = Session(client)
        lock = Lock(session, b'/job')
        with pytest.raises(LockLost, match='the session is not open'):
            await session.until_lost(work())
        async with session:
            session.lost.set()
            for attempt in (session.until_lost(work()), lock.acquire(), Election(session, b'/job').campaign(b'')):
                with pytest.raises(LockLost):
                    await attempt
        async with session, lock as token:
            assert (await client.get(b'/job/%016x' % session.lease)).kv.create_revision == token


@simulated()
async def test_work_that_blocks_the_loop_or_swallows_its_cancellation_does_not_count_as_finished(store):
    async def swallow():
        with contextlib.suppress(asyncio.CancelledError):
            await forever()

    async with holders_client(store) as client:
        with pytest.raises(LockLost, match='not renewed in time while holding'):
            async with Session(client, 2) as session, Lock(session, b'/job'):
                store.world.clock.advance(1.9)
        async with Session(client, 2) as session:
            store.world.net.isolate(HOLDER)
            with pytest.raises(LockLost, match='not renewed in time while working'):
                await session.until_lost(swallow())


@simulated()
async def test_a_holder_that_wakes_runs_no_further_step(store):
    host = store.world.host(HOLDER)
    steps = []

    async def hold():
        async with holders_client(store) as client, Session(client, 2) as session, Lock(session, b'/job'):
            while True:
                steps.append(now())
                await asyncio.sleep(0.1)

    holding = host.start(hold())
    await asyncio.sleep(1.0)
    host.pause()
    before = list(steps)
    async with Session(await store.native()) as session, Lock(session, b'/job'):
        host.resume()
        with pytest.raises(LockLost):
            await holding
    assert steps == before


@simulated()
async def test_the_store_refuses_a_guarded_write_that_was_sent_in_time_and_arrives_late(store):
    async with holders_client(store) as client, Session(client, 60) as session:
        election = Election(session, b'/job')
        await election.campaign(b'')
        store.world.net.isolate(HOLDER)
        writing = asyncio.create_task(election.guard(WRITE))
        await (await store.native()).lease_revoke(session.lease)
        store.world.net.heal()
        with pytest.raises(LockLost, match='not held'):
            await writing
    assert store.member.store.place(b'data') is None


@pytest.mark.parametrize(('raised', 'expected'), [(None, Timeout), (ValueError, ValueError)])
@simulated()
async def test_a_release_that_fails_hides_no_exception_of_the_block_and_is_repeated(store, raised, expected):
    async def hold():
        async with lock:
            store.world.net.isolate(HOLDER)
            if raised:
                raise raised

    async with holders_client(store, deadline_s=0.5) as client, Session(client, 60) as session:
        lock = Lock(session, b'/job')
        with pytest.raises(expected):
            await hold()
        first = store.member.store.place(lock.key).create
        await asyncio.sleep(1.0)
        store.world.net.heal()
        assert await lock.acquire() > first


@simulated()
async def test_work_that_has_finished_in_time_is_not_undone_by_a_loss_during_the_release(store):
    async with holders_client(store) as client, Session(client, 2) as session:
        async with Lock(session, b'/job'):
            store.world.net.isolate(HOLDER)
        assert session.lost.is_set()
