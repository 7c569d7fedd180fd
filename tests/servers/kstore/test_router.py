"""Admission: ordinary writes leave room for leases and operators."""

import asyncio
from pathlib import Path

import pytest

from kcore.env import Env
from kcore.sim import World
from kstore.command import COMMAND_BYTES_MAX
from kstore.config import StoreConfig
from kstore.engine.layers import Engine
from kstore.engine.memory import MemoryBackend
from kstore.errors import NoLeader, Overloaded
from kstore.member.member import Member
from kstore.member.router import PENDING_CHECK_S
from kstore.member.tickets import INFLIGHT_MAX, ORDINARY_INFLIGHT_MAX
from kstore.raft.errors import ReadDropped
from kstore.wire import Op, split_result


def leaderless(env: Env) -> Member:
    """A member whose Raft node is not running."""
    return Member(StoreConfig(data_dir=Path('/data')), env, Engine(MemoryBackend()))


async def test_leases_are_admitted_when_ordinary_writes_are_refused(env: Env):
    member = leaderless(env)
    router = member.router
    member.tickets.inflight = ORDINARY_INFLIGHT_MAX
    with pytest.raises(Overloaded, match=str(ORDINARY_INFLIGHT_MAX)):
        router.submit(Op.WRITE, b'', lambda _: None)
    router.submit(Op.KEEPALIVE, 1, lambda _: None)
    router.submit(Op.ADMIN, ['members'], lambda _: None)
    member.tickets.inflight = INFLIGHT_MAX
    with pytest.raises(Overloaded, match=str(INFLIGHT_MAX)):
        router.submit(Op.KEEPALIVE, 1, lambda _: None)


def test_the_router_does_not_sweep_while_no_request_waits():
    world = World(1)
    sweeps: list[int] = []

    async def main() -> None:
        router = leaderless(world.host('10.0.0.1').env).router
        sweep = router.sweep
        router.sweep = lambda: (sweeps.append(len(answers)), sweep())[1]  # type: ignore[method-assign]
        answers: list[bytes] = []
        running = asyncio.create_task(router.run())
        await asyncio.sleep(60.0)
        assert not sweeps
        router.submit(Op.KEEPALIVE, 1, answers.append)
        await asyncio.sleep(5.0 + 2 * PENDING_CHECK_S)
        assert split_result(answers[0])[0] == NoLeader.code, 'given up at its deadline'
        swept = len(sweeps)
        assert swept > 1
        await asyncio.sleep(60.0)
        assert len(sweeps) <= swept + 1, 'at rest again'
        running.cancel()

    world.run(main())


async def test_writes_in_flight_are_limited_in_bytes(env: Env):
    tickets = leaderless(env).tickets
    command = bytes(COMMAND_BYTES_MAX)
    admitted = [tickets.open(Op.WRITE, command, lambda _: None) for _ in range(32)]
    with pytest.raises(Overloaded, match=f'{128 << 20} bytes'):
        tickets.open(Op.WRITE, b'x', lambda _: None)
    tickets.open(Op.KEEPALIVE, 1, lambda _: None)
    tickets.finish(admitted[0], b'')
    tickets.open(Op.WRITE, command, lambda _: None)
    assert tickets.inflight == 33


async def test_a_malformed_command_survives_a_change_of_leader_to_be_refused_by_the_state_machine(env: Env):
    tickets = leaderless(env).tickets
    ticket = tickets.open(Op.WRITE, b'\x90', lambda _: None)
    tickets.retry(ticket, uncertain=True)
    assert [(t.body, t.may_be_applied) for t in tickets.waiting] == [(b'\x90', False)]


def test_a_read_whose_round_fails_on_an_otherwise_idle_member_still_gets_an_answer():
    world = World(1)

    async def main() -> None:
        member = leaderless(world.host('10.0.0.1').env)
        answers = []
        member.node.read_index = lambda done: asyncio.get_running_loop().call_later(1.2, done, ReadDropped('no leader'))
        running = asyncio.create_task(member.router.run())
        member.barrier.read(answers.append)
        await asyncio.sleep(10.0)
        running.cancel()
        assert [type(answer) for answer in answers] == [NoLeader]

    world.run(main())
