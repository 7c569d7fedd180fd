"""The API server's drivers keep its guarantees on a real store, over the store's own protocol and over etcd's."""

from __future__ import annotations

import asyncio
import contextlib
import itertools

import pytest

from kapi.storage.base import Compacted, KeyExists
from kapi.storage.urls import open_storage
from tests.support.kapi.storage.drivers import PODS, setting, take
from tests.support.kstore.etcdapi.simulated import simulated
from tests.support.sim.kstore.store_world import PORT

KEY = f'{PODS}default/a'
pytestmark = pytest.mark.parametrize('scheme', ['kstore', 'etcd'])


@contextlib.asynccontextmanager
async def driver(store, scheme, host='api'):
    storage = open_storage(f'{scheme}://{store.leader().host.name}:{PORT}', store.world.host(host).env)
    await storage.start()
    try:
        yield storage
    finally:
        await storage.close()


@simulated()
async def test_each_write_is_conditional_on_the_version_that_its_server_has_seen(store, scheme):
    checked = []

    async def append(current):
        return current.value + b' third'

    def check(current):
        checked.append(current.value)

    async with driver(store, scheme) as storage:
        stale = await storage.create(KEY, b'first')
        with pytest.raises(KeyExists):
            await storage.create(KEY, b'again')
        await storage.update(KEY, setting(b'second'))
        await storage.update(KEY, append, origin=stale)
        await storage.delete(KEY, check=check, origin=stale)
    assert checked == [b'first', b'second third']


@simulated()
async def test_a_watch_whose_connection_breaks_after_any_change_delivers_each_once_and_in_order(store, scheme):
    async with driver(store, scheme, 'writer') as writer, driver(store, scheme) as watcher:
        for cut in itertools.chain(range(4), [None]):
            start = await writer.current_revision()
            async with contextlib.aclosing(watcher.watch(PODS, from_rv=start)) as watch:
                hearing = asyncio.ensure_future(take(watch, 4))
                written = []
                for number in range(4):
                    await asyncio.sleep(1)
                    if number == cut:
                        store.world.net.break_connections('api')
                    written.append((await writer.create(f'{KEY}-{cut}-{number}', b'')).rv)
                assert [event.rv for event in await hearing] == written, cut


@simulated()
async def test_a_watch_from_a_compacted_revision_ends_with_an_error(store, scheme):
    async with driver(store, scheme) as storage:
        first = await storage.create(KEY, b'0')
        for value in (b'1', b'2', b'3'):
            await storage.update(KEY, setting(value))
        client = await store.native()
        await client.compact(await client.revision())
        with pytest.raises(Compacted):
            await take(storage.watch(PODS, from_rv=first.rv), 1)
