"""A controller takes no step that cannot be undone on the word of a cache that lags, or of a failed read.

Each test holds one watch of the manager, takes away the reason for a step, and then lets the step become due.
"""

import asyncio
from datetime import timedelta

import pytest

from kclient.confirm import read
from kcontrol.kinds import CRONJOBS, JOBS, STATEFULSETS
from kcore.meta.gvk import (
    CONFIGMAPS,
    CRDS,
    EVENTS,
    NAMESPACES,
    NODES,
    PODS,
    REPLICASETS,
    SECRETS,
    SERVICECIDRS,
    SERVICES,
    Resource,
)
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS as CLAIMS
from kcore.meta.gvk import PERSISTENTVOLUMES as VOLUMES
from kcore.meta.objects import name_of, owner_ref, uid_of
from kcore.meta.times import format_time
from tests.support.hush import hushed
from tests.support.kcontrol.user import DISK, OUT_OF_SERVICE, SIZE, play
from tests.support.kcontrol.workloads import CONTAINERS, template, workload


def reference(claim):
    return {'namespace': 'default', 'name': name_of(claim), 'uid': uid_of(claim)}


def test_a_volume_is_not_released_while_the_cache_has_the_predecessor_of_its_claim():
    @play('persistentvolumebinder')
    async def _(user):
        await user.make(CLAIMS, 'c', spec=SIZE)
        await user.delete(CLAIMS, 'c')
        user.hold(CLAIMS)
        await user.force_away(CLAIMS, 'c')
        claim = await user.make(CLAIMS, 'c', spec=SIZE)
        await user.make(VOLUMES, 'v', spec=DISK | {'claimRef': reference(claim)})
        assert (await user.get(VOLUMES, 'v'))['status']['phase'] == 'Bound'


def test_a_released_volume_is_not_recycled_after_it_got_a_claim_that_the_cache_lacks():
    @play('volumerecycler', 'persistentvolumebinder')
    async def _(user):
        await user.make(VOLUMES, 'v', spec=DISK | {'claimRef': {'namespace': 'default', 'name': 'c', 'uid': 'old'}})
        user.hold(CLAIMS)
        claim = await user.make(CLAIMS, 'c', spec=SIZE)
        await user.patch(VOLUMES, 'v', spec={'claimRef': reference(claim), 'persistentVolumeReclaimPolicy': 'Recycle'})
        assert not await user.get(PODS, 'recycler-for-v')
        assert (await user.get(VOLUMES, 'v'))['status']['phase'] == 'Bound'


@pytest.mark.parametrize('has_successor', [False, True])
def test_a_volume_is_recycled_only_after_the_pod_that_outlived_its_claim(has_successor):
    @play('volumerecycler', 'persistentvolumebinder')
    async def _(user):
        claim = await user.make(CLAIMS, 'c', spec=SIZE)
        await user.make(
            VOLUMES, 'v', spec=DISK | {'claimRef': reference(claim), 'persistentVolumeReclaimPolicy': 'Recycle'}
        )
        await user.pod('user', volumes=[{'name': 'data', 'persistentVolumeClaim': {'claimName': 'c'}}])
        running = {'phase': 'Running', 'startTime': format_time(user.plane.env.clock.wall())}
        await user.patch(PODS, 'user', 'status', status=running)
        await user.delete(CLAIMS, 'c')
        await user.force_away(CLAIMS, 'c')
        if has_successor:
            await user.make(CLAIMS, 'c', spec=SIZE | {'volumeName': 'other'})
        await asyncio.sleep(30)
        assert not await user.get(PODS, 'recycler-for-v')
        assert 'Volume is used by pods: default/user' in [one['message'] for one in await user.api.list(EVENTS)]
        await user.patch(PODS, 'user', 'status', status={'phase': 'Succeeded'})
        await asyncio.sleep(10)
        assert await user.get(PODS, 'recycler-for-v')


def test_a_hand_made_local_volume_has_no_recycler():
    @play('persistentvolumebinder')
    async def _(user):
        term = {'matchExpressions': [{'key': 'disk', 'operator': 'Exists'}]}
        spec = DISK | {
            'nfs': None,
            'local': {'path': '/a'},
            'nodeAffinity': {'required': {'nodeSelectorTerms': [term]}},
        }
        spec |= {'claimRef': {'namespace': 'default', 'name': 'c', 'uid': 'old'}}
        await user.make(VOLUMES, 'v', spec=spec | {'persistentVolumeReclaimPolicy': 'Recycle'})
        status = (await user.get(VOLUMES, 'v'))['status']
        assert (status['phase'], status['message']) == ('Failed', 'No recycler plugin found for the volume!')


