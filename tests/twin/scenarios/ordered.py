"""StatefulSets and DaemonSets."""

from typing import Any

from kcore.meta.objects import name_of, uid_of
from tests.twin.scenarios.cluster import owned_by
from tests.twin.scenarios.kubelet import ZONE
from tests.twin.scenarios.play import Play, scenario
from tests.twin.scenarios.storage import claim_spec, volume

DB = 'StatefulSet/db'
AGENT = 'DaemonSet/agent'
EVERYWHERE: dict[str, Any] = {'nodeSelector': None}


async def stateful(p: Play, replicas: int, **spec: Any) -> None:
    await p.workload(DB, replicas=replicas, serviceName='db', **spec)
    await p.status(DB, availableReplicas=replicas)


async def with_claims(p: Play, **retention: str) -> None:
    for ordinal in (0, 1):
        await volume(p, str(ordinal), claimRef={'namespace': p.namespace, 'name': f'data-db-{ordinal}'})
    claims = [{'metadata': {'name': 'data', 'labels': {'tier': 'disk'}}, 'spec': claim_spec(p)}]
    await stateful(p, 2, volumeClaimTemplates=claims, persistentVolumeClaimRetentionPolicy=retention)


async def with_bound_claims(p: Play, **retention: str) -> None:
    """Like `with_claims`, but the claims are bound first, so that the scheduler does not race with the binder."""
    for ordinal in (0, 1):
        target = await volume(p, str(ordinal))
        claim = f'PersistentVolumeClaim/data-db-{ordinal}'
        await p.create(claim, claim_spec(p, volumeName=target.split('/')[1]))
        await p.status(claim, phase='Bound')
    await p.look()
    claims = [{'metadata': {'name': 'data'}, 'spec': claim_spec(p)}]
    await stateful(p, 2, volumeClaimTemplates=claims, persistentVolumeClaimRetentionPolicy=retention)


@scenario()
async def stateful_set_scales_in_order(p: Play) -> None:
    await stateful(p, 3)
    await p.look()
    await p.patch(DB, spec={'replicas': 1})
    await p.status(DB, replicas=1)


@scenario()
async def stateful_set_stops_at_an_unready_pod(p: Play) -> None:
    await p.workload(DB, 'unready', replicas=3)
    await p.condition('Pod/db-0', 'Ready', 'False')


@scenario()
async def stateful_set_starts_in_parallel(p: Play) -> None:
    await p.workload(DB, 'unready', replicas=3, podManagementPolicy='Parallel', ordinals={'start': 5})
    await p.status(DB, replicas=3)


@scenario()
async def stateful_set_updates_down_to_its_partition(p: Play) -> None:
    await stateful(p, 3, updateStrategy={'rollingUpdate': {'partition': 2}})
    await p.set_image(DB, 'second')
    await p.status(DB, updatedReplicas=1, availableReplicas=3)
    await p.look()
    await p.patch(DB, spec={'updateStrategy': {'rollingUpdate': {'partition': 0}}})
    await p.running(3, 'second')


@scenario()
async def stateful_set_updates_on_delete(p: Play) -> None:
    await stateful(p, 2, updateStrategy={'type': 'OnDelete'})
    await p.set_image(DB, 'second')
    await p.status(DB, updatedReplicas=0)
    for ordinal in (0, 1):
        await p.delete(f'Pod/db-{ordinal}')
        await p.running(ordinal + 1, 'second')
        await p.look()


@scenario()
async def stateful_set_rolls_back_and_forgets(p: Play) -> None:
    await stateful(p, 1, revisionHistoryLimit=1)
    await p.patch(DB, metadata={'annotations': {'kubectl.kubernetes.io/last-applied-configuration': '{}'}})
    for image in ('second', 'app', 'third'):
        await p.set_image(DB, image)
        await p.running(1, image)
        await p.status(DB, currentReplicas=1, availableReplicas=1)
    await p.count('ControllerRevision', 2)


@scenario()
async def stateful_set_replaces_a_failed_pod(p: Play) -> None:
    await stateful(p, 1)
    (old,) = await p.running(1)
    await p.kubelet.report(old, exit_code=1)
    await p.until('another pod', lambda: any(uid_of(pod) != uid_of(old) for pod in p.all('Pod')))
    await p.running(1)


@scenario()
async def stateful_set_adopts_what_another_left(p: Play) -> None:
    await stateful(p, 2)
    await p.delete(DB, 'Orphan')
    await p.gone(DB)
    await p.look()
    await stateful(p, 2)


