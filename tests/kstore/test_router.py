"""Admission: ordinary writes leave room for leases and operators."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from kcore.env import Env
from kcore.sim import World
from kstore.config import StoreConfig
from kstore.engine.layers import Engine
from kstore.engine.memory import MemoryBackend
from kstore.errors import NoLeader, Overloaded
from kstore.member.member import Member
from kstore.member.router import SWEEP_S
from kstore.member.tickets import INFLIGHT_MAX, ORDINARY_INFLIGHT_MAX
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


def test_nothing_is_swept_while_nothing_waits():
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
        await asyncio.sleep(5.0 + 2 * SWEEP_S)
        assert split_result(answers[0])[0] == NoLeader.code, 'given up at its deadline'
        swept = len(sweeps)
        assert swept > 1
        await asyncio.sleep(60.0)
        assert len(sweeps) <= swept + 1, 'at rest again'
        running.cancel()

    world.run(main())