def test_a_namespace_that_was_made_anew_keeps_its_objects_while_the_cache_has_the_deleted_one():
    @play('namespace')
    async def _(user):
        await user.make(NAMESPACES, 'team')
        await user.make(CONFIGMAPS, 'stuck', {'namespace': 'team', 'finalizers': ['example.com/f']})
        await user.delete(NAMESPACES, 'team')
        await asyncio.sleep(20)
        user.hold(NAMESPACES)
        await user.api.patch(CONFIGMAPS, 'stuck', {'metadata': {'finalizers': None}}, 'team')
        old = await user.api.get(NAMESPACES, 'team')
        await user.api.update(NAMESPACES, old | {'spec': {}}, subresource='finalize')
        await user.api.create(NAMESPACES, {'metadata': {'name': 'team'}})
        await user.make(CONFIGMAPS, 'new', {'namespace': 'team'})
        await asyncio.sleep(30)
        assert await read(user.api, CONFIGMAPS, 'new', 'team')


@pytest.mark.parametrize(('verb', 'is_deleted'), [('deletecollection', True), ('list', False)])
def test_a_namespace_leaves_no_object_behind_when_a_request_gets_404(verb, is_deleted):
    @play('namespace')
    async def _(user):
        await user.make(NAMESPACES, 'team')
        await user.make(CONFIGMAPS, 'a', {'namespace': 'team'})
        user.fail(verb, CONFIGMAPS, 404)
        await user.delete(NAMESPACES, 'team')
        await asyncio.sleep(30)
        left = await read(user.api, CONFIGMAPS, 'a', 'team'), await user.get(NAMESPACES, 'team')
        assert [one is None for one in left] == [is_deleted, is_deleted]


def test_an_orphan_that_the_cache_lacks_outlives_its_owner():
    @play('gc')
    async def _(user):
        owner = await user.make(CONFIGMAPS, 'owner')
        with user.hold(SECRETS):
            await user.make(SECRETS, 'kept', {'ownerReferences': [owner_ref(owner, CONFIGMAPS)]})
            await user.delete(CONFIGMAPS, 'owner', propagation='Orphan')
            assert not await user.get(CONFIGMAPS, 'owner')
        await asyncio.sleep(30)
        assert 'ownerReferences' not in (await user.get(SECRETS, 'kept'))['metadata']


def test_an_owner_waits_to_orphan_its_dependents_while_a_kind_cannot_be_listed():
    @play('gc')
    async def _(user):
        await user.make(CONFIGMAPS, 'owner')
        with user.fail('list', SECRETS, 500):
            await user.delete(CONFIGMAPS, 'owner', propagation='Orphan')
            await asyncio.sleep(10)
            assert await user.get(CONFIGMAPS, 'owner')
        assert 'OrphaningBlocked' in [one['reason'] for one in await user.api.list(EVENTS)]
        await asyncio.sleep(60)
        assert not await user.get(CONFIGMAPS, 'owner')


def test_an_owner_does_not_count_as_absent_because_a_server_does_not_serve_its_kind():
    widgets = Resource('example.com', 'v1', 'widgets', 'Widget')
    version = {'name': 'v1', 'served': True, 'storage': True, 'schema': {'openAPIV3Schema': {'type': 'object'}}}
    spec = {'group': 'example.com', 'scope': 'Namespaced', 'names': {'plural': 'widgets', 'kind': 'Widget'}}

    @play('gc')
    async def _(user):
        await user.make(CRDS, 'widgets.example.com', spec=spec | {'versions': [version]})
        with user.hold(CRDS), user.hold(widgets):
            owner = await user.make(widgets, 'owner')
            await user.patch(CRDS, 'widgets.example.com', spec={'versions': [version | {'served': False}]})
            await user.make(SECRETS, 'kept', {'ownerReferences': [owner_ref(owner, widgets)]})
            assert await user.has(SECRETS, 'kept')


def test_a_pod_is_not_forced_away_from_a_node_that_is_in_service_again():
    @play('podgc')
    async def _(user):
        await user.make(NODES, 'n', spec={'taints': [OUT_OF_SERVICE]})
        await user.pod('db-0')
        user.hold(NODES)
        await user.patch(NODES, 'n', spec={'taints': None})
        await user.delete(PODS, 'db-0')
        await asyncio.sleep(60)
        assert await user.get(PODS, 'db-0')


@pytest.mark.parametrize('held', [NODES, PODS], ids=str)
def test_a_pod_is_not_evicted_for_a_taint_that_is_gone_or_tolerated(held):
    @play('tainteviction')
    async def _(user):
        await user.make(NODES, 'n', spec={'taints': [OUT_OF_SERVICE]})
        pod = await user.pod('p', tolerations=[OUT_OF_SERVICE | {'operator': 'Exists', 'tolerationSeconds': 20}])
        user.hold(held)
        if held == NODES:
            await user.patch(NODES, 'n', spec={'taints': None})
        else:
            longer = [one | {'tolerationSeconds': 3600} for one in pod['spec']['tolerations']]
            await user.patch(PODS, 'p', spec={'tolerations': longer})
        await asyncio.sleep(60)
        assert await user.has(PODS, 'p')


