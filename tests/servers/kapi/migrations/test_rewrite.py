"""The pass that converts stored objects. `tests/servers/kcontrol/test_earlier_objects.py` has the controllers' side."""

import asyncio

import orjson
import pytest

from kapi import addons, app
from kapi.migrations import rewrite
from kapi.migrations.unconverted import WORKLOADS
from kapi.release import record
from kapi.storage.base import StorageFull, ValueTooLarge
from kapi.storage.encryption import MAGIC, EncryptedStorage, Sealer
from kapi.storage.urls import open_storage
from kclient.api import Client
from kclient.kubeconfig import ClientConfig
from kcore import tasks
from kcore.features.choice import INHERITED_RELEASE, RequestedChoice
from kcore.features.gates import gates_of
from kcore.meta.gvk import PODS
from tests.lab.waiting import until
from tests.support.kapi.server.settings import settings
from tests.support.kapi.storage.drivers import setting
from tests.support.kapi.stored import STORED, fill, migrate
from tests.support.kstore.etcdapi.simulated import simulated
from tests.support.ports import free_port
from tests.support.releases import since
from tests.support.sim.kstore.store_world import PORT

POD = '/registry/pods/default/alone'
WEB = '/registry/apps/deployments/default/web'
SECRET = '/registry/secrets/default/a'
OLD_SECRET = b'{"apiVersion":"v1","kind":"Secret","metadata":{"name":"a","namespace":"default"}}'
OLD_EVENT = b'{"apiVersion":"v1","kind":"Event","metadata":{"name":"a","namespace":"default"}}'


@pytest.fixture
def storage(env):
    return open_storage('memory://', env)


async def values(storage):
    return {item.key: item.value for item in (await storage.list('/registry/')).items}


async def old_keys(storage):
    """The keys of the built-in objects that have the client's JSON."""
    return [
        k for k, v in (await values(storage)).items() if v.startswith(b'{"apiVersion"') and 'kubeling.dev/' not in k
    ]


@pytest.mark.parametrize('release', ['0.1.0', '0.2.0'])
async def test_all_pages_are_converted_once_and_a_later_start_lists_nothing(storage, release, monkeypatch):
    monkeypatch.setattr(rewrite, 'PAGE_KEYS', 5)
    monkeypatch.setattr(rewrite, 'WRITES_MAX', 2)
    await fill(storage, release)
    assert await migrate(storage) is storage
    assert await old_keys(storage) == []
    assert (await values(storage)).keys() == {*STORED[release], record.KEY}
    assert await record.read(storage) == INHERITED_RELEASE
    revision = await storage.current_revision()
    monkeypatch.setattr(storage, 'list', None)
    assert await migrate(storage) is storage
    assert await storage.current_revision() == revision


@pytest.mark.parametrize('release', since('0.2.1'))
async def test_an_object_in_todays_form_is_not_written(storage, release):
    await fill(storage, release)
    before = (await storage.list('/registry/')).items
    await migrate(storage)
    assert [item for item in (await storage.list('/registry/')).items if item.key != record.KEY] == before


async def test_a_new_cluster_needs_no_pass_also_after_a_move(storage, authority, env):
    await record.settle(storage, settings(authority, kubernetes_version='1.33'), env.disk)
    await record.change(storage, RequestedChoice('1.35'))
    assert (await record.unconverted(storage))[0] == ''


async def test_a_write_or_a_deletion_between_the_list_and_the_rewrite_is_kept(storage, monkeypatch):
    await fill(storage, '0.2.0')
    written = b'{"kind":"Pod","apiVersion":"v1","metadata":{"name":"alone","namespace":"default"}}'
    list_page = storage.list

    async def overtaken(prefix, **options):
        monkeypatch.undo()
        page = await list_page(prefix, **options)
        await storage.update(POD, setting(written))
        await storage.delete(WEB)
        return page

    monkeypatch.setattr(storage, 'list', overtaken)
    await migrate(storage)
    assert (await values(storage))[POD] == written
    assert WEB not in await values(storage)
    assert await old_keys(storage) == []


async def test_a_rewrite_that_is_overtaken_many_times_converts_the_last_value(storage, monkeypatch):
    await storage.create(SECRET, OLD_SECRET)
    rivals = [OLD_SECRET.replace(b'"name"', b'"uid":"%d","name"' % n) for n in range(50)]
    update = storage.update

    async def overtaken(key, change, **options):
        async def change_late(current):
            if key == SECRET and rivals:
                await update(key, setting(rivals.pop()))
            return await change(current)

        return await update(key, change_late, **options)

    monkeypatch.setattr(storage, 'update', overtaken)
    assert await migrate(storage) is storage
    secret = orjson.loads((await storage.get(SECRET)).value)
    assert (secret['metadata']['uid'], secret['type']) == ('0', 'Opaque')


