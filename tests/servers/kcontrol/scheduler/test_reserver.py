"""The scheduler's writes to claims, against the API server in virtual time."""

from functools import partial

import pytest

from kclient.errors import Conflict
from kcore.meta.devices import CLAIM_FINALIZER, RESOURCECLAIMS, results_of
from kcore.meta.objects import get_condition, name_of
from kubeling.testing import Cluster
from tests.support.devices import DRIVER, claim, device, device_class, device_request, device_slice, gpus, using

pytestmark = pytest.mark.kubeling

LATE = device('g0', {'bindingConditions': ['Attached'], 'bindingFailureConditions': ['Broken']})
ONLY = {'driver': DRIVER, 'pool': 'node-1', 'device': 'g0'}
ANOTHER = {'apiGroup': 'example.com', 'resource': 'tasks', 'name': 'another', 'uid': 'another'}


def pod(name, container=None, **spec):
    containers = [{'name': 'c', 'image': 'x', **(container or {})}]
    return {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': name}, 'spec': {'containers': containers, **spec}}


@pytest.fixture
async def cluster():
    async with Cluster(nodes=1, seed=1) as made:
        await made.apply(device_class(extendedResourceName='x.io/gpu'))
        yield made


async def add(cluster, *objects, wait='3s'):
    await cluster.apply(*objects)
    await cluster.clock.advance(wait)


async def holders(cluster):
    return [name_of(one) for one in await cluster.list('resourceclaims') if results_of(one)]


async def said(cluster):
    failures = [e for e in await cluster.list('events') if e['reason'] == 'FailedScheduling']
    return [e['message'] for e in sorted(failures, key=lambda e: e['eventTime'])]


async def test_a_device_is_not_given_again_while_the_answer_to_its_allocation_is_lost(cluster):
    await add(cluster, device_slice(gpus(1), 'node-1'), claim('a', device_request()), claim('b', device_request()))
    await add(cluster, pod('first', **using('missing')))
    cluster.faults.add(resource='resourceclaims/status', status=504, applied=True, count=1)
    cluster.faults.add(resource='resourceclaims', watch='delay', delay='5s')
    await add(cluster, pod('a', **using('a')), pod('b', **using('b')), wait='60s')
    assert await holders(cluster) == ['a']
    assert [name_of(one) for one in await cluster.list('pods') if one['spec'].get('nodeName')] == ['a']


async def test_an_allocation_that_an_earlier_leader_has_sent_cannot_arrive_any_more(cluster):
    begun = claim('old', device_request())
    begun['metadata']['finalizers'] = [CLAIM_FINALIZER]
    await add(cluster, device_slice(gpus(1), 'node-1'), begun, claim('new', device_request()))
    version = (await cluster.get('resourceclaim/old'))['metadata']['resourceVersion']
    await add(cluster, pod('new', **using('new')))
    allocation = {'devices': {'results': [{'request': 'r0', **ONLY}]}}
    delayed = {'metadata': {'resourceVersion': version}, 'status': {'allocation': allocation}}
    with pytest.raises(Conflict):
        await cluster.client.patch(RESOURCECLAIMS, 'old', delayed, 'default', subresource='status')
    assert await holders(cluster) == ['new']


async def report(cluster, kind):
    condition = {
        'type': kind,
        'status': 'True',
        'reason': 'R',
        'message': 'm',
        'lastTransitionTime': '2026-01-01T00:00:00Z',
    }
    status = {'status': {'devices': [{**ONLY, 'conditions': [condition]}]}}
    await cluster.client.patch(RESOURCECLAIMS, 'c', status, 'default', subresource='status')
    await cluster.clock.advance('5s')


async def test_a_pod_is_nominated_until_its_device_is_attached_and_starts_over_after_a_failure(cluster):
    await add(cluster, device_slice([LATE], 'node-1'), claim('c', device_request()), pod('p', **using('c')))
    waiting = await cluster.get('pod/p')
    assert (waiting['status']['nominatedNodeName'], waiting['spec'].get('nodeName')) == ('node-1', None)
    await report(cluster, 'Broken')
    failed, released = await said(cluster)
    assert failed == 'running PreBind plugin "DynamicResources": device binding failed: claim=c, reason=R, message="m"'
    assert 'deallocation of ResourceClaim completed' in released
    await cluster.clock.advance('10s')
    assert get_condition(await cluster.get('pod/p'), 'PodScheduled')['observedGeneration'] == 1
    await report(cluster, 'Attached')
    assert (await cluster.get('pod/p'))['spec']['nodeName'] == 'node-1'


async def test_a_device_that_is_not_attached_in_time_is_released(cluster):
    await add(
        cluster, device_slice([LATE], 'node-1'), claim('c', device_request()), pod('p', **using('c')), wait='599s'
    )
    assert await said(cluster) == []
    await cluster.clock.advance('5s')
    assert [('device binding timeout' in one, 'deallocation' in one) for one in await said(cluster)] == [
        (True, False),
        (False, True),
    ]


async def test_the_claim_of_an_extended_resource_is_made_anew_after_a_refused_binding(cluster):
    cluster.faults.add(resource='pods/binding', status=403, count=1)
    await add(
        cluster, device_slice(gpus(1), 'node-1'), pod('p', {'resources': {'limits': {'x.io/gpu': '1'}}}), wait='10s'
    )
    bound = await cluster.get('pod/p')
    [made] = await cluster.list('resourceclaims')
    assert bound['spec']['nodeName'] == 'node-1'
    assert bound['status']['extendedResourceClaimStatus'] == {
        'resourceClaimName': name_of(made),
        'requestMappings': [{'containerName': 'c', 'resourceName': 'x.io/gpu', 'requestName': 'container-0-request-0'}],
    }


async def test_a_pod_names_its_node_while_a_volume_is_made_and_survives_a_newer_status_of_the_claim(cluster):
    slow = {'apiVersion': 'storage.k8s.io/v1', 'kind': 'StorageClass', 'metadata': {'name': 'slow'}}
    slow |= {'provisioner': 'example.com/slow', 'volumeBindingMode': 'WaitForFirstConsumer'}
    spec = {'storageClassName': 'slow', 'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1'}}}
    await add(
        cluster, slow, {'apiVersion': 'v1', 'kind': 'PersistentVolumeClaim', 'metadata': {'name': 'c'}, 'spec': spec}
    )
    cluster.faults.add(
        resource='persistentvolumeclaims', verb='patch', user_agent='kubeling-scheduler', delay='1s', count=1
    )
    await add(cluster, pod('p', volumes=[{'name': 'v', 'persistentVolumeClaim': {'claimName': 'c'}}]))
    assert (await cluster.get('pod/p'))['status']['nominatedNodeName'] == 'node-1'
    assert await said(cluster) == []


