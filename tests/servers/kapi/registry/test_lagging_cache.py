"""A server whose watch cache lags answers writes, and deletes objects, by what the store holds."""

import asyncio
from types import SimpleNamespace

import pytest

from kapi import addons
from kapi.kinds.core import configmap
from kapi.loops import repair
from kapi.loops.definitions import DefinitionLoop
from kapi.registry.addresses import PORTS
from kapi.registry.own import OwnWrites
from tests.lab.waiting import WITHIN_S
from tests.support.kapi.storage.lagging import Lagging

CORE = '/api/v1/namespaces/default'
MAPS = f'{CORE}/configmaps'
PODS = f'{CORE}/pods'
SERVICES = f'{CORE}/services'
DEFINITIONS = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions'
WIDGETS = '/apis/example.com/v1/widgets'
NAMED = {'metadata': {'name': 'a'}}
HELD = {'metadata': {'name': 'a', 'finalizers': ['example.com/hold']}}
UNHELD = {'metadata': {'finalizers': None}}
POD = NAMED | {'spec': {'nodeName': 'n', 'containers': [{'name': 'c', 'image': 'i'}]}}
DRY = {'dryRun': 'All'}


@pytest.fixture
async def behind(serve, world):
    """A second server on the store of `world`. Its cache advances only when it asks for the store's revision."""
    async with serve(Lagging(world.server.storage)) as second:
        api = await second.user('admin', 'system:masters')
        yield SimpleNamespace(server=second.server, api=api, catch_up=second.server.cache.fresh)


def before_next(monkeypatch, owner, method, step):
    """Let `step` run just before the next call of a method."""
    original = getattr(owner, method)

    async def interrupted(*args, **options):
        monkeypatch.setattr(owner, method, original)
        await step()
        return await original(*args, **options)

    monkeypatch.setattr(owner, method, interrupted)


def node_port_service(name, port=30080):
    return {'metadata': {'name': name}, 'spec': {'type': 'NodePort', 'ports': [{'port': 80, 'nodePort': port}]}}


@pytest.mark.parametrize(
    'read', ['/a', '', '?limit=1', '?fieldSelector=metadata.name=a', '?labelSelector=!b', '?watch=1&timeoutSeconds=1']
)
async def test_a_read_without_a_version_sees_each_write_that_another_server_has_acknowledged(api, behind, read):
    await api.post(MAPS, NAMED)
    await behind.catch_up()
    written = (await api.patch(f'{MAPS}/a', {'data': {'k': 'v'}})).json
    if 'watch' in read:
        async with behind.api.watch(MAPS + read) as event:
            found = (await event())['object']
    else:
        response = (await behind.api.get(MAPS + read)).json
        [found] = response.get('items', [response])
    assert found['metadata'] == written['metadata']


@pytest.mark.parametrize('is_recreated', [True, False])
async def test_a_delete_acts_on_the_object_that_has_the_name_now(api, behind, is_recreated):
    await api.post(MAPS, HELD)
    await api.delete(f'{MAPS}/a')
    await behind.catch_up()
    await api.patch(f'{MAPS}/a', UNHELD)
    if is_recreated:
        await api.post(MAPS, NAMED)
    assert (await behind.api.delete(f'{MAPS}/a')).status == (200 if is_recreated else 404)
    assert (await api.get(f'{MAPS}/a')).status == 404


async def test_an_ordinary_update_and_delete_read_nothing_from_the_store(world, api, monkeypatch):
    await api.post(MAPS, NAMED)
    await api.post(PODS, POD)
    await world.server.cache.fresh()
    for read in ('get', 'current_revision'):
        monkeypatch.setattr(world.server.cache.storage, read, None)
    assert (await api.patch(f'{MAPS}/a', {'data': {'k': 'v'}})).status == 200
    await world.server.cache.reach(world.server.cache.written)
    assert (await api.delete(f'{MAPS}/a')).status == 200
    assert (await api.delete(f'{PODS}/a')).status == 200


