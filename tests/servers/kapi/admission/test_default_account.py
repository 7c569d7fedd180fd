"""A pod needs the `default` ServiceAccount of its namespace, and waits a moment for the controller that makes it."""

import asyncio

import pytest

from kapi.admission.plugins import service_account
from kapi.config import ApiConfig
from kclient.errors import Forbidden
from kcore.meta.gvk import NAMESPACES, PODS, SERVICEACCOUNTS
from kubeling.testing import Cluster

POD = {'metadata': {'name': 'p', 'namespace': 'new'}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}]}}


def account(namespace, **fields):
    return {'metadata': {'name': 'default', 'namespace': namespace}, **fields}


@pytest.mark.kubeling
async def test_a_pod_waits_for_the_account_and_gets_its_settings_or_is_refused():
    async with Cluster(nodes=0, controllers=[], settings={'api': {'require_default_account': True}}) as cluster:
        client = cluster.client
        await client.create(NAMESPACES, {'metadata': {'name': 'new'}})
        with pytest.raises(Forbidden, match='service account new/default: serviceaccount "default" not found'):
            await client.create(PODS, POD)
        async with asyncio.TaskGroup() as group:
            creating = group.create_task(client.create(PODS, POD))
            await asyncio.sleep(1)
            assert not creating.done()
            await client.create(SERVICEACCOUNTS, account('new', automountServiceAccountToken=False))
            async with asyncio.timeout(0.5):
                assert 'volumes' not in (await creating)['spec']


async def test_an_api_server_without_controllers_refuses_the_pod(serve, monkeypatch):
    monkeypatch.setattr(service_account, 'DEFAULT_WAIT_S', 0)
    async with serve(require_default_account=ApiConfig.model_fields['require_default_account'].default) as world:
        api = await world.user('admin', 'system:masters')
        await api.post('/api/v1/namespaces', {'metadata': {'name': 'new'}})
        refused = await api.post('/api/v1/namespaces/new/pods', POD)
    assert refused.status == 403
    assert 'serviceaccount "default" not found' in refused.json['message']


@pytest.mark.kubeling
@pytest.mark.parametrize(('controllers', 'is_required'), [(['*'], True), (['*', '-serviceaccount'], False)])
async def test_a_test_that_turns_the_controller_off_needs_no_account(controllers, is_required):
    async with Cluster(nodes=0, controllers=controllers) as cluster:
        assert cluster._parts.api.server.config.require_default_account is is_required
        await cluster.client.create(NAMESPACES, {'metadata': {'name': 'new'}})
        assert (await cluster.client.create(PODS, POD))['spec']['serviceAccountName'] == 'default'
