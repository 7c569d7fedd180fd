"""Objects that are restored from a backup: with new uids, and without their owners or with those of the past."""

import base64

from kclient.confirm import read
from kcore.meta.gvk import LEASES, SERVICECIDRS
from kcore.meta.objects import Obj, annotations_of, condition_is, get_path
from tests.lab.waiting import until
from tests.twin.scenarios import autoscalers, cluster, deployments, devices, network, ordered, storage
from tests.twin.scenarios.backups import (
    back_up,
    lose_namespace,
    restore,
    restore_one,
    restore_status,
    target_of,
)
from tests.twin.scenarios.batch import CRON, JOB, cron, job, job_spec, make_due
from tests.twin.scenarios.play import PATIENCE_S, POLL_S, Play, Stalled, scenario

slow = scenario(slow=True)
JOB_UID_LABELS = ('controller-uid', 'batch.kubernetes.io/controller-uid')
BINDING_MARKS = ('pv.kubernetes.io/bind-completed', 'pv.kubernetes.io/bound-by-controller')
ACCOUNT_NAME = 'kubernetes.io/service-account.name'
ACCOUNT_UID = 'kubernetes.io/service-account.uid'


def _without(mapping: Obj, *keys: str) -> Obj:
    return {key: value for key, value in mapping.items() if key not in keys}


def _without_annotations(obj: Obj, *keys: str) -> Obj:
    return {**obj, 'metadata': {**obj['metadata'], 'annotations': _without(annotations_of(obj), *keys)}}


async def _restore_unbound(p: Play, claim: Obj) -> None:
    """Restore a claim without the marks of its binding, and wait until it is bound again."""
    await restore_one(p, _without_annotations(claim, *BINDING_MARKS))
    await p.status(target_of(claim), phase='Bound')


# --- Services


@slow
async def restored_service_drops_its_old_slice(p: Play) -> None:
    await deployments.deploy(p, 1)
    await network.service(p)
    await network.endpoints(p, 1)
    saved = await back_up(p, 'Endpoints', 'Service', 'Deployment', 'EndpointSlice')
    await lose_namespace(p)
    await restore(p, saved)
    await p.count('EndpointSlice', 1)


@slow
async def restored_slice_waits_for_its_service(p: Play) -> None:
    await p.pod('web')
    await p.running(1)
    await network.service(p)
    await network.endpoints(p, 1)
    saved = await back_up(p, 'EndpointSlice', 'Pod', 'Service')
    await lose_namespace(p)
    await restore(p, saved)
    await p.gone(target_of(saved[0]))


@slow
async def restored_endpoints_are_mirrored_once(p: Play) -> None:
    await network.service(p, selector=None)
    subset = {'addresses': [{'ip': '192.0.2.1'}], 'ports': [{'name': 'http', 'port': 8080}]}
    await p.create('Endpoints/web', subsets=[subset])
    await network.endpoints(p, 1)
    saved = await back_up(p, 'Endpoints', 'Service', 'EndpointSlice')
    await lose_namespace(p)
    await restore(p, saved)
    await p.count('EndpointSlice', 1)


@slow
async def restored_endpoints_serve_a_service_that_lost_its_selector(p: Play) -> None:
    await p.pod('web')
    await p.running(1)
    await network.service(p)
    await network.endpoints(p, 1)
    await p.look()
    await p.patch(network.WEB, spec={'selector': None})
    await p.look()
    subset = {'addresses': [{'ip': '192.0.2.1'}], 'ports': [{'name': 'http', 'port': 8080}]}
    await p.patch('Endpoints/web', subsets=[subset])
    saved = await back_up(p, 'Endpoints', 'Service')
    await lose_namespace(p)
    await restore(p, saved)


@scenario()
async def restored_range_is_ready_despite_its_old_status(p: Play) -> None:
    async def is_ready() -> bool:
        return condition_is(await p.client.get(SERVICECIDRS, p.namespace), 'Ready')

    await p.client.create(SERVICECIDRS, {'metadata': {'name': p.namespace}, 'spec': {'cidrs': ['2001:db8::/112']}})
    await until(is_ready, within_s=PATIENCE_S, every_s=POLL_S, what='a ready range', failure=Stalled)
    ending = {
        'type': 'Ready',
        'status': 'False',
        'reason': 'Terminating',
        'message': '',
        'lastTransitionTime': p.kubelet.now(),
    }
    await p.client.patch(SERVICECIDRS, p.namespace, {'status': {'conditions': [ending]}}, subresource='status')
    await p.look()
    p.note('ready', await is_ready())


# --- workloads


