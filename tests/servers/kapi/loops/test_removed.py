"""The series and caches of a deleted definition or APIService go with it. Time is virtual."""

import asyncio

import pytest

from kapi.loops.removed import PERIOD_S
from kapi.registry.catalog import key_prefix
from kapi.storage.cache import REGISTRY
from kclient.errors import Forbidden
from kcontrol.kinds import RESOURCEQUOTAS
from kcore.meta.gvk import CRDS, Resource
from tests.support.kapi.crd.fixtures import definition
from tests.support.plane import run_virtually

CRONTABS = Resource('stable.example.com', 'v1', 'crontabs', 'CronTab', namespaced=True)
APISERVICES = Resource('apiregistration.k8s.io', 'v1', 'apiservices', 'APIService', namespaced=False)
NAME = 'crontabs.stable.example.com'


async def series_with(api, word):
    async with await api.request('GET', '/metrics') as response:
        return [line for line in (await response.text()).splitlines() if word in line]


async def define(api):
    await api.create(CRDS, definition())
    await asyncio.sleep(1)


async def use_and_delete(api):
    """Define CronTabs, use them and delete the definition. Returns the version of an object that went with it."""
    await define(api)
    made = await api.create(CRONTABS, {'metadata': {'name': 'a', 'namespace': 'default'}})
    assert [event.type async for event in api.watch(CRONTABS, timeout_s=1, bookmarks=False)] == ['ADDED']
    await asyncio.sleep(2 * PERIOD_S)
    assert await series_with(api, CRONTABS.group), 'a served kind keeps its series'
    await api.delete(CRDS, NAME)
    await asyncio.sleep(2 * PERIOD_S)
    return made['metadata']['resourceVersion']


def test_a_deleted_definition_leaves_no_series_and_no_cache():
    @run_virtually
    async def _(plane):
        await use_and_delete(plane.admin)
        assert await series_with(plane.admin, CRONTABS.group) == []
        assert await series_with(plane.admin, 'resource="customresourcedefinitions"')
        assert key_prefix(CRONTABS) not in [resource.prefix for resource in plane.server.cache.under(REGISTRY)]


def test_a_watch_from_before_the_deletion_is_too_old_when_the_definition_returns():
    @run_virtually
    async def _(plane):
        version = await use_and_delete(plane.admin)
        await define(plane.admin)
        events = [event async for event in plane.admin.watch(CRONTABS, resource_version=version, timeout_s=1)]
        assert [(event.type, event.object.get('code')) for event in events] == [('ERROR', 410)]


def test_a_quota_counts_from_zero_when_the_definition_returns():
    @run_virtually
    async def _(plane):
        api = plane.admin
        hard = {f'count/{NAME}': '1'}
        await api.create(RESOURCEQUOTAS, {'metadata': {'name': 'q', 'namespace': 'default'}, 'spec': {'hard': hard}})
        status = {'status': {'hard': hard, 'used': dict.fromkeys(hard, '0')}}
        await api.patch(RESOURCEQUOTAS, 'q', status, 'default', subresource='status')
        for _ in range(2):
            await define(api)
            await api.create(CRONTABS, {'metadata': {'name': 'a', 'namespace': 'default'}})
            with pytest.raises(Forbidden, match='exceeded quota'):
                await api.create(CRONTABS, {'metadata': {'name': 'b', 'namespace': 'default'}})
            await api.delete(CRDS, NAME)
            await asyncio.sleep(4 * PERIOD_S)  # also until the quota's reservation has lapsed


def test_a_deleted_apiservice_leaves_no_series():
    @run_virtually
    async def _(plane):
        service = {'service': {'namespace': 'default', 'name': 'missing'}, 'insecureSkipTLSVerify': True}
        spec = {'group': 'far.example.com', 'version': 'v1', 'groupPriorityMinimum': 1, 'versionPriority': 1}
        await plane.admin.create(APISERVICES, {'metadata': {'name': 'v1.far.example.com'}, 'spec': spec | service})
        await asyncio.sleep(2 * PERIOD_S)
        assert await series_with(plane.admin, 'name="v1.far.example.com",reason="ServiceNotFound"')
        await plane.admin.delete(APISERVICES, 'v1.far.example.com')
        await asyncio.sleep(2 * PERIOD_S)
        assert await series_with(plane.admin, 'far.example.com') == []
