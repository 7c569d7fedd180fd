"""A pod needs the `default` ServiceAccount of its namespace, and waits a moment for the controller that makes it."""

import asyncio

import pytest

from kclient.errors import Forbidden
from kcore.meta.gvk import NAMESPACES, PODS, SERVICEACCOUNTS
from tests.support.plane import run_virtually

POD = {'metadata': {'name': 'p', 'namespace': 'new'}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}]}}


def account(namespace, **fields):
    return {'metadata': {'name': 'default', 'namespace': namespace}, **fields}


def test_a_pod_waits_for_the_account_and_gets_its_settings_or_is_refused():
    async def scenario(plane):
        await plane.admin.create(SERVICEACCOUNTS, account('kube-system'))
        await plane.admin.create(NAMESPACES, {'metadata': {'name': 'new'}})
        with pytest.raises(Forbidden, match='service account new/default: serviceaccount "default" not found'):
            await plane.admin.create(PODS, POD)
        creating = plane.start(plane.admin.create(PODS, POD))
        await asyncio.sleep(1)
        assert not creating.done()
        await plane.admin.create(SERVICEACCOUNTS, account('new', automountServiceAccountToken=False))
        async with asyncio.timeout(0.5):
            assert 'volumes' not in (await creating)['spec']

    run_virtually(scenario)


def test_an_api_server_without_the_controller_admits_the_pod():
    async def scenario(plane):
        await plane.admin.create(NAMESPACES, {'metadata': {'name': 'new'}})
        assert (await plane.admin.create(PODS, POD))['spec']['serviceAccountName'] == 'default'

    run_virtually(scenario)
