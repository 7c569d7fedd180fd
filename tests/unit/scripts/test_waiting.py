"""The pace at which the lab polls."""

import asyncio

import pytest

from kcore.sim import World
from tests.lab.waiting import until


@pytest.mark.parametrize(('look_s', 'pause_s'), [(0, 0.1), (0.3, 0.6), (5, 1)], ids=['cheap', 'expensive', 'blocked'])
def test_the_pause_grows_with_the_time_of_a_look_up_to_a_bound(look_s, pause_s):
    starts = []

    async def look():
        starts.append(asyncio.get_running_loop().time())
        await asyncio.sleep(look_s)
        return len(starts) == 2

    World(1).run(until(look, every_s=0.1))
    assert starts[1] - starts[0] == pytest.approx(look_s + pause_s, abs=0.01)
