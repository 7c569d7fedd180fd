"""A server that shares its port obeys the writes of the others at once, however far its watch of the store lags."""

import asyncio
from types import SimpleNamespace

import pytest

from kapi.server import siblings
from kapi.storage.base import StorageUnavailable
from tests.support.kapi.storage.lagging import Lagging

CORE = '/api/v1/namespaces/default'
BINDINGS = '/apis/rbac.authorization.k8s.io/v1/clusterrolebindings'
NAMED = {'metadata': {'name': 'a'}}
BINDING = NAMED | {
    'roleRef': {'apiGroup': 'rbac.authorization.k8s.io', 'kind': 'ClusterRole', 'name': 'cluster-admin'},
    'subjects': [{'kind': 'User', 'name': 'ann'}],
}


@pytest.fixture
async def sibling(serve, world):
    """A second server on the store of `world`."""
    store = Lagging(world.server.storage)
    async with serve(store) as second:
        second.server.config = second.config.model_copy(update={'permit_port_sharing': True})
        yield SimpleNamespace(store=store, user=second.user, api=await second.user('admin', 'system:masters'))


async def test_a_right_is_granted_and_revoked_at_once(api, sibling):
    ann = await sibling.user('ann')
    await api.post(BINDINGS, BINDING)
    assert (await ann.get(CORE)).status == 200
    await api.delete(f'{BINDINGS}/a')
    assert (await ann.get(CORE)).status == 403


async def test_the_token_of_a_deleted_service_account_is_refused_at_once(api, sibling):
    await api.post(f'{CORE}/serviceaccounts', NAMED)
    token = (await sibling.api.post(f'{CORE}/serviceaccounts/a/token', {'spec': {}})).json['status']['token']
    headers = {'Authorization': f'Bearer {token}'}
    client = await sibling.user()
    assert (await client.get('/api', headers=headers)).status == 200
    await api.delete(f'{CORE}/serviceaccounts/a')
    assert (await client.get('/api', headers=headers)).status == 401


async def test_a_new_quota_holds_at_once(api, sibling):
    await api.post(f'{CORE}/resourcequotas', NAMED | {'spec': {'hard': {'configmaps': '0'}}})
    assert 'exceeded quota' in (await sibling.api.post(f'{CORE}/configmaps', NAMED)).text


async def test_a_deleted_namespace_takes_no_further_object(api, sibling):
    await api.post('/api/v1/namespaces', NAMED)
    assert (await sibling.api.get('/api/v1/namespaces/a')).status == 200
    await api.delete('/api/v1/namespaces/a')
    assert 'is being terminated' in (await sibling.api.post('/api/v1/namespaces/a/configmaps', NAMED)).text


async def test_a_new_webhook_is_called_at_once(api, sibling):
    webhook = {
        'name': 'a.example.com',
        'clientConfig': {'service': {'namespace': 'default', 'name': 'missing'}},
        'rules': [{'apiGroups': [''], 'apiVersions': ['v1'], 'operations': ['CREATE'], 'resources': ['configmaps']}],
        'sideEffects': 'None',
        'admissionReviewVersions': ['v1'],
    }
    configurations = '/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations'
    await api.post(configurations, NAMED | {'webhooks': [webhook]})
    assert 'failed calling webhook' in (await sibling.api.post(f'{CORE}/configmaps', NAMED)).text


async def test_a_get_asks_the_store_once_and_a_probe_not_at_all(sibling):
    sibling.store.questions = 0
    await sibling.api.get('/livez')
    assert sibling.store.questions == 0
    await sibling.api.get(CORE)
    assert sibling.store.questions == 1


async def test_without_a_store_only_reads_that_allow_old_objects_are_served(sibling, monkeypatch):
    async def refuse():
        raise StorageUnavailable('no quorum')

    sibling.store.current_revision = refuse
    assert (await sibling.api.get(CORE)).status == 503
    assert (await sibling.api.get(f'{CORE}?resourceVersion=0')).status == 200
    monkeypatch.setattr(siblings, 'REFRESH_S', 0.01)
    sibling.store.current_revision = asyncio.Event().wait
    assert (await sibling.api.get(f'{CORE}?resourceVersion=0')).status == 200