async def test_a_dry_run_is_answered_as_the_write_would_be(api, behind):
    await api.post(MAPS, NAMED)
    assert (await behind.api.post(MAPS, NAMED, params=DRY)).status == 409
    await api.delete(f'{MAPS}/a')
    assert (await behind.api.delete(f'{MAPS}/a', params=DRY)).status == 404
    assert (await behind.api.post(MAPS, NAMED, params=DRY)).status == 201


async def test_a_namespace_that_was_created_again_is_not_taken_for_terminating(api, behind):
    await api.post('/api/v1/namespaces', NAMED)
    await api.delete('/api/v1/namespaces/a')
    await behind.catch_up()
    await api.put('/api/v1/namespaces/a/finalize', NAMED)
    assert (await api.post('/api/v1/namespaces', NAMED)).status == 201
    assert (await behind.api.post('/api/v1/namespaces/a/configmaps', NAMED)).status == 201


@pytest.mark.parametrize(('change', 'status'), [('relabelled', 200), ('recreated', 200), ('edited', 404)])
async def test_a_deletecollection_deletes_only_listed_objects_that_still_match(
    api, behind, monkeypatch, change, status
):
    labelled = {'metadata': {'name': 'a', 'labels': {'old': 'yes'}}}
    await api.post(MAPS, labelled)

    async def meanwhile():
        if change == 'recreated':
            await api.delete(f'{MAPS}/a')
            await api.post(MAPS, labelled)
        else:
            await api.patch(f'{MAPS}/a', {'metadata': {'labels': {'old' if change == 'relabelled' else 'x': 'no'}}})

    before_next(monkeypatch, behind.server.registry, 'delete', meanwhile)
    assert (await behind.api.delete(MAPS, params={'labelSelector': 'old=yes'})).status == 200
    assert (await api.get(f'{MAPS}/a')).status == status


async def test_an_eviction_asks_the_budget_about_a_pod_that_has_taken_the_name_meanwhile(api, behind, monkeypatch):
    budget = NAMED | {'spec': {'minAvailable': 1, 'selector': {}}}
    await api.post('/apis/policy/v1/namespaces/default/poddisruptionbudgets', budget)
    await api.post(PODS, POD)
    await api.delete(f'{PODS}/a')

    async def replace_pod():
        await api.delete(f'{PODS}/a', params={'gracePeriodSeconds': '0'})
        await api.post(PODS, POD)
        await api.patch(f'{PODS}/a/status', {'status': {'phase': 'Running'}})

    before_next(monkeypatch, behind.server.registry, 'update', replace_pod)
    assert (await behind.api.post(f'{PODS}/a/eviction', NAMED)).status == 429
    assert 'deletionTimestamp' not in (await api.get(f'{PODS}/a')).json['metadata']


async def test_the_deletion_of_a_replacement_brings_the_built_in_object_back(serve):
    classes = '/apis/storage.k8s.io/v1/storageclasses'
    async with serve(addons=True) as first, serve(Lagging(first.server.storage), addons=True) as second:
        api, lagging = [await one.user('admin', 'system:masters') for one in (first, second)]
        built_in = (await lagging.get(classes)).json['items'][0]
        name = built_in['metadata']['name']
        own = await api.post(classes, {'metadata': {'name': name}, 'provisioner': 'example.com/own'})
        assert addons.REPLACES_ANNOTATION in own.json['metadata']['annotations']
        assert (await lagging.post(classes, {'metadata': {'name': name}, 'provisioner': 'a.b/c'})).status == 409
        assert (await lagging.delete(f'{classes}/{name}')).status == 200
        assert (await api.get(f'{classes}/{name}')).json.get('provisioner') == built_in['provisioner']


async def test_the_servers_own_writes_spare_an_object_that_is_not_as_they_saw_it(api, behind):
    own = behind.server.own
    seen = (await api.post(MAPS, NAMED)).json
    await behind.catch_up()
    await api.patch(f'{MAPS}/a', {'data': {'taken': 'over'}})
    await own.delete(configmap.KIND, seen)
    assert (await api.delete(f'{MAPS}/a')).status == 200
    successor = (await api.post(MAPS, HELD)).json
    await own.change(configmap.KIND, seen, lambda obj: obj['metadata'].pop('finalizers', None))
    assert (await api.get(f'{MAPS}/a')).json == successor


