"""Restored and orphaned objects where the twin's recordings cannot tell: at a start, with a lagging cache, by date."""

import asyncio
from datetime import timedelta

import pytest

from kcontrol.controllers.daemonset.placement import GENERATION_LABEL
from kcontrol.controllers.endpoints import plan as endpoints
from kcontrol.controllers.endpointslice.plan import MANAGED_LABEL, SERVICE_LABEL
from kcontrol.kinds import CONTROLLERREVISIONS, CRONJOBS, DAEMONSETS, JOBS
from kcontrol.revisions import HASH_LABEL
from kcore.meta.gvk import ENDPOINTS, ENDPOINTSLICES, EVENTS, NODES, PODS, SERVICES
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS as CLAIMS
from kcore.meta.gvk import PERSISTENTVOLUMES as VOLUMES
from kcore.meta.objects import deleting, labels_of, name_of, uid_of
from kcore.meta.times import format_time
from tests.support.kcontrol.user import DISK, SIZE, play
from tests.support.kcontrol.workloads import template, workload

PORTS = {'ports': [{'port': 80}]}
SELECTING = PORTS | {'selector': {'app': 'a'}}
BY_HAND = [{'addresses': [{'ip': '192.0.2.1'}], 'ports': [{'port': 80}]}]
OF_CONTROLLER = {'labels': {endpoints.MANAGED_LABEL: endpoints.MANAGER}}


async def listed(user, resource, **selection):
    return (await user.api.list(resource, 'default', **selection)).items


async def slices_of_web(user):
    return await listed(user, ENDPOINTSLICES, label_selector=f'{SERVICE_LABEL}=web')


@pytest.mark.parametrize('lagging', [None, SERVICES], ids=['in time', 'lagging'])
def test_a_slice_outlives_the_service_that_orphans_it(lagging):
    @play('endpointslice', 'gc')
    async def _(user):
        await user.make(SERVICES, 'web', spec=SELECTING)
        (before,) = await slices_of_web(user)
        if lagging:
            user.hold(lagging)
            await user.delete(SERVICES, 'web', propagation='Orphan')
            # The garbage collector lags too, so this does its work.
            await user.patch(ENDPOINTSLICES, name_of(before), metadata={'ownerReferences': None})
            await user.force_away(SERVICES, 'web')
        else:
            await user.delete(SERVICES, 'web', propagation='Orphan')
        await asyncio.sleep(60)
        assert not await user.get(SERVICES, 'web')
        assert [uid_of(piece) for piece in await slices_of_web(user)] == [uid_of(before)]


@pytest.mark.parametrize('label', [SERVICE_LABEL, MANAGED_LABEL])
@pytest.mark.parametrize(('controller', 'spec'), [('endpointslice', SELECTING), ('endpointslicemirroring', PORTS)])
def test_a_slice_whose_label_is_removed_stays_and_gets_a_successor(controller, spec, label):
    @play(controller)
    async def _(user):
        await user.make(ENDPOINTS, 'web', subsets=BY_HAND)
        await user.make(SERVICES, 'web', spec=spec)
        (old,) = await slices_of_web(user)
        await user.patch(ENDPOINTSLICES, name_of(old), metadata={'labels': {label: None}})
        (new,) = await listed(user, ENDPOINTSLICES, label_selector=f'{SERVICE_LABEL}=web,{MANAGED_LABEL}')
        assert uid_of(new) != uid_of(old)
        assert await user.has(ENDPOINTSLICES, name_of(old))


def test_a_deleted_slice_gets_a_successor_while_a_finalizer_holds_it():
    @play('endpointslice')
    async def _(user):
        await user.make(SERVICES, 'web', spec=SELECTING)
        (old,) = await slices_of_web(user)
        await user.patch(ENDPOINTSLICES, name_of(old), metadata={'finalizers': ['example.com/hold']})
        await user.delete(ENDPOINTSLICES, name_of(old))
        assert sorted(map(deleting, await slices_of_web(user))) == [False, True]


