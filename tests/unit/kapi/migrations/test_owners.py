"""The pass that corrects owner references. `tests/servers/kcontrol/test_misnamed_owners.py` has its timing."""

import asyncio
from contextlib import asynccontextmanager, nullcontext
from dataclasses import replace

import orjson
import pytest

from kapi.kinds import KINDS
from kapi.kinds.core import configmap
from kapi.migrations import owners
from kapi.registry.catalog import Catalog, key_prefix
from kapi.release import record
from kapi.storage.base import StorageFull, StorageUnavailable, ValueTooLarge
from kapi.storage.cache import MASTER_LEASES, Cache
from kapi.storage.codec import encode
from kapi.storage.compression import PLAIN_BYTES_MAX, CompressedStorage
from kapi.storage.encryption import MAGIC, EncryptedStorage, Sealer
from kapi.storage.urls import open_storage
from kcore import tasks
from kcore.features.choice import INHERITED_RELEASE, RequestedChoice
from kcore.meta.gvk import CONFIGMAPS, DEPLOYMENTS, EVENTS, NODES, SECRETS, Resource
from tests.support.cost import counted_work
from tests.support.kapi.storage.drivers import setting
from tests.support.kcontrol.memory_api import reference

KITES = Resource('example.com', 'v1', 'kites', 'Kite')
APISERVICES = Resource('apiregistration.k8s.io', 'v1', 'apiservices', 'APIService', namespaced=False)
KEYS = {'one': b'1' * 32}


@pytest.fixture
def storage(env):
    return open_storage('memory://', env)


def key_of(r, name, namespace='default'):
    return key_prefix(r) + (f'{namespace}/{name}' if r.namespaced else name)


async def add(storage, r, name, *references, namespace='default', **content):
    metadata = {'name': name, 'uid': f'uid-{name}'} | ({'namespace': namespace} if r.namespaced else {})
    metadata |= {'ownerReferences': [*references]} if references else {}
    obj = {'kind': r.kind, 'apiVersion': r.api_version, 'metadata': metadata, **content}
    await storage.create(key_of(r, name, namespace), encode(obj))
    return obj


async def stored(storage, r, name):
    return orjson.loads((await storage.get(key_of(r, name))).value)


async def references(storage, r=CONFIGMAPS, name='dependent'):
    return (await stored(storage, r, name))['metadata']['ownerReferences']


@asynccontextmanager
async def cached(storage, env):
    cache = Cache(storage, env)
    await cache.start()
    following = tasks.start_detached('cache', cache.run())
    try:
        yield cache
    finally:
        await tasks.stop(following)


@pytest.fixture
def correct(env):
    async def run(storage, *custom, skips_secrets=False):
        catalog = Catalog([*KINDS, *(replace(configmap.KIND, resource=r) for r in custom)])
        async with cached(storage, env) as cache:
            await owners.correct_all(cache, catalog, skips_secrets=skips_secrets)

    return run


@pytest.fixture
def is_finished(storage, env):
    async def ask():
        async with cached(storage, env) as cache:
            return owners.is_finished(cache)

    return ask


@pytest.mark.parametrize('of_owner', [DEPLOYMENTS, NODES, KITES])
@pytest.mark.parametrize(
    'mistake', [{'name': 'other'}, {'kind': 'Secret'}, {'kind': 'Unserved'}, {'apiVersion': 'other.io/v1'}]
)
async def test_a_reference_gets_its_owners_name_and_type_and_all_else_stays(
    *, storage, correct, is_finished, of_owner, mistake
):
    right = reference(await add(storage, of_owner, 'owner'), controller=True, blockOwnerDeletion=True)
    gone = {'apiVersion': 'v1', 'kind': 'Secret', 'name': 'gone', 'uid': 'uid-gone'}
    dependent = await add(storage, CONFIGMAPS, 'dependent', gone, right | mistake, data={'a': 'b'})
    assert not await is_finished()
    await correct(storage)
    dependent['metadata']['ownerReferences'] = [gone, right]
    assert (await storage.get(key_of(CONFIGMAPS, 'dependent'))).value == encode(dependent)
    assert await is_finished()