def test_a_job_stays_after_its_time_to_live_was_raised():
    @play('job')
    async def _(user):
        spec = {'template': template('a', restartPolicy='Never'), 'completions': 0, 'ttlSecondsAfterFinished': 20}
        await user.make(JOBS, 'j', spec=spec)
        with user.hold(JOBS):
            await user.patch(JOBS, 'j', spec={'ttlSecondsAfterFinished': 100})
            await asyncio.sleep(60)
            assert await user.has(JOBS, 'j')
        await asyncio.sleep(60)
        assert not await user.has(JOBS, 'j')


def test_a_suspended_cronjob_starts_no_job():
    @play('cronjob')
    async def _(user):
        job = {'spec': {'template': template('a', restartPolicy='Never')}}
        await user.make(CRONJOBS, 'c', spec={'schedule': '*/5 * * * *', 'jobTemplate': job})
        user.hold(CRONJOBS)
        await user.patch(CRONJOBS, 'c', spec={'suspend': True})
        await asyncio.sleep(400)
        assert not (await user.api.list(JOBS)).items


def test_a_bootstrap_token_stays_after_its_expiration_was_put_off():
    @play('token-cleaner')
    async def _(user):
        def expiring(seconds):
            return {'expiration': format_time(user.plane.env.clock.wall() + timedelta(seconds=seconds))}

        name = 'bootstrap-token-abcdef'
        token = {'token-id': 'abcdef', 'token-secret': hushed('012345'), **expiring(20)}
        await user.make(
            SECRETS, name, {'namespace': 'kube-system'}, type='bootstrap.kubernetes.io/token', stringData=token
        )
        user.hold(SECRETS)
        await user.api.patch(SECRETS, name, {'stringData': expiring(3600)}, 'kube-system')
        await asyncio.sleep(600)
        assert await read(user.api, SECRETS, name, 'kube-system')


def test_a_pod_that_was_taken_out_of_its_replica_set_is_not_scaled_away():
    @play('replicaset')
    async def _(user):
        await user.make(REPLICASETS, 'r', spec=workload('a', replicas=1))
        (pod,) = await user.api.list(PODS)
        user.hold(PODS)
        await user.patch(PODS, name_of(pod), metadata={'labels': {'app': 'quarantine'}})
        await user.patch(REPLICASETS, 'r', spec={'replicas': 0})
        assert await user.has(PODS, name_of(pod))


def test_a_pod_is_not_deleted_for_a_number_of_replicas_that_was_raised():
    @play('replicaset')
    async def _(user):
        await user.make(REPLICASETS, 'r', spec=workload('a', replicas=0))
        user.hold(REPLICASETS)
        owner = await user.get(REPLICASETS, 'r')
        await user.patch(REPLICASETS, 'r', spec={'replicas': 1})
        meta = {'labels': {'app': 'a'}, 'ownerReferences': [owner_ref(owner, REPLICASETS)]}
        await user.make(PODS, 'p', meta, spec={'containers': CONTAINERS})
        assert await user.has(PODS, 'p')


def test_a_retained_claim_loses_an_owner_that_the_cache_lacks_before_its_pod_is_scaled_away():
    @play('statefulset')
    async def _(user):
        claims = [{'metadata': {'name': 'data'}, 'spec': SIZE}]
        await user.make(STATEFULSETS, 'db', spec=workload('a', replicas=1, volumeClaimTemplates=claims))
        user.hold(CLAIMS)
        owners = [owner_ref(await user.get(PODS, 'db-0'), PODS)]
        await user.patch(CLAIMS, 'data-db-0', metadata={'ownerReferences': owners})
        await user.patch(STATEFULSETS, 'db', spec={'replicas': 0})
        assert not await user.has(PODS, 'db-0')
        assert 'ownerReferences' not in (await user.get(CLAIMS, 'data-db-0'))['metadata']


def test_a_range_stays_for_a_service_that_the_cache_lacks():
    @play('servicecidr')
    async def _(user):
        await user.make(SERVICECIDRS, 'more', spec={'cidrs': ['127.99.0.0/24']})
        user.hold(SERVICES)
        await user.make(SERVICES, 's', spec={'clusterIP': '127.99.0.7', 'ports': [{'port': 80}]})
        await user.delete(SERVICECIDRS, 'more')
        await asyncio.sleep(60)
        assert await user.get(SERVICECIDRS, 'more')
