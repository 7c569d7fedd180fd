"""Renewals at a leader that is being replaced, and renewals that have to wait, on virtual time."""

import asyncio
from dataclasses import replace
from typing import Any

import pytest

from kstore.command import Action, Command
from kstore.errors import NoLeader
from kstore.member.proof import PROOF_S
from kstore.wire import Op, split_result
from tests.support.kstore.etcdapi.simulated import simulated

LEASE = 7
TTL_S = 2


def renew_at_once(member: Any, lease: int = LEASE) -> list[int]:
    """The time to live that the member answers without waiting for anything, if it does."""
    answers: list[int] = []
    member.router.submit(Op.KEEPALIVE, lease, lambda result: answers.append(split_result(result)[1][1]))
    return list(answers)


async def write(member: Any, action: Action, *arguments: Any) -> None:
    await member.router.ask(Op.WRITE, Command(action, arguments).encode())


async def renewed(store: Any) -> tuple[Any, float]:
    """Grant and renew the lease. Returns the leader, and the time at which its proof ends."""
    leader = store.leader()
    await write(leader.member, Action.GRANT, LEASE, TTL_S)
    asked = asyncio.get_running_loop().time()
    await leader.member.router.ask(Op.KEEPALIVE, LEASE)
    return leader, asked + PROOF_S


async def replace_unnoticed(store: Any, leader: Any) -> Any:
    """Hand the leadership over, and cut the old leader off before it learns of the election."""
    successor = store.follower
    node = successor.member.node
    term = node.term
    leader.member.node.transfer_leader(successor.id)
    while node.term == term:  # a message takes longer than a step
        await asyncio.sleep(0.00005)
    store.isolate(leader)
    await node_leads(successor)
    assert leader.member.node.is_leader
    return successor.member


async def node_leads(machine: Any) -> None:
    led = asyncio.Event()
    machine.member.node.on_leader_change(lambda leader, _: led.set() if leader == machine.id else None)
    await led.wait()


async def sleep_until(moment: float) -> None:
    await asyncio.sleep(moment - asyncio.get_running_loop().time())


@simulated(members=3)
async def test_a_leader_that_is_cut_off_renews_only_until_its_proof_ends(store: Any) -> None:
    leader, until = await renewed(store)
    store.isolate(leader)
    await sleep_until(until - 0.001)
    assert renew_at_once(leader.member) == [TTL_S]
    await sleep_until(until + 0.001)
    assert renew_at_once(leader.member) == []


@simulated(members=3)
async def test_a_renewal_by_a_replaced_leader_lasts_its_whole_time(store: Any) -> None:
    leader, until = await renewed(store)
    successor = await replace_unnoticed(store, leader)
    await sleep_until(until - 0.001)
    assert renew_at_once(leader.member) == [TTL_S]
    await asyncio.sleep(TTL_S)
    assert (await successor.router.ask(Op.KEEPALIVE, LEASE))[1] == TTL_S


@simulated(members=3)
async def test_a_replaced_leader_renews_no_lease_that_its_successor_has_revoked(store: Any) -> None:
    leader, _ = await renewed(store)
    await write(await replace_unnoticed(store, leader), Action.REVOKE, LEASE)
    assert renew_at_once(leader.member) == []


@simulated(members=3)
async def test_a_replaced_leader_denies_no_lease_that_its_successor_has_granted(store: Any) -> None:
    leader, until = await renewed(store)
    await write(await replace_unnoticed(store, leader), Action.GRANT, LEASE + 1, TTL_S)
    assert asyncio.get_running_loop().time() < until
    assert renew_at_once(leader.member, LEASE + 1) == []


@simulated(members=3)
async def test_a_renewal_needs_its_own_round_behind_an_open_write(store: Any) -> None:
    leader, _ = await renewed(store)
    leader.member.router.submit(Op.WRITE, Command(Action.REVOKE, [LEASE]).encode(), lambda _: None)
    await asyncio.sleep(0.00005)
    assert renew_at_once(leader.member) == []


@simulated(members=3)
async def test_followers_in_a_later_term_confirm_no_renewal_over_the_lease_links(store: Any) -> None:
    leader, until = await renewed(store)
    leader.member.node.receive = lambda message: None  # its main links stall
    leader.host.pause()
    await sleep_until(until + 1.0)
    assert store.leader() is not leader
    leader.host.resume()
    with pytest.raises(NoLeader):
        await leader.member.router.ask(Op.KEEPALIVE, LEASE)


@simulated(members=3)
async def test_a_renewal_takes_the_main_links_while_the_lease_links_stall(store: Any) -> None:
    await write(store.member, Action.GRANT, LEASE, TTL_S)
    for machine in store.machines:
        machine.member._lease_links.peers.forward = lambda peer, item: True
    assert await store.follower.member.router.ask(Op.KEEPALIVE, LEASE) == [LEASE, TTL_S]


@simulated(members=3)
async def test_many_late_renewals_share_the_entries_that_withdraw_their_checkpoints(store: Any) -> None:
    member = store.member
    leases = range(1, 101)
    await asyncio.gather(*(write(member, Action.GRANT, lease, 30) for lease in leases))
    await asyncio.sleep(20)
    before = member.node.log.last
    await asyncio.gather(*(member.router.ask(Op.KEEPALIVE, lease) for lease in leases))
    assert member.node.log.last - before == 2
    assert {lease.remaining_s for lease in member.store.leases.all()} == {30}


@simulated(members=3)
async def test_after_a_single_failover_renewals_on_time_cost_no_entry(store: Any) -> None:
    client = await store.native()
    lease = await client.lease_grant(12)
    for turn in range(8):
        if turn == 4:
            await store.kill(store.leader())
        await asyncio.sleep(4)
        assert await client.lease_keepalive(lease) == 12
    assert store.ledger.checkpoints == {}


@simulated(members=3)
async def test_a_lease_is_renewed_while_a_long_write_is_applied(store: Any, monkeypatch) -> None:
    monkeypatch.setattr('kstore.mvcc.store.BATCH_ROWS', 1)
    client = await store.native()
    await asyncio.gather(*(client.put(b'k%d' % n, b'') for n in range(50)))
    lease = await client.lease_grant(TTL_S)
    store.member.fsm.rows_per_iteration = 1
    store.member.node.config = replace(store.member.node.config, apply_pause_s=0.2)
    store.member.router.submit(Op.WRITE, Command(Action.DELETE, [b'k', b'l']).encode(), lambda _: None)
    for _ in range(4):
        await asyncio.sleep(TTL_S / 3)
        assert await client.lease_keepalive(lease) == TTL_S
    assert store.member.fsm.is_paused
