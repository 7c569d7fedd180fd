"""Changing a running cluster: members come and go, leadership moves, everything is backed up."""

import asyncio
import gc
from collections.abc import Awaitable, Callable
from typing import Any
from urllib.parse import urlsplit

import pytest

from kapi.storage.kstore import KstoreStorage
from kcore.env import Env
from kstore.client import StoreClient
from kstore.client.link import ClientLink
from kstore.errors import BadRequest, Compacted, Refused, Timeout
from kstore.member.admin import Admin
from tests.lab.waiting import until
from tests.support.sim.kstore.store_world import StoreWorld

Stores = Callable[..., Awaitable[Any]]


async def reported(client: StoreClient, field: str, holds: Callable[[Any], bool]) -> None:
    """Wait until `holds` is true of this field in the connected member's status."""
    await until(client.status, lambda status: holds(status[field]))


async def promote(client: StoreClient, member: int) -> None:
    """Promote a learner as soon as it is in sync."""

    async def promoted() -> bool:
        try:
            await client.member_promote(member)
        except Refused:  # not in sync yet
            return False
        return True

    await until(promoted)


async def test_a_member_joins_as_a_learner_is_promoted_and_removed(stores: Stores):
    store = await stores(3)
    client = await store.client()
    for n in range(50):
        await client.put(b'/%d' % n, b'x')
    address = store.add(4)
    await client.member_add(4, address)
    await reported(client, 'members', lambda members: members.get(4) == address)
    await reported(client, 'learners', lambda learners: learners == [4])
    await store.start(4, join=True)
    await promote(client, 4)
    await reported(client, 'voters', lambda voters: voters == [1, 2, 3, 4])
    joined = await store.client(endpoints=[store.endpoints[3]], follow_leader=False)
    assert (await joined.range(b'/', b'0', count_only=True)).count == 50
    leader = (await client.status())['leader']
    gone = next(m for m in (1, 2, 3) if m != leader)
    await client.member_remove(gone)
    await reported(client, 'members', lambda members: gone not in members)
    await store.kill(gone)
    await client.put(b'/after', b'x')
    await store.kill(4)  # and comes back knowing whom there is
    await store.start(4, join=True)
    joined = await store.client(endpoints=[store.endpoints[3]], follow_leader=False)
    assert (await joined.get(b'/after')).kv is not None
    assert gone not in (await joined.status())['members']


async def test_a_member_that_missed_a_join_makes_a_majority_with_the_newcomer(stores: Stores):
    store = await stores(3)
    await store.kill(3)
    client = await store.client()
    await client.member_add(4, store.add(4))
    await store.start(4, join=True)
    await promote(client, 4)
    leader = (await client.status())['leader']
    await client.member_remove(3 - leader)
    await client.put(b'/a', b'1')
    for founder in (1, 2):
        await store.kill(founder)
    await store.start(3, peers={m: store.addresses[m] for m in (1, 2, 3)})
    returned = await store.client(endpoints=[store.endpoints[2]], follow_leader=False)
    assert (await returned.get(b'/a')).kv.value == b'1'


async def test_the_address_of_a_removed_leader_can_be_reused_by_a_new_member(stores: Stores):
    store = await stores(3)
    first = await store.client()
    await reported(first, 'leader', bool)
    leader = (await first.status())['leader']
    client = await store.client(endpoints=[e for m, e in enumerate(store.endpoints, 1) if m != leader])

    async def removed() -> bool:
        try:
            await client.member_remove(leader)
        except Refused:  # it leads until it has handed over
            return False
        return True

    await until(removed)
    await reported(client, 'voters', lambda voters: leader not in voters)
    await client.member_add(4, store.addresses[leader])
    await reported(
        client, 'members', lambda members: members.get(4) == store.addresses[leader] and leader not in members
    )


async def test_writes_through_followers_go_on_while_the_leader_removes_itself(stores: Stores, monkeypatch):
    """A leader may hand over before it has deleted its address. The links to it then stay open."""
    monkeypatch.setattr(Admin, '_set_address', lambda self, ticket, member, address, then: then())
    store = await stores(3)
    first = await store.client()
    await reported(first, 'leader', bool)
    leader = (await first.status())['leader']
    client = await store.client(endpoints=[e for m, e in enumerate(store.endpoints, 1) if m != leader])
    await client.put(b'/k', b'')
    async with asyncio.TaskGroup() as group:
        removal = group.create_task(client.member_remove(leader))
        writes = 1
        while not removal.done() and writes < 2000:  # one in each turn of the loop, so that some meet the handover
            group.create_task(client.put(b'/k', b''))
            writes += 1
            await asyncio.sleep(0)
    assert (await client.get(b'/k')).kv.version == writes


