"""A request over many bytes lets other requests run, and a small change costs no pass over all objects."""

import asyncio

import pytest

from kapi.admission.quota.tally import Tallies
from kapi.authn.user import User
from kapi.authz.graph import NodeGraph
from kapi.authz.rbac import Rbac
from kapi.authz.union import AccessRequest
from kapi.flow.turns import PLACE_BYTES, PLACES_ALONE
from kapi.kinds.core import configmap
from kapi.kinds.core.pod import KIND
from kapi.registry.listing import list_objects
from kapi.registry.options import ListOptions
from kapi.storage import entries
from kapi.storage.codec import encode
from kapi.storage.converting import ConvertingStorage
from kapi.storage.resource import ResourceCache
from kcore import pacing
from kcore.meta.gvk import CONFIGMAPS, PODS
from kcore.steps import at_once
from tests.support.kapi.iterations import calls_by_iteration

PATH = PODS.path('default')
RBAC = '/apis/rbac.authorization.k8s.io/v1/namespaces/default'
LARGE_PODS = 24
META = 'g=meta.k8s.io;v=v1'
PROTOBUF = 'application/vnd.kubernetes.protobuf'


@pytest.fixture
async def start(world, api):
    """Store large pods that nothing has decoded yet. Gives the revision before them."""
    cache = world.server.cache
    await api.get(PATH)  # the first request decodes the settings of flow control
    before = await cache.fresh()
    for number in range(LARGE_PODS):
        metadata = {
            'namespace': 'default',
            'name': f'p{number}',
            'uid': str(number),
            'annotations': {'a': 'x' * 250_000},
        }
        metadata |= {'annotations': {'a': 'x' * 250_000}, 'creationTimestamp': '2026-01-01T00:00:00Z'}
        spec = {'nodeName': 'n', 'containers': [{'name': 'c', 'image': 'i'}]}
        pod = {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': metadata, 'spec': spec, 'status': {}}
        await cache.create(f'/registry/pods/default/p{number}', encode(pod))
    await cache.fresh()
    return before


async def most_at_once(iterations):
    """The most calls in one event-loop iteration. There must have been one for each large pod."""
    await asyncio.sleep(0)
    assert sum(map(len, iterations)) >= LARGE_PODS
    return max(map(len, iterations))


@pytest.mark.parametrize(
    ('method', 'query', 'accept'),
    [
        ('GET', '', 'application/json'),
        ('GET', '', f'application/json;as=Table;{META}'),
        ('GET', '', f'{PROTOBUF};as=PartialObjectMetadataList;{META}'),
        ('GET', 'fieldSelector=spec.nodeName=other', 'application/json'),
        ('GET', 'watch=1&includeObject=None', f'application/json;as=Table;{META}'),
        ('GET', 'watch=1&includeObject=None&resourceVersion={}', f'application/json;as=Table;{META}'),
        ('GET', 'watch=1&labelSelector=a=b&resourceVersion={}', 'application/json'),
        ('DELETE', 'dryRun=All', 'application/json'),
    ],
)
async def test_a_request_reads_few_large_objects_at_once(api, start, monkeypatch, *, method, query, accept):
    read = calls_by_iteration(monkeypatch, entries, 'stamp')
    url = f'{api.base}{PATH}?{query.format(start)}&includeObject=None'
    async with api.session.request(method, url, headers={'Accept': accept}) as response, asyncio.timeout(20):
        assert response.status == 200
        while sum(map(len, read)) < LARGE_PODS:
            await asyncio.sleep(0)
    assert await most_at_once(read) <= 6


@pytest.mark.parametrize('verb', ['create', 'patch'])
async def test_concurrent_writes_of_large_objects_take_turns(api, monkeypatch, verb):
    path = CONFIGMAPS.path('default')
    names = [f'c{number}' for number in range(PLACES_ALONE)]

    def create(name):
        return api.post(path, {'metadata': {'name': name}, 'data': {'a': 'x' * PLACES_ALONE * PLACE_BYTES}})

    def patch(name):
        return api.patch(f'{path}/{name}', {'data': {'b': ''}})

    await asyncio.gather(*(api.get(path) for _ in names))  # each write finds an open connection
    if verb == 'patch':
        await asyncio.gather(*map(create, names))
    checked = calls_by_iteration(monkeypatch, configmap, 'decoded_size')
    replies = await asyncio.gather(*map(create if verb == 'create' else patch, names))
    assert {reply.status for reply in replies} <= {200, 201}
    assert max(map(len, checked)) <= 3


@pytest.mark.usefixtures('start')
@pytest.mark.parametrize('match', ['', 'Exact'])
async def test_long_lists_that_are_ready_together_take_turns(world, monkeypatch, match):
    monkeypatch.setattr(pacing, 'TURN_ROWS', LARGE_PODS)
    monkeypatch.setattr(pacing, 'SHARED_ROWS_MIN', 1)
    cache = world.server.cache
    options = ListOptions(resource_version=str(cache.revision), match=match)
    begun = calls_by_iteration(monkeypatch, ResourceCache, 'candidates')
    lists = await asyncio.gather(*(list_objects(cache, KIND, '', options) for _ in range(LARGE_PODS)))
    assert {len(listed.entries) for listed in lists} == {LARGE_PODS}
    assert await most_at_once(begun) <= 2


@pytest.mark.usefixtures('start')
async def test_the_first_decision_for_a_node_reads_few_pods_at_once(world, monkeypatch):
    read = calls_by_iteration(monkeypatch, entries, 'stamp')
    assert await NodeGraph(world.server.cache).leads('n', 'pods', 'default', 'p7')
    assert await most_at_once(read) <= 3


@pytest.mark.usefixtures('start')
async def test_the_first_count_of_a_quota_reads_few_pods_at_once(api, monkeypatch):
    quota = {'metadata': {'name': 'q'}, 'spec': {'hard': {'pods': str(LARGE_PODS)}}}
    await api.post('/api/v1/namespaces/default/resourcequotas', quota)
    read = calls_by_iteration(monkeypatch, entries, 'stamp')
    pod = {'metadata': {'name': 'over'}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}]}}
    assert 'exceeded quota' in (await api.post(PATH, pod)).text
    assert await most_at_once(read) <= 6


