"""The pods whose volumes a restore has taken from a machine that may still run them."""

import copy
from datetime import UTC, datetime

import pytest

from kclient.confirm import read
from kcore.contracts.machines import HOLD_PREFIX
from kcore.meta.gvk import LEASES, NODES, PODS
from kubeling.cluster.archives.backup.relocation import Relocation
from kubeling.cluster.machines import holds

NOW = datetime(2030, 1, 1, tzinfo=UTC)
HOLD = f'{HOLD_PREFIX}km2'


def pod(kind, node='km2', phase='Running'):
    owners = [{'apiVersion': 'apps/v1', 'kind': kind, 'name': 'o', 'uid': 'o', 'controller': True}] if kind else []
    spec = {
        'containers': [{'name': 'c', 'image': 'busybox'}],
        'volumes': [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'data'}}],
        **({'nodeName': node} if node else {}),
    }
    metadata = {'name': 'p', 'namespace': 'default', 'ownerReferences': owners}
    return {'metadata': metadata, 'spec': spec, 'status': {'phase': phase}}


def restored(original):
    """A pod after a restore on km1 has taken its volume from km2; None if it was deleted."""
    objects = {
        'nodes': [{'metadata': {'name': name}} for name in ('km1', 'km2')],
        'persistentvolumes': [
            {'metadata': {'name': 'v'}, 'spec': {'claimRef': {'namespace': 'default', 'name': 'data'}}}
        ],
        'storage.kubeling.dev/localvolumes': [{'metadata': {'name': 'v'}, 'spec': {'nodeName': 'km2'}}],
        'pods': [copy.deepcopy(original)],
    }

    def hold(one, nodes):
        holds.hold(one, nodes, NOW)
        return True

    changes = Relocation({'v'}, 'new', ['km1'], (), hold).changes(
        lambda plural: ((plural, obj) for obj in objects[plural])
    )
    return dict(changes).get('pods', original)


@pytest.mark.parametrize('kind', ['StatefulSet', 'Database'])
def test_a_pod_that_is_replaced_under_its_name_terminates_on_its_machine(kind):
    held = restored(pod(kind))
    assert (held['spec']['nodeName'], held['metadata']['finalizers']) == ('km2', [HOLD])
    assert held['metadata']['deletionGracePeriodSeconds'] > 0
    assert restored(held) == held  # a backup of a restored cluster


@pytest.mark.parametrize('original', [pod('ReplicaSet'), pod('Job'), pod(''), pod('StatefulSet', node='')])
def test_any_other_pod_waits_unscheduled(original):
    held = restored(original)
    assert (held['spec'].get('nodeName'), held['spec']['schedulingGates']) == (None, [{'name': HOLD}])
    assert 'deletionTimestamp' not in held['metadata']


@pytest.mark.parametrize('original', [pod('Job', phase='Succeeded'), pod('StatefulSet', node='km1')])
def test_a_pod_that_no_other_machine_runs_stays_as_it_is(original):
    assert restored(original) == original


@pytest.fixture
async def km2(cluster):
    """A node that does not answer, and its Lease."""
    await cluster.client.create(NODES, {'metadata': {'name': 'km2'}})
    lease = {
        'metadata': {'name': 'km2', 'namespace': 'kube-node-lease'},
        'spec': {'renewTime': '2029-01-01T00:00:00.000000Z'},
    }
    return await cluster.client.create(LEASES, lease)


async def is_held_after(cluster, releaser, seconds):
    await releaser.release_due()
    await cluster.clock.advance(seconds)
    await releaser.release_due()
    found = await read(cluster.client, PODS, 'p', 'default')
    return found is not None and HOLD in str(found['metadata'].get('finalizers')) + str(found['spec'])


def unowned(held):
    """Without the owner, whose absence would have the pod collected, and without what only the API may set."""
    metadata = {key: held['metadata'].get(key) for key in ('name', 'namespace', 'labels', 'finalizers')}
    return held | {'metadata': metadata}


async def test_a_gate_opens_a_while_after_the_machine_has_answered(cluster, km2):
    await cluster.client.create(PODS, unowned(restored(pod('ReplicaSet'))))
    releaser = holds.Releaser(cluster.client)
    assert await is_held_after(cluster, releaser, 2 * holds.LISTED_S)
    await cluster.client.update(LEASES, km2 | {'spec': {'renewTime': '2030-01-01T00:00:00.000000Z'}})
    assert await is_held_after(cluster, releaser, holds.LISTED_S - 5)
    assert not await is_held_after(cluster, releaser, 5)


async def test_a_finalizer_goes_after_the_machine_has_ended_the_pod(cluster, km2):
    await cluster.client.create(PODS, unowned(restored(pod('StatefulSet'))))
    releaser = holds.Releaser(cluster.client)
    assert await is_held_after(cluster, releaser, 2 * holds.LISTED_S)
    await cluster.client.patch(PODS, 'p', {'status': {'phase': 'Failed'}}, 'default', subresource='status')
    assert await is_held_after(cluster, releaser, holds.STOPPED_S - 1)
    assert not await is_held_after(cluster, releaser, 1)


@pytest.mark.parametrize('kind', ['StatefulSet', 'ReplicaSet'])
async def test_the_removal_of_the_machine_releases_its_pods(cluster, km2, kind):
    await cluster.client.create(PODS, unowned(restored(pod(kind))))
    await cluster.client.delete(NODES, 'km2')
    assert not await is_held_after(cluster, holds.Releaser(cluster.client), 0)