async def test_invalid_membership_changes_are_refused(stores: Stores):
    store = await stores(3)
    client = await store.client()
    with pytest.raises(Refused, match='3 is a member already'):
        await client.member_add(3, '127.0.0.1:1')
    with pytest.raises(Refused, match='another member has the address'):
        await client.member_add(4, store.addresses[1])
    with pytest.raises(BadRequest, match='HOST:PORT'):
        await client.member_add(4, 'nowhere')
    with pytest.raises(Refused, match='9 is no learner'):
        await client.member_promote(9)
    with pytest.raises(Refused, match='9 is no member'):
        await client.member_remove(9)
    with pytest.raises(Refused, match='no voter'):
        await client.move_leader(9)
    leader = (await client.status())['leader']
    others = [m for m in (1, 2, 3) if m != leader]
    await store.kill(others[0])
    at_leader = await store.client(endpoints=[store.endpoints[leader - 1]], follow_leader=False)
    await reported(at_leader, 'active', lambda active: others[0] not in active)
    with pytest.raises(Refused, match='unhealthy cluster'):
        await client.member_remove(others[1])


async def test_leadership_moves_to_the_requested_member(stores: Stores):
    store = await stores(3)
    client = await store.client()
    await client.put(b'/a', b'1')
    leader = (await client.status())['leader']
    target = leader % 3 + 1
    await client.move_leader(target)
    await reported(client, 'leader', lambda leader: leader == target)
    await client.put(b'/a', b'2')


async def test_a_leader_without_a_majority_answers_no_membership_request(stores: Stores):
    store = await stores(3)
    leader = await store.leader()
    client = await store.client(endpoints=[store.endpoints[leader - 1]])
    with pytest.raises(Refused, match='4 is no member'):
        await client.member_remove(4)
    for other in {1, 2, 3} - {leader}:
        await store.kill(other)
    client.deadline_s = 0.3
    with pytest.raises(Timeout):
        await client.member_remove(4)


async def test_a_client_that_names_its_cluster_never_talks_to_another(stores: Stores, env: Env):
    ours = await stores(1, cluster='ours')
    other = await stores(1, cluster='other')
    client = await ours.client(endpoints=other.endpoints + ours.endpoints, follow_leader=False, cluster='ours')
    assert (await client.status())['cluster'] == 'ours'
    storage = KstoreStorage(urlsplit(f'kstore://{other.addresses[1]}?cluster=ours'), env)
    async with storage.client:
        await until(lambda: str(storage.client.unavailable()), lambda why: 'does not belong to the cluster ours' in why)


@pytest.mark.both_loops
async def test_a_link_that_breaks_after_its_waiter_has_left_logs_no_traceback():
    logged: list[Any] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: logged.append(context))
    ClientLink(logged.append).connection_lost(ConnectionResetError())
    gc.collect(0)
    assert not logged


@pytest.mark.parametrize('days', [-400, 400])
def test_leases_and_old_revisions_keep_their_time_when_a_start_has_a_wrong_clock(days: int):
    sim = StoreWorld(1, members=1, faults=())
    sim.options = {'compact_age_s': 60}

    async def main() -> None:
        sim.start(sim.machines[0])
        async with sim.client() as client:
            first = (await client.put(b'/a', b'1', lease=await client.lease_grant(60))).revision
            await asyncio.gather(*(client.put(b'/b', b'1') for _ in range(1_000)))
            for jump in (days, -days):
                await sim.kill(sim.machines[0])
                sim.world.clock.jump_wall(jump * 86_400.0)
                sim.start(sim.machines[0])
                await asyncio.sleep(20)
                assert (await client.get(b'/a')).kv is not None
                await client.range(b'/a', None, revision=first)
            await asyncio.sleep(50)
            assert (await client.get(b'/a')).kv is None
            with pytest.raises(Compacted):
                await client.range(b'/a', None, revision=first)

    sim.world.run(main())