async def reserve_for_another(cluster):
    """Add a consumer to the claim `c`."""
    consumers = (await cluster.get('resourceclaim/c'))['status'].get('reservedFor', [])
    status = {'status': {'reservedFor': [*consumers, ANOTHER]}}
    await cluster.client.patch(RESOURCECLAIMS, 'c', status, 'default', subresource='status')


@pytest.mark.parametrize('writes_before', [0, 1], ids=['end of the reservation', 'deallocation'])
async def test_a_device_stays_with_a_consumer_that_has_come_just_before_its_release(cluster, writes_before):
    await add(cluster, device_slice([LATE], 'node-1'), claim('c', device_request()), pod('p', **using('c')))
    race = cluster.faults.add(
        resource='resourceclaims/status',
        user_agent='kubeling-scheduler',
        skip=writes_before,
        count=1,
        then=lambda: reserve_for_another(cluster),
    )
    await report(cluster, 'Broken')
    assert race.injected
    assert await holders(cluster) == ['c']
    assert (await cluster.get('resourceclaim/c'))['status']['reservedFor'] == [ANOTHER]


async def test_a_claim_that_has_taken_the_name_of_an_extended_resources_claim_is_not_deleted(cluster):
    taken = []

    async def replace():
        [name] = map(name_of, await cluster.list('resourceclaims'))
        await cluster.client.delete(RESOURCECLAIMS, name, 'default')
        taken.append(await cluster.client.create(RESOURCECLAIMS, claim(name, device_request())))

    cluster.faults.add(resource='pods/binding', status=403, count=1)
    cluster.faults.add(verb='delete', resource='resourceclaims', user_agent='kubeling-scheduler', count=1, then=replace)
    await add(cluster, device_slice(gpus(1), 'node-1'), pod('p', {'resources': {'limits': {'x.io/gpu': '1'}}}))
    assert await cluster.get(f'resourceclaim/{name_of(taken[0])}') == taken[0]


async def test_a_pod_keeps_its_device_while_the_outcome_of_its_binding_is_unknown(cluster):
    await add(cluster, device_slice(gpus(1), 'node-1'), claim('c', device_request()))
    hold_pods = partial(cluster.faults.add, resource='pods', watch='hold')
    cluster.faults.add(resource='pods/binding', count=1, then=hold_pods)
    cluster.faults.add(resource='pods/binding', status=504, applied=True)
    reads = cluster.faults.add(verb='get', resource='pods', status=500, count=3, user_agent='kubeling-scheduler')
    await add(cluster, pod('p', **using('c')))
    assert reads.injected == 3
    assert [one['name'] for one in (await cluster.get('resourceclaim/c'))['status']['reservedFor']] == ['p']