async def _restore_deployment(p: Play, *, with_status: bool) -> None:
    await deployments.deploy(p, 1)
    await deployments.roll(p, 'second', 1)
    saved = await back_up(p, 'Pod', 'ReplicaSet', 'Deployment')
    await lose_namespace(p)
    await restore(p, saved)
    if with_status:
        await restore_status(p, saved[-1])
    await deployments.roll(p, 'app', 1)


@slow
async def restored_deployment_keeps_its_pod_and_history(p: Play) -> None:
    await _restore_deployment(p, with_status=False)


@slow
async def restored_deployment_has_its_old_status(p: Play) -> None:
    await _restore_deployment(p, with_status=True)


@slow
async def restored_dependents_of_past_owners_are_collected(p: Play) -> None:
    await deployments.deploy(p, 1)
    await deployments.roll(p, 'second', 1)
    await network.service(p)
    await network.endpoints(p, 1)
    owners = await back_up(p, 'Deployment', 'Service')
    unused = [rs for rs in p.all('ReplicaSet') if not rs['spec']['replicas']]
    dependents = [*unused, *p.all('EndpointSlice')]
    await lose_namespace(p)
    await restore(p, owners)
    for obj in dependents:
        await restore_one(p, obj, with_owners=True)
    await p.look()
    for obj in dependents:
        await p.gone(target_of(obj))


async def _restore_partitioned_set(p: Play, *, with_status: bool) -> None:
    await ordered.stateful(p, 2, updateStrategy={'rollingUpdate': {'partition': 1}})
    await p.set_image(ordered.DB, 'second')
    await p.status(ordered.DB, updatedReplicas=1, availableReplicas=2)
    saved = await back_up(p, 'Pod', 'ControllerRevision', 'StatefulSet')
    await lose_namespace(p)
    await restore(p, saved)
    if with_status:
        await restore_status(p, saved[-1])
    await p.delete('Pod/db-0')


@slow
async def restored_stateful_set_forgets_its_current_revision(p: Play) -> None:
    await _restore_partitioned_set(p, with_status=False)


@slow
async def restored_stateful_set_has_its_old_status(p: Play) -> None:
    await _restore_partitioned_set(p, with_status=True)


@slow
async def restored_stateful_set_uses_the_revision_of_a_past_owner(p: Play) -> None:
    await ordered.stateful(p, 1)
    pod, revision, owner = await back_up(p, 'Pod', 'ControllerRevision', 'StatefulSet')
    await lose_namespace(p)
    # The finalizer prolongs the moment before the garbage collector has removed the revision.
    revision = {**revision, 'metadata': {**revision['metadata'], 'finalizers': ['example.com/hold']}}
    await restore_one(p, revision, with_owners=True)
    await restore(p, [pod, owner])
    await p.status(ordered.DB, availableReplicas=1)


@slow
async def restored_stateful_set_owns_its_claims_again(p: Play) -> None:
    await ordered.with_bound_claims(p, whenDeleted='Delete', whenScaled='Delete')
    *claims, owner = await back_up(p, 'PersistentVolumeClaim', 'StatefulSet')
    await lose_namespace(p)
    for volume in p.all('PersistentVolume'):
        await p.status(target_of(volume), phase='Released')
        await p.patch(target_of(volume), spec={'claimRef': {'uid': None, 'resourceVersion': None}})
    await p.look()
    for claim in claims:
        await _restore_unbound(p, claim)
    await p.look()
    await restore_one(p, owner)
    await p.status(ordered.DB, availableReplicas=2)


@slow
async def restored_claim_and_lease_of_past_owners_are_collected(p: Play) -> None:
    await ordered.with_bound_claims(p, whenDeleted='Delete')
    claim, _, owner = await back_up(p, 'PersistentVolumeClaim', 'StatefulSet')
    await lose_namespace(p)
    await restore(p, [{**owner, 'spec': {**owner['spec'], 'replicas': 0}}])
    lease = {'name': 'leader', 'namespace': p.namespace, **cluster.owned_by(owner)}
    await p.client.create(LEASES, {'metadata': lease})
    # Without its volume it cannot become Lost, which would race with its deletion.
    unbound = {**_without_annotations(claim, *BINDING_MARKS), 'spec': {**claim['spec'], 'volumeName': 'missing'}}
    await restore_one(p, unbound, with_owners=True)
    await p.look()
    await p.gone(target_of(claim))
    p.note('the Lease is gone', await read(p.client, LEASES, 'leader', p.namespace) is None)


@slow
async def restored_daemon_set_keeps_its_pod(p: Play) -> None:
    await p.workload(ordered.AGENT)
    await p.running(1)
    await p.set_image(ordered.AGENT, 'second')
    await p.running(1, 'second')
    saved = await back_up(p, 'Pod', 'ControllerRevision', 'DaemonSet')
    await lose_namespace(p)
    await restore(p, saved)


