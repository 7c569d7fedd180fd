"""Moves of a stopped cluster: what is refused, and what a failure leaves behind."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from kapi.storage.base import Compacted
from kapi.storage.cache import MASTER_LEASES, REGISTRY
from kcore.env import Env
from kubeling.cluster import external_store
from kubeling.cluster.archives.backup.restore import RestoreOptions, restore
from kubeling.cluster.archives.backup.save import save
from kubeling.cluster.archives.store import copying
from kubeling.cluster.archives.store.move import StoreMove, layout_after_move
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.overrides import override
from tests.support.etcd import running
from tests.support.kapi.storage.drivers import setting

pytestmark = pytest.mark.needs('etcd')

ENV = Env.real()
KEYS = ['/registry/events/e', *(f'/registry/pods/{n}' for n in range(5))]


@pytest.fixture(scope='module')
def etcd(tmp_path_factory):
    with running(tmp_path_factory.mktemp('etcd')) as member:
        yield member


@pytest.fixture
async def old(etcd, tmp_path, monkeypatch):
    monkeypatch.setattr(copying, 'PAGE_KEYS', 2)
    layout = Layout(tmp_path, ClusterSettings(stores=0, storage=await filled(etcd.url(), KEYS)))
    ClusterPlan(layout, ENV).prepare()
    layout.save(ENV)
    return layout


async def filled(url, keys):
    async with external_store.connected(url, ENV) as storage:
        await storage.start()
        for key in keys:
            await storage.create(key, key.encode())
    return url


async def content(url):
    async with external_store.connected(url, ENV) as storage:
        return {item.key: item.value for item in (await storage.list(REGISTRY)).items}


async def move(data, url):
    layout = Layout.load(data, ENV)
    await StoreMove(layout, layout_after_move(layout, url, ENV), ENV, print).run()


async def test_a_move_retires_the_old_stores_keys_and_a_later_move_may_overwrite_them(etcd, old):
    await move(old.data, url := etcd.url('/moved'))
    assert '"lease":' in etcd.ctl('get', '/moved' + KEYS[0], '-w', 'json')
    assert '"lease":' not in etcd.ctl('get', '/moved' + KEYS[1], '-w', 'json')
    with pytest.raises(ClusterError, match='have moved to another store'):
        external_store.check(old.settings.storage, ENV, new=False)
    async with external_store.connected(url, ENV) as storage:
        last = await storage.delete(KEYS[-1])
    await move(old.data, old.settings.storage)
    async with external_store.connected(old.settings.storage, ENV) as storage:
        assert [(i.key, i.rv > last.rv) for i in (await storage.list(REGISTRY)).items] == [(k, True) for k in KEYS[:-1]]
        with pytest.raises(Compacted):
            await anext(storage.watch(REGISTRY, from_rv=last.rv))


@pytest.mark.parametrize(
    ('disturb', 'complaint'),
    [
        (lambda source, _: source.update(KEYS[1], setting(b'new')), f'wrote {KEYS[1]}'),
        (lambda source, _: source.create('/registry/nodes/n', b'new'), 'wrote /registry/nodes/n'),
        (lambda source, _: source.delete(KEYS[1]), f'deleted {KEYS[1]}'),
        (lambda _, target: target.update(KEYS[5], setting(b'bad')), f'copy of {KEYS[5]} differs'),
        (lambda _, target: target.delete(KEYS[5]), f'copy of {KEYS[5]} differs'),
    ],
)
async def test_a_difference_cancels_the_move_and_it_can_be_repeated(etcd, old, monkeypatch, disturb, complaint):
    copy = copying.copy
    url = etcd.url()

    async def disturbed(source, target, ttl_s):
        monkeypatch.setattr(copying, 'copy', copy)
        await copy(source, target, ttl_s)
        await disturb(source, target)

    monkeypatch.setattr(copying, 'copy', disturbed)
    with pytest.raises(ClusterError, match=complaint):
        await move(old.data, url)
    assert Layout.load(old.data, ENV) == old
    external_store.check(old.settings.storage, ENV, new=False)
    with pytest.raises(ClusterError, match='unfinished copy'):
        external_store.check(url, ENV, new=False)
    await move(old.data, url)
    assert await content(url) == await content(old.settings.storage)


async def test_keys_in_use_are_never_overwritten(etcd, old):
    other = await filled(etcd.url(), KEYS[:2])
    with pytest.raises(ClusterError, match='objects of another cluster'):
        await move(old.data, other)
    with pytest.raises(ClusterError, match='objects of another cluster'):
        external_store.check(other, ENV, new=True)
    with pytest.raises(ClusterError, match='already uses these keys'):
        await move(old.data, old.settings.storage + '&compact=never')
    assert (list(await content(other)), list(await content(old.settings.storage))) == (KEYS[:2], KEYS)


async def test_another_api_server_prevents_the_move(etcd, old):
    await filled(old.settings.storage, [MASTER_LEASES + 'other:6443'])
    with pytest.raises(ClusterError, match='API server at other:6443'):
        await move(old.data, etcd.url())


@pytest.mark.parametrize('ending', ['complete', 'killed after the switch', 'a further move fails'])
async def test_a_move_from_a_stale_store_does_not_erase_the_current_objects(etcd, old, monkeypatch, ending):
    url = etcd.url()
    with monkeypatch.context() as patch:
        if ending == 'killed after the switch':
            patch.setattr(StoreMove, '_mark', AsyncMock())
        await move(old.data, url)
        if ending == 'killed after the switch':
            await filled(url, ['/registry/pods/new'])
        if ending == 'a further move fails':
            patch.setattr(copying, 'copy', AsyncMock())
            with pytest.raises(ClusterError, match='differs'):
                await move(old.data, etcd.url())
    current = await content(url)
    old.changed(override(storage=await filled(etcd.url(), KEYS[:1]))).save(ENV)
    with pytest.raises(ClusterError, match='objects of another cluster'):
        await move(old.data, url)
    assert await content(url) == current


async def test_an_api_server_does_not_start_on_an_emptied_etcd(etcd, tmp_path):
    layout = Layout(tmp_path, ClusterSettings(stores=0, nodes=0, storage=etcd.url('/emptied')))
    external_store.check(layout.settings.storage, ENV, new=True)
    flags = next(c.flags for c in ClusterPlan(layout, ENV).components() if c.role == 'api')
    url = await filled(flags[flags.index('--storage') + 1], KEYS)
    etcd.ctl('del', '--prefix', '/emptied/')
    with pytest.raises(ClusterError, match='no cluster under /emptied'):
        await filled(url, [])


async def test_a_backup_of_an_etcd_that_the_cluster_has_left_does_not_replace_it(etcd, old):
    await asyncio.to_thread(save, old, file := old.data / 'backup', 'secret', ENV, volumes=False)
    await move(old.data, url := etcd.url())
    with pytest.raises(ClusterError, match='have moved to another store'):
        await restore(file, 'secret', old.data, RestoreOptions(), ENV)
    assert Layout.load(old.data, ENV).settings.storage == url