@pytest.mark.usefixtures('start')
async def test_a_quota_counts_a_deletion_in_the_middle_of_its_first_count(world):
    cache = world.server.cache
    counting = Tallies(cache).counting({'metadata': {'namespace': 'default'}}, PODS)
    next(counting)
    for name in ('p0', 'p9'):  # one is counted, and one is not
        await cache.delete(f'/registry/pods/default/{name}')
    await cache.fresh()
    assert at_once(counting)['pods'] == LARGE_PODS - 2


@pytest.mark.usefixtures('start')
async def test_a_stricter_namespace_checks_few_pods_at_once(api, monkeypatch):
    read = calls_by_iteration(monkeypatch, entries, 'stamp')
    labels = {'pod-security.kubernetes.io/enforce': 'restricted'}
    assert (await api.patch('/api/v1/namespaces/default', {'metadata': {'labels': labels}})).status == 200
    assert await most_at_once(read) <= 4


@pytest.mark.usefixtures('start')
async def test_a_load_of_the_cache_reads_few_large_values_at_once(world, monkeypatch):
    read = calls_by_iteration(monkeypatch, ConvertingStorage, '_seen')
    await world.server.cache.load()
    await asyncio.sleep(0)
    assert await most_at_once([[one for one in calls if '/pods/' in one.key] for calls in read]) < LARGE_PODS


async def test_a_new_role_binding_is_indexed_alone(world, api, monkeypatch):
    indexed = calls_by_iteration(monkeypatch, Rbac, '_binding_changed')
    rbac = Rbac(world.server.cache)
    question = AccessRequest(User('joe'), 'get', '', 'v1', 'pods', '', 'default')
    assert (await rbac.decide(question)).verdict != 'allow'
    binding = {'roleRef': {'kind': 'ClusterRole', 'name': 'view'}, 'subjects': [{'kind': 'User', 'name': 'joe'}]}
    assert (await api.post(f'{RBAC}/rolebindings', {'metadata': {'name': 'joe'}, **binding})).status == 201
    await world.server.cache.fresh()
    indexed.clear()
    assert (await rbac.decide(question)).verdict == 'allow'
    await asyncio.sleep(0)
    assert [entry.obj['metadata']['name'] for calls in indexed for entry in calls] == ['joe']
