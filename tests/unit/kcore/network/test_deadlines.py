"""Deadlines of many requests on one timer."""

import asyncio

import pytest

from kcore.network.deadlines import Deadline, Deadlines


async def held(deadlines: Deadlines, limit_s: float) -> None:
    with Deadline(deadlines, limit_s):
        await asyncio.get_running_loop().create_future()


async def test_a_deadline_cancels_only_its_own_request_whatever_their_order() -> None:
    deadlines = Deadlines()
    loop = asyncio.get_running_loop()
    long = loop.create_task(held(deadlines, 3_600))
    short = [loop.create_task(held(deadlines, limit)) for limit in (0.02, 0.01, 0.03)]
    await asyncio.wait(short)
    for task in short:
        with pytest.raises(TimeoutError):
            task.result()
    assert not long.done()
    long.cancel()
    await asyncio.wait([long])
    deadlines.close()


async def test_a_finished_request_is_not_cancelled_by_its_deadline() -> None:
    deadlines = Deadlines()
    with Deadline(deadlines, 0.01):
        pass
    with pytest.raises(TimeoutError):
        await held(deadlines, 0.02)
    assert not asyncio.current_task().cancelling()
    deadlines.close()
