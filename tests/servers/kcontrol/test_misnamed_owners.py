"""A reference with its owner's uid and another name or kind counts as dangling, as on Kubernetes.

Those that an earlier release has stored are corrected first.
"""

from unittest.mock import AsyncMock

import orjson
import pytest

from kapi.loops.owners import DRAIN_S, RETRY_S
from kapi.migrations import owners
from kapi.release import record
from kapi.storage.base import StorageFull
from kapi.storage.cache import MASTER_LEASES
from kclient.confirm import are_owners_corrected
from tests.lab.localcluster import workload
from tests.support.kapi.crd.fixtures import definition
from tests.support.kcontrol.memory_api import reference

EARLIER_LEASE = f'{MASTER_LEASES}127.255.0.9:6443'
EARLIER = b'{"metadata":{"name":"127.255.0.9:6443"},"release":"1.37","run":"a","readsCompressed":true}'


async def own(cluster, mistake, name='dependent'):
    """Create an owner, and once the collector has seen it, a dependent whose reference has this mistake."""
    [owner] = await cluster.apply({'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': {'name': 'owner'}})
    await cluster.clock.advance('0.1s')
    metadata = {'name': name, 'ownerReferences': [reference(owner, **mistake)]}
    await cluster.apply({'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': metadata})


@pytest.mark.parametrize('mistake', [{'name': 'other'}, {'kind': 'Secret'}])
async def test_a_dependent_that_misnames_its_owner_is_deleted(cluster, mistake):
    await own(cluster, mistake)
    await cluster.eventually('configmap/dependent', 'deleted')
    assert await cluster.get('configmap/owner')


@pytest.mark.parametrize('mistake', [{}, {'apiVersion': 'a.test/v1', 'kind': 'Unserved'}])
async def test_a_right_reference_and_one_to_an_unserved_kind_keep_their_dependent(cluster, mistake):
    await own(cluster, mistake)
    await cluster.never('configmap/dependent', 'deleted', within='1m')


async def come_from_the_last_release(cluster):
    """Restart the API server as that of a real cluster, beside one of the last release. Returns their store."""
    api = cluster._parts.api
    api.crash()
    api.server.follows_record = True
    await api.server.storage.create(EARLIER_LEASE, EARLIER)
    api.restart()
    await cluster.clock.advance('1m')
    return api.server.storage


async def named_owner(cluster, name='dependent'):
    [named] = (await cluster.get(f'configmap/{name}'))['metadata']['ownerReferences']
    return named['kind'], named['name']


@pytest.mark.parametrize('mistake', [{'name': 'other'}, {'kind': 'Secret'}])
async def test_what_is_stored_until_the_last_earlier_server_has_gone_is_corrected_and_goes_with_its_owner(
    cluster, mistake
):
    storage = await come_from_the_last_release(cluster)
    await own(cluster, mistake)
    await cluster.never('configmap/dependent', 'deleted', within='2m')
    assert not await are_owners_corrected(cluster.client)

    await storage.delete(EARLIER_LEASE)
    await cluster.clock.advance(f'{DRAIN_S - 1}s')
    await own(cluster, mistake, 'late')  # as by a request that was open when its server stopped
    await cluster.clock.advance('2m')
    assert [await named_owner(cluster, name) for name in ('dependent', 'late')] == [('ConfigMap', 'owner')] * 2

    await own(cluster, mistake, 'new')
    await cluster.eventually('configmap/new', 'deleted', within='5s')
    await cluster.delete('configmap/owner')
    await cluster.eventually('configmap/dependent', 'deleted')


@pytest.mark.parametrize(('absence', 'named'), [('1s', 'other'), ('1m', 'owner')], ids=['before the pass', 'after it'])
async def test_an_earlier_server_that_returns_makes_the_pass_due_again(cluster, absence, named):
    storage = await come_from_the_last_release(cluster)
    await own(cluster, {'name': 'other'}, 'first')
    await storage.delete(EARLIER_LEASE)
    await cluster.clock.advance(absence)
    await storage.create(EARLIER_LEASE, EARLIER)
    await cluster.clock.advance('1m')
    assert await named_owner(cluster, 'first') == ('ConfigMap', named)
    await own(cluster, {'name': 'other'})
    await cluster.never('configmap/dependent', 'deleted', within='2m')
    await storage.delete(EARLIER_LEASE)
    await cluster.clock.advance('2m')
    assert await named_owner(cluster) == ('ConfigMap', 'owner')
    assert await are_owners_corrected(cluster.client)