async def test_a_reference_that_the_collector_judges_as_before_is_not_written(storage, correct):
    near = await add(storage, DEPLOYMENTS, 'near')
    far = await add(storage, DEPLOYMENTS, 'far', namespace='elsewhere')
    node = await add(storage, NODES, 'node')
    event = await add(storage, EVENTS, 'event', reference(near, name='other'))
    await add(storage, CONFIGMAPS, 'right', reference(near), reference(node))
    await add(storage, CONFIGMAPS, 'other-version', reference(near, apiVersion='apps/v1beta1'))
    await add(storage, CONFIGMAPS, 'other-namespace', reference(far, name='other'))
    await add(storage, CONFIGMAPS, 'of-an-event', reference(event, kind='Secret'))
    await add(storage, NODES, 'of-a-namespaced-owner', reference(near, kind='Unserved'))
    await add(storage, NODES, 'of-a-namespaced-kind', reference(node, kind='Secret'))
    await storage.create('/registry/ranges/ports/30000', b'{"metadata":{"name":"30000"},"owner":"default/a"}')
    before = (await storage.list('/registry/')).items
    await correct(storage)
    assert [item for item in (await storage.list('/registry/')).items if item.key != record.KEY] == before


async def test_a_cluster_scoped_dependent_is_corrected(storage, correct):
    owner = await add(storage, NODES, 'owner')
    await add(storage, NODES, 'dependent', reference(owner, name='other'))
    await correct(storage)
    assert await references(storage, NODES) == [reference(owner)]


async def test_a_custom_owner_is_named_in_its_preferred_version_and_not_in_the_stored_one(storage, correct):
    owner = await add(storage, replace(KITES, version='v1alpha1'), 'owner')
    await add(storage, KITES, 'dependent', reference(owner, name='other'))
    await correct(storage, KITES, replace(KITES, version='v2'), replace(KITES, version='v3beta1'))
    assert await references(storage, KITES) == [reference(owner, apiVersion='example.com/v2')]


async def test_a_large_secret_stays_compressed_and_encrypted(storage, correct):
    readable = CompressedStorage(EncryptedStorage(storage, Sealer(KEYS)))
    owner = await add(readable, SECRETS, 'owner')
    await add(readable, SECRETS, 'dependent', reference(owner, name='other'), data={'a': 'A' * PLAIN_BYTES_MAX})
    await correct(readable)
    assert await references(readable, SECRETS) == [reference(owner)]
    value = (await storage.get(key_of(SECRETS, 'dependent'))).value
    assert value.startswith(MAGIC)
    assert len(value) < PLAIN_BYTES_MAX


@pytest.mark.parametrize('first', ['without keys', 'with a wrong key'])
async def test_the_pass_is_unfinished_until_a_server_can_read_the_secrets(storage, correct, is_finished, first):
    sealed = EncryptedStorage(storage, Sealer(KEYS))
    owner = await add(sealed, SECRETS, 'owner')
    await add(sealed, CONFIGMAPS, 'dependent', reference(owner, name='other'))
    if first == 'without keys':
        with pytest.raises(owners.Unfinished, match='/registry/secrets/default/owner cannot be read'):
            await correct(storage)
    else:
        with pytest.raises(owners.Unfinished, match='--skip-unreadable-secrets'):
            await correct(EncryptedStorage(storage, Sealer({'two': b'2' * 32}), skips=True), skips_secrets=True)
    assert not await is_finished()
    await correct(sealed)
    assert await references(storage) == [reference(owner)]
    assert await is_finished()


@pytest.mark.parametrize('value', [b'[]', b'{}'])
async def test_a_value_that_is_no_object_is_named(storage, correct, value):
    await storage.create('/registry/pods/default/odd', value)
    with pytest.raises(owners.Unfinished, match='/registry/pods/default/odd cannot be read'):
        await correct(storage)


@pytest.mark.parametrize('writes', [0, 1, 2], ids=['at once', 'in the middle', 'at the note'])
@pytest.mark.parametrize(
    ('refusal', 'raised'),
    [(StorageFull, owners.Unfinished), (ValueTooLarge, owners.Unfinished), (StorageUnavailable, StorageUnavailable)],
)
async def test_a_pass_that_is_refused_or_cut_is_unfinished_and_the_next_completes_it(
    *, storage, correct, is_finished, monkeypatch, writes, refusal, raised
):
    owner = await add(storage, NODES, 'owner')
    for name in 'ab':
        await add(storage, CONFIGMAPS, name, reference(owner, name='other'))
    allowed = [storage.update] * writes

    async def failing(*arguments, **options):
        if not allowed:
            raise refusal('no room')
        return await allowed.pop()(*arguments, **options)

    monkeypatch.setattr(storage, 'update', failing)
    with pytest.raises(raised, match='no room'):
        await correct(storage)
    assert not await is_finished()
    monkeypatch.undo()
    await correct(storage)
    assert [await references(storage, name=name) for name in 'ab'] == [[reference(owner)]] * 2
    assert await is_finished()


