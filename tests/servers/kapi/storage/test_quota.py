"""At the store's quota, deletions still take all their steps, and nothing else is written."""

import pytest

from kapi.storage.urls import open_storage
from tests.lab.waiting import until
from tests.support.kstore.fixtures import LocalStores

CORE = '/api/v1/namespaces/default'
LEASES = '/apis/coordination.k8s.io/v1/namespaces/default/leases'
POD = {'nodeName': 'n', 'containers': [{'name': 'a', 'image': 'i'}]}


@pytest.fixture
async def full(serve, env, tmp_path):
    """A client of a server with a running pod, a held ConfigMap and a Lease, whose store then reached its quota."""
    store = LocalStores(env, tmp_path, 1)
    await store.start(quota_mb=2)
    try:
        async with serve(open_storage(f'kstore://{store.addresses[1]}', env)) as world:
            api = await world.user('admin', 'system:masters')
            await api.post(f'{CORE}/pods', {'metadata': {'name': 'p'}, 'spec': POD})
            await api.post(f'{CORE}/configmaps', {'metadata': {'name': 's', 'finalizers': ['a.b/c', 'a.b/d']}})
            await api.post(LEASES, {'metadata': {'name': 'l'}})
            large = {'metadata': {'generateName': 'large-'}, 'data': {'a': 'x' * 900_000}}
            await until(lambda: api.post(f'{CORE}/configmaps', large), lambda reply: 'quota' in reply.text)
            yield api
    finally:
        await store.close()


async def test_a_pod_and_an_object_with_finalizers_can_be_deleted(full):
    assert 'quota' in (await full.patch(f'{CORE}/pods/p', {'metadata': {'labels': {'deletionTimestamp': ''}}})).text
    assert (await full.patch(f'{LEASES}/l', {'spec': {'holderIdentity': 'a'}})).status == 200
    assert (await full.delete(f'{CORE}/pods/p')).json['metadata']['deletionGracePeriodSeconds'] == 30
    assert (await full.patch(f'{CORE}/pods/p/status', {'status': {'phase': 'Failed'}})).status == 200
    await full.delete(f'{CORE}/pods/p?gracePeriodSeconds=0')
    await full.delete(f'{CORE}/configmaps/s')
    for finalizers in (['a.b/d'], None):
        assert (await full.patch(f'{CORE}/configmaps/s', {'metadata': {'finalizers': finalizers}})).status == 200
    assert [(await full.get(f'{CORE}/{path}')).status for path in ('pods/p', 'configmaps/s')] == [404, 404]


@pytest.fixture
def no_reserve(monkeypatch):
    monkeypatch.setattr('kstore.member.space.RESERVE_BYTES', 0)


async def test_the_reserve_has_an_end(no_reserve, full):
    assert 'quota' in (await full.delete(f'{CORE}/pods/p')).text
