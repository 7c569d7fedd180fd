"""A watch cache without a server, and a clock that a test moves. Both serve the tests of access."""

from datetime import timedelta

import pytest

from kapi.storage.cache import Cache
from kapi.storage.codec import encode
from kapi.storage.urls import open_storage
from kcore import tasks
from tests.support.kapi.storage.lagging import Lagging


@pytest.fixture
async def cache(env):
    """A cache that hears of a write only when its reader asks it to catch up."""
    made = Cache(Lagging(open_storage('memory://', env)), env)
    await made.start()
    follower = tasks.start_detached('cache', made.run())
    yield made
    await tasks.stop(follower)
    await made.close()


async def store(cache, key, obj):
    """Create or replace an object without admission or validation. `key` is the part after `/registry/`."""
    key = f'/registry/{key}'
    value = encode({'apiVersion': 'v1', 'kind': 'Any', **obj})

    async def replacement(_current):
        return value

    await cache.fresh()
    if cache.peek(key) is None:
        await cache.create(key, value)
    else:
        await cache.update(key, replacement)


class StoppedClock:
    """Stops the clock of an `Env` at a whole second. It then moves only by `advance`."""

    def __init__(self, env):
        self.start = env.clock.wall().replace(microsecond=0)
        self._passed_s = 0
        monotonic_start = int(env.clock.monotonic()) + 1
        env.clock.wall = lambda: self.after(self._passed_s)
        env.clock.monotonic = lambda: monotonic_start + self._passed_s

    def after(self, seconds):
        """The time that lies so many seconds after the start."""
        return self.start + timedelta(seconds=seconds)

    def advance(self, seconds):
        self._passed_s += seconds
