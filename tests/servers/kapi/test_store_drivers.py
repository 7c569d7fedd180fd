"""The API server's drivers keep its guarantees on a real store, over the store's own protocol and over etcd's."""

import asyncio
import contextlib
import copy
import itertools

import pytest

from kapi.loops.staleness import end_stale_watches
from kapi.storage.base import USES_RESERVE, Compacted, KeyExists, Replaced
from kapi.storage.cache import Cache
from kapi.storage.urls import open_storage
from kcore.sim import SimDisk
from tests.support.kapi.storage.drivers import PODS, setting, take
from tests.support.kstore.etcdapi.simulated import simulated
from tests.support.sim.kstore.ledger import Ledger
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


@contextlib.asynccontextmanager
async def following(store, scheme):
    """A loaded watch cache, and the task in which it follows the store."""
    async with driver(store, scheme) as storage:
        cache = Cache(storage, store.world.host('api').env)
        await cache.load()
        running = asyncio.ensure_future(cache.run())
        try:
            yield cache, running
        finally:
            running.cancel()
            await asyncio.wait([running])


@pytest.mark.parametrize('new_writes', [0, 20], ids=['behind', 'ahead'])
@simulated()
async def test_a_cache_refuses_to_go_on_in_a_store_that_has_returned_from_an_image(store, scheme, new_writes):
    [machine] = store.machines
    disk = SimDisk(store.rng)
    async with following(store, scheme) as (cache, running):
        await cache.create(KEY, b'kept')
        await asyncio.sleep(2)
        disk.copy_from(machine.host.disk)
        image = copy.deepcopy(machine.image)
        for number in range(5):
            await cache.create(f'{KEY}-{number}', b'lost')
        await cache.fresh()

        store.world.net.cut('api', machine.host.name)
        await store.kill(machine)
        machine.host.disk.copy_from(disk)
        machine.image = image
        store.ledger = Ledger(store.history.now, store.world.clock.monotonic)  # the old one would see a violation
        await store.boot()
        async with driver(store, scheme, 'writer') as writer:
            for number in range(new_writes):
                await writer.create(f'{KEY}-{number}', b'new')
        store.world.net.heal()
        store.world.net.break_connections('api')

        checking = asyncio.ensure_future(end_stale_watches(cache))
        with pytest.raises(Replaced):
            await running
        checking.cancel()
    assert cache.peek(f'{KEY}-5') is None


@pytest.mark.parametrize('is_compacted', [False, True], ids=['whole history', 'compacted'])
@pytest.mark.parametrize('last', ['create', 'delete'])
@simulated()
async def test_a_cache_goes_on_in_the_same_store_after_a_lost_connection(store, scheme, last, is_compacted):
    async with following(store, scheme) as (cache, running):
        await cache.create(KEY, b'first')
        await (cache.delete(KEY) if last == 'delete' else cache.create(f'{KEY}-2', b'second'))
        await cache.fresh()
        run = cache.runs.own
        if is_compacted:
            client = await store.native()
            await client.compact(await client.revision())
        store.world.net.break_connections('api')
        await asyncio.sleep(1)
        await cache.create(f'{KEY}-3', b'third')
        assert (await cache.get(f'{KEY}-3')).value == b'third'
        assert not running.done()
        assert is_compacted or cache.runs.own == run


@pytest.mark.parametrize('uses_reserve', [False, True])
@simulated()
async def test_an_update_is_applied_once_to_the_newest_value_and_returns_its_revision(store, scheme, uses_reserve):
    seen = []

    async def append(current):
        seen.append(current.value)
        return current.value + b' third' if len(seen) < 3 else current.value

    async with driver(store, scheme) as storage:
        stale = await storage.create(KEY, b'first')
        await storage.update(KEY, setting(b'second'))
        with USES_RESERVE.set(uses_reserve):
            written = await storage.update(KEY, append, origin=stale)
        assert seen == [b'first', b'second']
        assert (written.value, written) == (b'second third', await storage.get(KEY))