@pytest.mark.parametrize('scheme', ['kstore', 'etcd'])
@simulated()
async def test_servers_convert_a_real_store_together_and_an_event_still_expires(store, scheme):
    url = f'{scheme}://{store.leader().host.name}:{PORT}'
    one, other = (open_storage(url, store.world.host(name).env) for name in ('one', 'other'))
    await one.start()
    await other.start()
    await fill(one, '0.2.0')
    await one.create('/registry/events/default/a', OLD_EVENT, ttl_s=10)
    assert await asyncio.gather(migrate(one, event_ttl_s=10), migrate(other, event_ttl_s=10)) == [one, other]
    assert await old_keys(one) == []
    assert '/registry/events/default/a' in await values(one)
    await asyncio.sleep(20)
    assert (await values(one)).keys() == {*STORED['0.2.0'], record.KEY}
    await one.close()
    await other.close()


@pytest.mark.parametrize('refusal', [StorageFull, ValueTooLarge])
async def test_a_server_whose_writes_are_refused_reads_todays_form_and_the_next_start_converts(
    storage, monkeypatch, refusal
):
    async def refuse(*_, **__):
        raise refusal

    await fill(storage, '0.2.0')
    monkeypatch.setattr(storage, 'update', refuse)
    shown = await migrate(storage)
    seen = await values(shown)
    assert (await shown.delete(POD)).value == seen.pop(POD)
    monkeypatch.undo()
    await migrate(storage)
    await storage.delete(record.KEY)
    assert await values(storage) == seen


@pytest.mark.parametrize('first', ['without keys', 'with a wrong key'])
async def test_a_secret_is_converted_and_stays_encrypted_once_a_server_can_read_it(storage, first):
    sealed = EncryptedStorage(storage, Sealer({'one': b'1' * 32}))
    await sealed.create(SECRET, OLD_SECRET)
    if first == 'without keys':
        await migrate(storage)
    else:
        await migrate(EncryptedStorage(storage, Sealer({'two': b'2' * 32}), skips=True), skip_unreadable_secrets=True)
    assert await migrate(sealed) is sealed
    assert orjson.loads((await sealed.get(SECRET)).value)['type'] == 'Opaque'
    assert (await storage.get(SECRET)).value.startswith(MAGIC)


async def test_kept_templates_alone_are_left_until_a_server_starts_without_the_flag(storage):
    await fill(storage, '0.2.0')
    await migrate(storage, gates_of('1.33'), keep_stored_templates=True)
    assert await old_keys(storage) == sorted(key for key in STORED['0.2.0'] if key.startswith(WORKLOADS))
    assert (await record.unconverted(storage))[0] == WORKLOADS
    assert await migrate(storage) is storage
    assert await old_keys(storage) == []


async def test_an_object_that_has_no_normal_form_stays_as_it_is_stored(storage):
    odd = b'{"apiVersion":"v1","kind":"Pod","metadata":{"name":"odd","namespace":"default"},"spec":1}'
    await storage.create('/registry/pods/default/odd', odd)
    assert (await (await migrate(storage)).get('/registry/pods/default/odd')).value == odd


@pytest.mark.parametrize(('managers', 'yields'), [(['kube-apiserver'], True), (['kube-apiserver', 'helm'], False)])
@pytest.mark.parametrize(
    ('group', 'kind', 'name'),
    [
        ('apiregistration.k8s.io', 'APIService', 'v1beta1.metrics.k8s.io'),
        ('rbac.authorization.k8s.io', 'ClusterRole', 'system:aggregated-metrics-reader'),
    ],
)
async def test_an_unchanged_object_of_the_metrics_api_comes_to_yield_to_a_chart(
    storage, *, group, kind, name, managers, yields
):
    key = f'/registry/{group}/{kind.lower()}s/{name}'
    metadata = {'name': name, 'managedFields': [{'manager': manager} for manager in managers]}
    await storage.create(key, orjson.dumps({'apiVersion': f'{group}/v1', 'kind': kind, 'metadata': metadata}))
    await migrate(storage)
    assert addons.is_built_in(orjson.loads((await storage.get(key)).value)) is yields


async def test_a_server_converts_before_it_serves_and_lists_no_revision_before_that(
    storage, authority, env, tmp_path, monkeypatch
):
    await fill(storage, '0.2.0')
    namespace = b'{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"default"}}'
    old = (await storage.create('/registry/namespaces/default', namespace)).rv
    monkeypatch.setattr(app, 'open_storage', lambda *_: storage)
    tokens = tmp_path / 'tokens'
    tokens.write_text('root,root,,system:masters\n')
    config = settings(authority, listen=f'127.0.0.1:{free_port()}', token_auth_file=tokens)
    access = ClientConfig((f'https://{config.listen}',), config.client_ca.read_bytes(), token='root')
    ready = asyncio.Event()
    server = tasks.start_detached('server', app.run(config, env, ready.set))
    try:
        await until(ready.is_set)
        assert await old_keys(storage) == []
        async with Client(access, env, user_agent='a') as client:
            assert 'hostNetwork' not in (await client.get(PODS, 'alone', 'default'))['spec']
            for revision, status in ((old, 410), ((await storage.get(record.KEY)).rv, 200)):
                params = {'resourceVersion': str(revision), 'resourceVersionMatch': 'Exact'}
                async with await client.request('GET', PODS.path('default'), params=params) as response:
                    assert response.status == status
    finally:
        await tasks.stop(server)