@slow
async def restored_replication_controller_keeps_its_pod(p: Play) -> None:
    await p.create('ReplicationController/web', {'template': p.template('web')})
    await p.running(1)
    saved = await back_up(p, 'Pod', 'ReplicationController')
    await lose_namespace(p)
    await restore(p, saved)


def _without_job_uid(saved: Obj) -> Obj:
    """A Job without the generated selector, which the API server refuses for another uid."""
    template = saved['spec']['template']
    labels = _without(template['metadata']['labels'], *JOB_UID_LABELS)
    spec = {**_without(saved['spec'], 'selector'), 'template': {**template, 'metadata': {'labels': labels}}}
    return {**saved, 'spec': spec}


@slow
async def restored_job_runs_beside_its_old_pod(p: Play) -> None:
    await job(p, 'app')
    await p.status(JOB, ready=1)
    pod, saved = await back_up(p, 'Pod', 'Job')
    await lose_namespace(p)
    await restore(p, [pod, _without_job_uid(saved)])
    await p.running(2)


@slow
async def restored_job_goes_on_from_its_old_status(p: Play) -> None:
    await job(p, 'exit:0,run', completionMode='Indexed', completions=2, parallelism=2)
    await p.status(JOB, ready=1, succeeded=1)
    await p.patch(JOB, spec={'suspend': True})
    await p.condition(JOB, 'Suspended')
    (saved,) = await back_up(p, 'Job')
    await lose_namespace(p)
    await restore(p, [_without_job_uid(saved)])
    await p.patch(JOB, 'status', status={field: saved['status'][field] for field in ('succeeded', 'completedIndexes')})
    await p.look()
    await p.patch(JOB, spec={'suspend': False})
    await p.status(JOB, ready=1, succeeded=1)


@slow
async def restored_cron_job_waits_for_the_job_in_its_status(p: Play) -> None:
    await cron(p, 'app', concurrencyPolicy='Forbid')
    await p.create(JOB, job_spec(p, 'app'))
    await p.running(1)
    past = {'apiVersion': 'batch/v1', 'kind': 'Job', 'namespace': p.namespace, 'name': 'work', 'uid': 'past'}
    await p.patch(CRON, 'status', status={'active': [past]})
    await p.look()
    await make_due(p, 3)
    await p.event('JobAlreadyActive')
    await p.patch(CRON, spec={'suspend': True, 'schedule': '@yearly'})  # so that no date is recorded
    await p.look()
    await p.delete(JOB)
    await p.count('Pod', 0)
    await p.patch(CRON, metadata={'labels': {'look': 'again'}})  # no event of the Job reaches the CronJob
    await p.event('MissingJob')


# --- objects that count or scale others


@slow
async def restored_budget_and_quota_count_anew(p: Play) -> None:
    await deployments.deploy(p, 2)
    await deployments.budget(p, maxUnavailable=1)
    await cluster.quota(p, {'pods': '5'})
    await p.status(deployments.PDB, disruptionsAllowed=1)
    saved = await back_up(p, 'PodDisruptionBudget', 'ResourceQuota')
    pod = p.all('Pod')[0]
    await lose_namespace(p)
    await restore(p, saved)
    await restore_status(p, saved[0])
    await restore(p, [pod])
    await cluster.used(p, 'pods', '1')


@slow
async def restored_autoscaler_finds_its_target_by_name(p: Play) -> None:
    await deployments.deploy(p, 1)
    (deployment,) = await back_up(p, 'Deployment')
    await autoscalers.autoscale(p)
    await p.condition(autoscalers.HPA, 'ScalingActive', 'False')
    (autoscaler,) = await back_up(p, 'HorizontalPodAutoscaler')
    await lose_namespace(p)
    await restore(p, [deployment])
    await restore_one(p, autoscaler)
    await p.status(deployments.WEB, availableReplicas=2)
    await p.condition(autoscalers.HPA, 'ScalingActive', 'False')


# --- credentials


@slow
async def restored_token_secret_needs_its_very_account(p: Play) -> None:
    await p.create('ServiceAccount/robot')
    for name in ('early', 'marked', 'unmarked'):
        meta = {'annotations': {ACCOUNT_NAME: 'robot'}}
        await p.create(f'Secret/{name}', meta=meta, type='kubernetes.io/service-account-token')
    await p.until('tokens', lambda: sum('token' in secret.get('data', ()) for secret in p.all('Secret')) == 3)
    early, marked, unmarked = await back_up(p, 'Secret')
    await lose_namespace(p)
    await restore(p, [_without_annotations(early, ACCOUNT_UID)])
    await p.create('ServiceAccount/robot')
    await p.look()
    await restore(p, [marked, _without_annotations(unmarked, ACCOUNT_UID)])
    p.note('the token is the old one', p.get('Secret/unmarked')['data']['token'] == unmarked['data']['token'])