@scenario(slow=True)
async def stateful_set_keeps_its_claims(p: Play) -> None:
    await with_claims(p)
    await p.delete(DB)
    await p.count('Pod', 0)


@scenario(slow=True)
async def stateful_set_deletes_its_claims(p: Play) -> None:
    await with_claims(p, whenDeleted='Delete', whenScaled='Delete')
    await p.look()
    await p.patch(DB, spec={'replicas': 1})
    await p.count('PersistentVolumeClaim', 1)
    await p.look()
    await p.delete(DB)
    await p.count('PersistentVolumeClaim', 0)


@scenario()
async def stateful_set_repairs_a_label_and_ignores_a_stranger(p: Play) -> None:
    await p.pod('stranger', app='db')
    await stateful(p, 1)
    await p.patch('Pod/db-0', metadata={'labels': {'statefulset.kubernetes.io/pod-name': 'wrong'}})
    await p.event('SuccessfulUpdate')


@scenario(slow=True)
async def stateful_set_changes_its_retention(p: Play) -> None:
    await with_claims(p)
    other = await p.create('ConfigMap/other')
    await p.patch('PersistentVolumeClaim/data-db-1', metadata=owned_by(other, controller=True))
    await p.look()
    await p.patch(DB, spec={'persistentVolumeClaimRetentionPolicy': {'whenDeleted': 'Delete'}})
    await p.event('SuccessfulUpdate')


async def daemon(p: Play, **spec: Any) -> None:
    await p.workload(AGENT, pod=EVERYWHERE, **spec)
    await p.status(AGENT, numberAvailable=3)


@scenario()
async def daemon_set_rolls_out_and_back(p: Play) -> None:
    await p.workload(AGENT, pod={'hostNetwork': True})
    await p.running(1)
    await p.look()
    for image in ('second', 'app'):
        await p.set_image(AGENT, image)
        await p.running(1, image)


@scenario()
async def daemon_set_surges(p: Play) -> None:
    await p.workload(AGENT, updateStrategy={'rollingUpdate': {'maxSurge': 1, 'maxUnavailable': 0}})
    await p.running(1)
    await p.set_image(AGENT, 'unready')
    await p.count('Pod', 2)
    await p.look()
    await p.set_image(AGENT, 'third')
    await p.running(1, 'third')
    await p.count('Pod', 1)


@scenario()
async def daemon_set_updates_on_delete(p: Play) -> None:
    await daemon(p, updateStrategy={'type': 'OnDelete'})
    await p.set_image(AGENT, 'second')
    await p.status(AGENT, updatedNumberScheduled=0)
    await p.delete(f'Pod/{name_of(min(p.all("Pod"), key=lambda pod: pod["spec"]["nodeName"]))}')
    await p.running(1, 'second')


@scenario()
async def daemon_set_follows_node_affinity(p: Play) -> None:
    term = {'matchExpressions': [{'key': ZONE, 'operator': 'In', 'values': ['shared-a']}]}
    affinity = {'nodeAffinity': {'requiredDuringSchedulingIgnoredDuringExecution': {'nodeSelectorTerms': [term]}}}
    tolerations = [{'key': 'node.kubernetes.io/not-ready', 'operator': 'Exists', 'effect': 'NoExecute'}]
    tolerations[0]['tolerationSeconds'] = 7
    await p.workload(AGENT, pod={**EVERYWHERE, 'affinity': affinity, 'tolerations': tolerations})
    await p.running(2)


@scenario()
async def daemon_set_replaces_pods_that_end(p: Play) -> None:
    await p.workload(AGENT)
    for code in (1, 0):
        (old,) = await p.running(1)
        await p.kubelet.report(old, exit_code=code)
        await p.gone(f'Pod/{name_of(old)}')
    await p.running(1)


@scenario()
async def daemon_set_waits_for_a_terminating_pod(p: Play) -> None:
    await p.workload(AGENT, 'lingering')
    await p.running(1, 'lingering')
    await p.set_image(AGENT, 'second')
    await p.running(0, 'lingering')


@scenario(alone=True)
async def daemon_set_follows_labels_and_taints(p: Play) -> None:
    await p.workload(AGENT, pod={'nodeSelector': {'kubernetes.io/os': 'linux'}})
    await p.running(3)
    await p.patch(f'Node/{p.nodes[0]}', metadata={'labels': {'kubernetes.io/os': 'windows'}})
    await p.patch(f'Node/{p.nodes[1]}', spec={'taints': [{'key': 'busy', 'effect': 'NoSchedule'}]})
    await p.status(AGENT, desiredNumberScheduled=1, numberMisscheduled=1)
