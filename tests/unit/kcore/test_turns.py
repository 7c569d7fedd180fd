"""Tests of `Turns`: only a few tasks run at a time, and none waits for one that hangs."""

import asyncio

from kcore.sim import World
from kcore.turns import Turns


async def test_no_more_tasks_than_the_limit_run_at_once():
    turns = Turns(at_once=2, patience_s=60)
    inside = 0
    most = 0

    async def begin():
        nonlocal inside, most
        async with turns.slot():
            inside += 1
            most = max(most, inside)
            await asyncio.sleep(0)
            inside -= 1

    await asyncio.gather(*(begin() for _ in range(7)))
    assert most == 2


async def test_a_task_does_not_wait_for_ever_for_a_slot_that_is_never_released():
    turns = Turns(at_once=1, patience_s=0.01)
    async with turns.slot(), turns.slot(), turns.slot():
        pass
    async with turns.slot():  # and what was given back is there
        assert turns._free.locked()
    assert not turns._free.locked()


def test_a_task_that_hangs_past_the_patience_does_not_block_later_ones():
    async def scenario() -> None:
        clock = asyncio.get_running_loop().time
        turns = Turns(at_once=2, patience_s=1.0)
        started = 0

        async def hang() -> None:
            nonlocal started
            async with turns.slot():
                started += 1
                await asyncio.sleep(60)

        async with asyncio.TaskGroup() as group:
            for _ in range(2):
                group.create_task(hang())
            await asyncio.sleep(1.0)
            assert started == 2
            came = clock()
            for _ in range(5):
                async with turns.slot():
                    assert clock() == came
        assert turns._free._value == 2, 'what was written off is not given back again'

    World(1).run(scenario())


def test_a_long_queue_that_moves_keeps_its_limit_and_its_order():
    async def scenario() -> None:
        clock = asyncio.get_running_loop().time
        turns = Turns(at_once=1, patience_s=1.0)
        starts = []
        began = clock()

        async def work(n: int) -> None:
            await asyncio.sleep(n / 1000)
            async with turns.slot():
                starts.append((n, round(clock() - began, 2)))
                await asyncio.sleep(0.25)

        await asyncio.gather(*map(work, range(20)))
        assert starts == [(n, n / 4) for n in range(20)]

    World(1).run(scenario())


def test_a_queue_that_stalls_releases_all_its_waiting_tasks():
    async def scenario() -> None:
        clock = asyncio.get_running_loop().time
        turns = Turns(at_once=1, patience_s=1.0)
        began = clock()

        async def work(n: int) -> float:
            await asyncio.sleep(n / 1000)
            async with turns.slot():
                return await asyncio.sleep(60 if n else 0.5, round(clock() - began, 2))

        assert await asyncio.gather(*map(work, range(5))) == [0, 0.5, 1.5, 1.5, 1.5]
        assert turns._free._value == 1

    World(1).run(scenario())