async def test_the_cleanup_of_a_deleted_definition_spares_the_objects_of_its_successor(world, api, behind):
    schema = {'openAPIV3Schema': {'type': 'object'}}
    version = {'name': 'v1', 'served': True, 'storage': True, 'schema': schema}
    names = {'plural': 'widgets', 'kind': 'Widget'}
    spec = {'group': 'example.com', 'scope': 'Cluster', 'names': names, 'versions': [version]}
    path = f'{DEFINITIONS}/widgets.example.com'

    async def define():
        await api.post(DEFINITIONS, {'metadata': {'name': 'widgets.example.com'}, 'spec': spec})
        conditions = [{'type': kind, 'status': 'True'} for kind in ('NamesAccepted', 'Established')]
        await api.patch(
            f'{path}/status',
            {
                'status': {
                    'acceptedNames': names | {'listKind': 'WidgetList', 'singular': 'widget'},
                    'conditions': conditions,
                }
            },
        )
        await world.server.cache.fresh()
        await world.server.custom.sync()

    await define()
    deleted = (await api.delete(path)).json
    await behind.catch_up()
    await behind.server.custom.sync()
    await api.patch(path, UNHELD)
    await define()
    assert (await api.post(WIDGETS, NAMED | {'apiVersion': 'example.com/v1', 'kind': 'Widget'})).status == 201
    successor = (await api.get(path)).json
    async with asyncio.timeout(WITHIN_S):
        await DefinitionLoop(behind.server.own, behind.server.custom)._empty_once(deleted)
    assert (await api.get(f'{WIDGETS}/a')).status == 200
    assert (await api.get(path)).json == successor


async def test_the_repair_loop_keeps_a_claim_whose_service_the_cache_has_not_seen(world, api, behind, monkeypatch):
    clock = SimpleNamespace(monotonic=lambda: 0.0, wall=world.server.env.clock.wall)
    loop = repair.AddressRepair(OwnWrites(behind.server.registry, clock), behind.server.addresses)
    before_next(monkeypatch, world.server.registry.admission, 'validate', behind.catch_up)
    await api.post(SERVICES, node_port_service('a'))
    await loop.run_once()
    clock.monotonic = lambda: repair.ORPHAN_S
    await loop.run_once()
    assert 'already allocated' in (await api.post(SERVICES, node_port_service('b'))).text


async def test_an_update_that_began_with_an_old_version_is_not_refused_for_its_own_reservations(api, behind):
    await api.post(f'{CORE}/resourcequotas', NAMED | {'spec': {'hard': {'services.nodeports': '1'}}})
    await api.post(SERVICES, NAMED | {'spec': {'ports': [{'port': 80}]}})
    await behind.catch_up()
    await api.patch(f'{SERVICES}/a', {'metadata': {'labels': {'x': 'y'}}})
    reply = await behind.api.patch(f'{SERVICES}/a', node_port_service('a'))
    assert reply.status == 200, reply.text


async def test_a_service_does_not_get_the_address_of_an_ip_address_that_the_cache_has_not_seen(api, behind):
    parent = {'group': 'example.com', 'resource': 'things', 'name': 'a'}
    address = {'metadata': {'name': '127.96.7.7'}, 'spec': {'parentRef': parent}}
    assert (await api.post('/apis/networking.k8s.io/v1/ipaddresses', address)).status == 201
    reply = await behind.api.post(SERVICES, NAMED | {'spec': {'clusterIP': '127.96.7.7', 'ports': [{'port': 80}]}})
    assert 'already allocated' in reply.text


async def test_the_end_of_a_service_releases_no_claim_of_another(world, api):
    await api.post(SERVICES, node_port_service('a') | HELD)
    await api.post(SERVICES, node_port_service('b', 30081))
    await api.delete(f'{SERVICES}/a')
    assert (await api.patch(f'{SERVICES}/a', node_port_service('a', 30081) | UNHELD)).status == 200
    late = {'metadata': {'namespace': 'default', 'name': 'a'}}
    await world.server.addresses.release([f'{PORTS}30081'], late)
    assert [item.key for item in (await world.server.cache.list(PORTS)).items] == [f'{PORTS}30081']