async def test_a_full_store_keeps_the_dependents_until_there_is_room_for_their_correction(cluster, monkeypatch):
    storage = await come_from_the_last_release(cluster)
    await own(cluster, {'name': 'other'})
    update = storage.update

    async def only_leases(key, change, **options):
        if 'leases/' not in key:
            raise StorageFull('database space exceeded')
        return await update(key, change, **options)

    with monkeypatch.context() as full:
        full.setattr(storage, 'update', only_leases)
        await storage.delete(EARLIER_LEASE)
        await cluster.clock.advance('2m')
        assert await named_owner(cluster) == ('ConfigMap', 'other')
        assert not await are_owners_corrected(cluster.client)
    await cluster.clock.advance(f'{RETRY_S}s')
    assert await named_owner(cluster) == ('ConfigMap', 'owner')
    assert await are_owners_corrected(cluster.client)


async def test_a_server_makes_no_pass_that_another_has_finished_and_none_after_a_restart(cluster, monkeypatch):
    storage = await come_from_the_last_release(cluster)
    passes = AsyncMock()
    monkeypatch.setattr(owners, 'correct_all', passes)
    await storage.delete(EARLIER_LEASE)
    await cluster.clock.advance('1s')
    await record.note_owners(storage, are_corrected=True)
    await cluster.clock.advance('1m')
    cluster._parts.api.crash()
    cluster._parts.api.restart()
    await cluster.clock.advance('1m')
    assert await are_owners_corrected(cluster.client)
    passes.assert_not_called()


async def test_the_correction_of_a_workloads_references_replaces_and_restarts_no_pod(cluster):
    async def running():
        found = [*await cluster.list('replicasets'), *await cluster.list('pods')]
        return [(o['metadata']['uid'], o['metadata']['generation'], o['status']) for o in found]

    storage = await come_from_the_last_release(cluster)
    await cluster.apply({'apiVersion': 'apps/v1', 'kind': 'Deployment'} | workload('web', replicas=2))
    await cluster.eventually('deployment/web', 'Available')
    right = {}
    for obj in (*await cluster.list('replicasets'), *await cluster.list('pods')):
        target = f'{obj["kind"]}/{obj["metadata"]["name"]}'
        [right[target]] = obj['metadata']['ownerReferences']
        await cluster.patch(target, {'metadata': {'ownerReferences': [right[target] | {'name': 'other'}]}})
    await cluster.clock.advance('1m')
    before = await running()
    await storage.delete(EARLIER_LEASE)
    await cluster.clock.advance('2m')
    assert len(before) == 3
    assert await running() == before
    for target, named in right.items():
        assert (await cluster.get(target))['metadata']['ownerReferences'] == [named]


async def test_a_custom_resource_is_corrected_as_an_owner_and_as_a_dependent(cluster):
    storage = await come_from_the_last_release(cluster)
    await cluster.apply(definition())
    await cluster.eventually('crd/crontabs.stable.example.com', 'Established')
    tab = {'apiVersion': 'stable.example.com/v1', 'kind': 'CronTab'}
    [owner] = await cluster.apply(tab | {'metadata': {'name': 'owner'}})
    await cluster.clock.advance('1m')
    wrong = reference(owner, apiVersion='v1', kind='Secret')
    await cluster.apply(tab | {'metadata': {'name': 'dependent', 'ownerReferences': [wrong]}, 'spec': {'a': 1}})
    await storage.delete(EARLIER_LEASE)
    await cluster.clock.advance('2m')
    dependent = await cluster.get('crontab/dependent')
    assert (dependent['metadata']['ownerReferences'], dependent['spec']) == ([reference(owner)], {'a': 1})


async def test_a_servers_lease_has_what_the_last_release_reads(cluster):
    [lease] = (await cluster._parts.api.server.storage.list(MASTER_LEASES)).items
    assert orjson.loads(lease.value).keys() >= {'run', 'readsCompressed'}