@scenario()
async def restored_authority_of_another_cluster_is_replaced(p: Play) -> None:
    await p.count('ConfigMap', 1)
    await p.create('ServiceAccount/robot')
    await p.look()
    await p.patch('ConfigMap/kube-root-ca.crt', data={'ca.crt': 'past'})
    past = base64.b64encode(b'past').decode()
    meta = {'annotations': {ACCOUNT_NAME: 'robot'}}
    data = {'ca.crt': past, 'namespace': past, 'token': past}
    await p.create('Secret/robot', meta=meta, type='kubernetes.io/service-account-token', data=data)
    await p.look()
    p.note('the ConfigMap is old', p.get('ConfigMap/kube-root-ca.crt')['data']['ca.crt'] == 'past')
    p.note('old in the Secret', sorted(key for key, value in p.get('Secret/robot')['data'].items() if value == past))


# --- volumes and devices


async def _lose_bound_volume(p: Play, **spec: object) -> tuple[Obj, Obj]:
    """Bind a volume, and delete it with its claim. Returns both as they were."""
    target = await storage.volume(p, 'disk', csi={'driver': 'disks.example.com', 'volumeHandle': 'disk'}, **spec)
    await storage.bound_claim(p)
    volume, claim = await back_up(p, 'PersistentVolume', 'PersistentVolumeClaim')
    await p.delete(storage.CLAIM)
    await p.status(target, phase='Released')
    await p.delete(target)
    await p.gone(target)
    return volume, claim


def _reserved_by_name(volume: Obj) -> Obj:
    reference = _without(volume['spec']['claimRef'], 'uid', 'resourceVersion')
    return {**volume, 'spec': {**volume['spec'], 'claimRef': reference}}


@slow
async def restored_volume_binds_its_claim_by_name(p: Play) -> None:
    volume, claim = await _lose_bound_volume(p, persistentVolumeReclaimPolicy='Delete')
    await restore(p, [_without_annotations(_reserved_by_name(volume), *BINDING_MARKS)])
    await _restore_unbound(p, claim)


@slow
async def restored_volume_of_a_past_claim_is_released(p: Play) -> None:
    await restore(p, await _lose_bound_volume(p))
    await p.status(storage.CLAIM, phase='Lost')


@slow
async def restored_claim_that_was_bound_needs_its_uid_in_the_volume(p: Play) -> None:
    volume, claim = await _lose_bound_volume(p)
    await restore(p, [_reserved_by_name(volume), claim])
    await p.status(storage.CLAIM, phase='Lost')


@slow
async def restored_claim_is_lost_until_its_volume_comes(p: Play) -> None:
    volume, claim = await _lose_bound_volume(p)
    await restore(p, [claim])
    await restore_one(p, {**volume, 'spec': _without(volume['spec'], 'claimRef')})
    await p.status(storage.CLAIM, phase='Bound')


@slow
async def restored_pod_does_not_own_its_ephemeral_claim(p: Play) -> None:
    volumes = [{'name': 'scratch', 'ephemeral': {'volumeClaimTemplate': {'spec': storage.claim_spec(p)}}}]
    await p.pod('user', volumes=volumes, schedulerName='none')
    await p.event('ProvisioningFailed')
    saved = await back_up(p, 'PersistentVolumeClaim', 'Pod')
    await lose_namespace(p)
    await restore(p, saved)
    await p.event('FailedBinding')
    await p.delete('Pod/user')


@scenario(slow=True, gate='DynamicResourceAllocation')
async def restored_pod_gets_a_new_resource_claim(p: Play) -> None:
    await devices.offer(p, devices.gpus(1))
    await p.create('ResourceClaimTemplate/gpu', {'spec': devices.spec_of_claim({'r0': devices.device_request(p)})})
    await p.look()
    await p.pod('user', resourceClaims=[{'name': 'gpu', 'resourceClaimTemplateName': 'gpu'}], schedulerName='none')
    await p.count('ResourceClaim', 1)
    saved = await back_up(p, 'ResourceClaimTemplate', 'ResourceClaim', 'Pod')
    await lose_namespace(p)
    await restore(p, saved)
    await p.count('ResourceClaim', 2)


@scenario(slow=True, gate='DynamicResourceAllocation')
async def restored_resource_claim_drops_its_past_pod(p: Play) -> None:
    await devices.offer(p, devices.gpus(1))
    await devices.ask(p, 'user', devices.device_request(p))
    await p.running(1)
    (claim,) = await back_up(p, 'ResourceClaim')
    await lose_namespace(p)
    await restore(p, [claim])
    await restore_status(p, claim)
    await p.until('no reservation', lambda: not get_path(p.get(target_of(claim)), 'status.reservedFor'))