async def test_a_write_or_a_deletion_during_the_pass_is_kept(storage, correct, is_finished, monkeypatch):
    owner = await add(storage, NODES, 'owner')
    changed, _, released = [
        await add(storage, CONFIGMAPS, name, reference(owner, name='other'))
        for name in ('changed', 'deleted', 'released')
    ]
    del released['metadata']['ownerReferences']

    async def overtaken(*arguments, **options):
        monkeypatch.undo()
        await storage.update(key_of(CONFIGMAPS, 'changed'), setting(encode(changed | {'data': {'a': 'b'}})))
        await storage.delete(key_of(CONFIGMAPS, 'deleted'))
        await storage.update(key_of(CONFIGMAPS, 'released'), setting(encode(released)))
        return await storage.update(*arguments, **options)

    monkeypatch.setattr(storage, 'update', overtaken)
    await correct(storage)
    changed['metadata']['ownerReferences'] = [reference(owner)]
    left = [orjson.loads(item.value) for item in (await storage.list(key_prefix(CONFIGMAPS))).items]
    assert left == [changed | {'data': {'a': 'b'}}, released]
    assert await is_finished()


async def test_several_servers_write_each_correction_once(storage, correct):
    owner = await add(storage, NODES, 'owner')
    for number in range(20):
        await add(storage, CONFIGMAPS, str(number), reference(owner, name='other'))
    await record.note_unconverted(storage, '')
    before = await storage.current_revision()
    await asyncio.gather(*(correct(storage) for _ in range(3)))
    assert await storage.current_revision() == before + 20 + 1


@pytest.mark.parametrize(
    ('name', 'service', 'is_exact', 'finishes'),
    [
        ('v1.example.com', True, False, False),
        ('v1.example.com', True, True, True),
        ('v1.example.com', False, False, True),
        ('v1beta1.metrics.k8s.io', True, False, True),
        ('v1beta1.custom.metrics.k8s.io', True, False, True),
    ],
)
async def test_the_pass_is_unfinished_while_an_aggregated_api_may_have_misnamed_references(
    *, storage, correct, is_finished, name, service, is_exact, finishes
):
    await storage.create(record.KEY, orjson.dumps({'metadata': {'name': 'choice'}, 'is_exact': is_exact}))
    await add(storage, APISERVICES, name, spec={'service': {'namespace': 'a', 'name': 'b'}} if service else {})
    with nullcontext() if finishes else pytest.raises(owners.Unfinished, match=f'APIService {name}'):
        await correct(storage)
    assert await is_finished() is finishes


@pytest.mark.parametrize('is_exact', [False, True])
async def test_the_note_changes_no_choice_and_outlasts_a_move(storage, correct, is_finished, is_exact):
    fields = {'metadata': {'name': 'choice'}, 'release': '1.33', 'is_inherited': True, 'is_exact': is_exact}
    await storage.create(record.KEY, orjson.dumps(fields))
    await correct(storage)
    assert orjson.loads((await storage.get(record.KEY)).value) == fields | {'owners_corrected': True}
    assert (await record.read(storage)).release == INHERITED_RELEASE.release
    await record.change(storage, RequestedChoice('1.35'))
    assert orjson.loads((await storage.get(record.KEY)).value)['is_exact'] is is_exact
    assert await is_finished()


async def test_the_note_does_not_count_while_a_server_of_an_earlier_release_runs(storage, correct, is_finished):
    await correct(storage)
    await storage.create(f'{MASTER_LEASES}a:1', b'{"metadata":{"name":"a:1"},"run":"a","correctsOwners":true}')
    assert await is_finished()
    await storage.create(f'{MASTER_LEASES}b:1', b'{"metadata":{"name":"b:1"},"run":"b"}')
    assert not await is_finished()


async def test_the_work_grows_in_step_with_the_store_and_no_decoded_object_is_kept(env):
    async def work(count):
        storage = open_storage('memory://', env)
        for number in range(count):
            owner = await add(storage, SECRETS, f'owner-{number}')
            await add(storage, CONFIGMAPS, str(number), reference(owner, name='other'))
        catalog = Catalog([])
        async with cached(storage, env) as cache:
            with counted_work() as counted:
                await owners.correct_all(cache, catalog, skips_secrets=False)
            assert [entry._obj for entry in cache.resource(key_prefix(SECRETS)).entries.values()] == [None] * count
        return counted[0]

    assert await work(400) < 4.4 * await work(100)