def test_endpoints_go_with_their_service_even_if_the_cache_never_had_them():
    @play('endpoints')
    async def _(user):
        await user.make(SERVICES, 'web', spec=SELECTING)
        user.hold(ENDPOINTS)
        services = user.hold(SERVICES)
        await user.make(SERVICES, 'brief', spec=SELECTING)
        await user.delete(SERVICES, 'brief')
        await user.make(ENDPOINTS, 'brief', OF_CONTROLLER)  # as a pass does that still sees the Service
        services.remove()
        await asyncio.sleep(5)
        assert not await user.get(ENDPOINTS, 'brief')
        assert await user.get(ENDPOINTS, 'web')


@pytest.mark.parametrize(
    ('policy', 'is_kept', 'count'), [('Allow', True, 2), ('Forbid', True, 1), ('Replace', False, 1)]
)
def test_a_cron_job_applies_its_policy_to_an_active_job_that_has_lost_its_owner(policy, is_kept, count):
    @play('cronjob')
    async def _(user):
        job = {'template': template('a', restartPolicy='Never')}
        spec = {'schedule': '@yearly', 'suspend': True, 'concurrencyPolicy': policy, 'jobTemplate': {'spec': job}}
        await user.make(JOBS, 'restored', spec=job)
        await user.make(CRONJOBS, 'c', spec=spec)
        long_ago = format_time(user.plane.env.clock.wall() - timedelta(days=400))
        active = [{'namespace': 'default', 'name': 'restored', 'uid': 'past'}]
        await user.patch(CRONJOBS, 'c', 'status', status={'active': active, 'lastScheduleTime': long_ago})
        await user.patch(CRONJOBS, 'c', spec={'suspend': False})
        assert await user.has(JOBS, 'restored') == is_kept
        assert len(await listed(user, JOBS)) == count


async def daemon_pod(user):
    """Create a DaemonSet, and return its pod. That is younger than the set, because the node is tainted at first."""
    await user.make(NODES, 'n')
    await user.make(DAEMONSETS, 'd', spec=workload('a'))
    await user.patch(NODES, 'n', spec={'taints': None})
    (pod,) = await listed(user, PODS)
    return pod


def test_a_daemon_set_replaces_its_own_old_pod_whose_label_has_the_new_generation():
    """Kubeling 0.1.0 labelled pods with another count."""

    @play('daemonset')
    async def _(user):
        pod = await daemon_pod(user)
        await user.patch(PODS, name_of(pod), metadata={'labels': {GENERATION_LABEL: '2'}})
        await user.patch(DAEMONSETS, 'd', spec={'template': template('a', hostname='new')})
        assert [one['spec'].get('hostname') for one in await listed(user, PODS)] == ['new']


def test_a_daemon_set_keeps_the_pod_of_a_revision_that_it_merges():
    @play('daemonset')
    async def _(user):
        pod = await daemon_pod(user)
        (own,) = await listed(user, CONTROLLERREVISIONS)
        meta = {'labels': labels_of(own) | {HASH_LABEL: 'elsewhere'}}
        await user.make(CONTROLLERREVISIONS, 'restored', meta, data=own['data'], revision=1)
        assert [name_of(one) for one in await listed(user, CONTROLLERREVISIONS)] == ['restored']
        assert [(uid_of(one), labels_of(one)[HASH_LABEL]) for one in await listed(user, PODS)] == [
            (uid_of(pod), 'elsewhere')
        ]


def test_a_claim_is_not_lost_while_the_cache_lacks_the_uid_of_its_interrupted_binding():
    @play('persistentvolumeclaimbinder')
    async def _(user):
        await user.make(VOLUMES, 'v', spec=DISK | {'claimRef': {'namespace': 'default', 'name': 'c'}})
        volumes = user.hold(VOLUMES)
        user.plane.cluster.faults.add(status=500, verb='patch', resource='persistentvolumeclaims/status', count=1)
        await user.make(CLAIMS, 'c', spec=SIZE | {'volumeName': 'v'})
        await asyncio.sleep(5)
        volumes.remove()
        await asyncio.sleep(60)
        assert (await user.get(CLAIMS, 'c'))['status']['phase'] == 'Bound'
        assert 'ClaimMisbound' not in [event['reason'] for event in await listed(user, EVENTS)]
