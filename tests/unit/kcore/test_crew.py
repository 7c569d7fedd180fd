"""The workers of a queue double while all of them hang."""

import asyncio

import pytest

from kcore.crew import STALL_S, Crew
from kcore.sim import World


def sizes(items_s: list[float], *, size_max: int = 100) -> list[int]:
    """The size of a crew of two after each of four stalls' time. items_s: how long each item takes."""
    waiting = items_s[::-1]

    async def main() -> list[int]:
        async def work() -> None:
            while waiting:
                with crew:
                    await asyncio.sleep(waiting.pop())

        seen = []
        async with asyncio.TaskGroup() as group:
            crew = Crew(lambda _: group.create_task(work()), size_max)
            crew.grow_to(2)
            await asyncio.sleep(STALL_S / 2)
            for _ in range(4):
                await asyncio.sleep(STALL_S)
                seen.append(crew.size)
        return seen

    return World(0).run(main())


@pytest.mark.parametrize(
    ('items_s', 'size_max', 'expected'),
    [
        ([60], 100, [2, 2, 2, 2]),
        ([60] * 5, 100, [4, 8, 8, 8]),
        ([60] * 20, 11, [4, 8, 11, 11]),
        ([60, *[STALL_S * 0.9] * 10], 100, [2, 2, 2, 2]),
        ([60, STALL_S * 0.9], 100, [2, 2, 2, 2]),
    ],
    ids=['one is idle', 'until one is idle', 'up to the limit', 'one makes progress', 'one has finished'],
)
def test_a_crew_doubles_only_while_all_its_workers_hang(items_s, size_max, expected):
    assert sizes(items_s, size_max=size_max) == expected


def test_a_crew_whose_worker_is_slow_to_stop_starts_no_other():
    started = []
    crew = Crew(started.append, 10)

    async def work() -> None:
        with crew:
            try:
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(3 * STALL_S)

    async def main() -> None:
        crew.grow_to(1)
        worker = asyncio.create_task(work())
        await asyncio.sleep(STALL_S / 2)
        worker.cancel()
        await asyncio.wait([worker])

    World(0).run(main())
    assert started == [0]
