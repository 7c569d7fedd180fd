"""Renewals that no quorum confirms, at a leader that is being replaced, on virtual time."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from kstore.command import Action, Command
from kstore.member.leasekeeper import PROOF_S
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


@pytest.mark.parametrize('why', ['revocation', 'level'])
@simulated(members=3)
async def test_a_renewal_needs_its_own_round_behind_an_open_write_and_at_level_1(store: Any, why: str) -> None:
    store.member.fsm.level = 1 if why == 'level' else 2
    leader, _ = await renewed(store)
    if why == 'revocation':
        leader.member.router.submit(Op.WRITE, Command(Action.REVOKE, [LEASE]).encode(), lambda _: None)
        await asyncio.sleep(0.00005)
    assert renew_at_once(leader.member) == []
