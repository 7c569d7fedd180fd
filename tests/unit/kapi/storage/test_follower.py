"""A follower's derived data equals the resource after any changes, also beside other catch-ups and lost history."""

import asyncio
import random

from kapi.storage.base import Event
from kapi.storage.entries import CacheEntry
from kapi.storage.follower import ChangeFollower
from kapi.storage.history import Total, WatchHistory
from kapi.storage.resource import ResourceCache
from kcore import tasks

PREFIX = '/registry/things/'


async def test_a_copy_equals_the_resource_after_each_catch_up(monkeypatch):
    monkeypatch.setattr('kapi.storage.history.HISTORY_EVENTS_MAX', 4)
    monkeypatch.setattr('kcore.steps.TURN_ROWS', 1)
    rng = random.Random(1)
    resource = ResourceCache(PREFIX, WatchHistory(0, Total(2**20)))
    copy = {}

    def apply(key, entry):
        if entry is None:
            del copy[key]
        else:
            assert copy.get(key) is not entry
            copy[key] = entry

    async def check():
        await follower.catch_up()
        assert copy == resource.entries

    follower = ChangeFollower(resource, apply)
    checks = []
    for rv in range(1, 2_000):
        key = PREFIX + rng.choice('abcdefgh')
        resource.apply(Event(key, rv, b'{}', None, deleted=rng.random() < 0.3))
        if rng.random() < 0.02:  # a restored backup has other contents under the same revisions
            resource.replace({k: CacheEntry(k, b'[]', e.rv) for k, e in resource.entries.items() if k != key})
        if rng.random() < 0.2:
            checks.append(tasks.start_detached('check', check()))
        while rng.random() < 0.6:
            await asyncio.sleep(0)
    await asyncio.gather(*checks)
