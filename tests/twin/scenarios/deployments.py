"""Deployments, ReplicaSets, ReplicationControllers and disruption budgets."""

from datetime import timedelta
from typing import Any

from kcore.meta.gvk import PODS
from kcore.meta.objects import name_of
from tests.twin.scenarios.play import Play, scenario

WEB = 'Deployment/web'
PDB = 'PodDisruptionBudget/web'


def rolling(surge: int, unavailable: int) -> dict[str, Any]:
    return {'rollingUpdate': {'maxSurge': surge, 'maxUnavailable': unavailable}}


async def deploy(p: Play, replicas: int, **spec: Any) -> None:
    await p.workload(WEB, replicas=replicas, **spec)
    await p.condition(WEB, 'Progressing', reason='NewReplicaSetAvailable')


async def roll(p: Play, image: str, replicas: int) -> None:
    await p.set_image(WEB, image)
    await p.status(WEB, replicas=replicas, updatedReplicas=replicas, availableReplicas=replicas)
    await p.count('Pod', replicas)


@scenario()
async def deployment_rolls_out(p: Play) -> None:
    await deploy(p, 2, strategy=rolling(1, 0))
    await p.look()
    cause = {'annotations': {'kubernetes.io/change-cause': 'second'}}
    await p.patch(WEB, metadata=cause, spec={'template': p.template('web', 'second')})
    await roll(p, 'second', 2)


@scenario()
async def deployment_rolls_out_without_surge(p: Play) -> None:
    await deploy(p, 2, strategy=rolling(0, 1))
    await roll(p, 'second', 2)


@scenario()
async def deployment_recreates(p: Play) -> None:
    await deploy(p, 2, strategy={'type': 'Recreate'})
    await roll(p, 'second', 2)


@scenario()
async def deployment_waits_for_old_pods_to_end(p: Play) -> None:
    await p.workload(WEB, 'lingering', strategy={'type': 'Recreate'})
    await p.status(WEB, availableReplicas=1)
    await p.set_image(WEB, 'second')
    await p.status(WEB, replicas=0)


@scenario()
async def deployment_scales_to_zero_and_back(p: Play) -> None:
    await deploy(p, 2)
    await p.patch(WEB, 'scale', spec={'replicas': 0})
    await p.count('Pod', 0)
    await p.look()
    await p.patch(WEB, 'scale', spec={'replicas': 3})
    await p.status(WEB, availableReplicas=3)


@scenario()
async def deployment_pauses_and_resumes(p: Play) -> None:
    await deploy(p, 1)
    await p.patch(WEB, spec={'paused': True})
    await p.condition(WEB, 'Progressing', 'Unknown')
    await p.set_image(WEB, 'second')
    await p.patch(WEB, spec={'replicas': 2})
    await p.status(WEB, availableReplicas=2)
    await p.look()
    await p.patch(WEB, spec={'paused': False})
    await p.status(WEB, replicas=2, updatedReplicas=2, availableReplicas=2)


@scenario()
async def deployment_begins_paused(p: Play) -> None:
    await p.workload(WEB, paused=True)
    await p.condition(WEB, 'Progressing', 'Unknown')


@scenario()
async def deployment_rolls_back(p: Play) -> None:
    await deploy(p, 1)
    for image in ('second', 'app', 'second'):
        await roll(p, image, 1)


@scenario()
async def deployment_forgets_old_revisions(p: Play) -> None:
    await deploy(p, 1, revisionHistoryLimit=1)
    for image in ('second', 'third', 'fourth'):
        await roll(p, image, 1)
    await p.count('ReplicaSet', 2)


@scenario()
async def deployment_scales_in_proportion(p: Play) -> None:
    await deploy(p, 4, strategy=rolling(2, 1))
    # The newer of two equal ReplicaSets gets the odd pod. If one second has created both, their hashes decide.
    next_second = p.now() + timedelta(seconds=1)
    await p.until('the next second', lambda: p.now() >= next_second)
    await p.set_image(WEB, 'unready')
    await p.status(WEB, replicas=6, updatedReplicas=3, availableReplicas=3)
    await p.look()
    await p.patch(WEB, spec={'replicas': 7})
    await p.status(WEB, replicas=9)
    await p.look()
    await p.patch(WEB, spec={'replicas': 2})
    await p.status(WEB, availableReplicas=1)


@scenario()
async def deployment_rolls_over_a_stuck_rollout(p: Play) -> None:
    await deploy(p, 2, strategy=rolling(1, 0))
    await p.set_image(WEB, 'unready')
    await p.status(WEB, replicas=3, updatedReplicas=1)
    await roll(p, 'third', 2)


@scenario()
async def deployment_misses_its_deadline(p: Play) -> None:
    await p.workload(WEB, 'unready', progressDeadlineSeconds=3)
    await p.condition(WEB, 'Progressing', 'False')
    await p.look()
    await p.kubelet.report(p.all('Pod')[0])
    await p.condition(WEB, 'Progressing', reason='NewReplicaSetAvailable')


@scenario()
async def deployment_waits_for_min_ready_seconds(p: Play) -> None:
    await p.workload(WEB, minReadySeconds=500)
    await p.status(WEB, readyReplicas=1)
    await p.look()
    await p.patch(WEB, spec={'minReadySeconds': 0})
    await p.status(WEB, availableReplicas=1)


@scenario()
async def deployment_ignores_explicit_zero_values(p: Play) -> None:
    await deploy(p, 1)
    await p.patch(WEB, spec={'template': {'spec': {'hostNetwork': False, 'volumes': []}}})
    await p.status(WEB, availableReplicas=1)


@scenario()
async def deployment_reports_refused_pods(p: Play) -> None:
    await p.workload(WEB, pod={'serviceAccountName': 'missing'})
    await p.condition(WEB, 'ReplicaFailure')
    await p.look()
    await p.create('ServiceAccount/missing')
    await p.status(WEB, availableReplicas=1)


@scenario()
async def deployment_reports_a_refused_replica_set(p: Play) -> None:
    await p.create('ResourceQuota/none', {'hard': {'count/replicasets.apps': '0'}})
    await p.until('a count', lambda: p.get('ResourceQuota/none').get('status'))
    await p.workload(WEB)
    await p.condition(WEB, 'Progressing', 'False')


@scenario()
async def deployment_adopts_a_replica_set(p: Play) -> None:
    spec = {'replicas': 1, 'selector': {'matchLabels': {'app': 'web'}}, 'template': p.template('web')}
    await p.create('ReplicaSet/by-hand', spec, meta={'labels': {'app': 'web'}})
    await p.status('ReplicaSet/by-hand', availableReplicas=1)
    await deploy(p, 1)


@scenario()
async def replica_set_adopts_and_releases(p: Play) -> None:
    await p.pod('stray', app='web')
    await p.running(1)
    await p.workload('ReplicaSet/web', replicas=2)
    await p.running(2)
    await p.look()
    await p.patch('Pod/stray', metadata={'labels': {'app': 'other'}})
    await p.running(3)


@scenario()
async def replica_set_deletes_the_least_useful_pods(p: Play) -> None:
    for name, image in (('cheap', 'app'), ('dear', 'app'), ('plain', 'app'), ('sick', 'unready')):
        await p.pod(name, image, app='web')
    for name, cost in (('cheap', '-5'), ('dear', '5')):
        await p.patch(f'Pod/{name}', metadata={'annotations': {'controller.kubernetes.io/pod-deletion-cost': cost}})
    await p.look()
    await p.workload('ReplicaSet/web', replicas=4)
    await p.status('ReplicaSet/web', replicas=4, readyReplicas=3)
    await p.patch('ReplicaSet/web', spec={'replicas': 2})
    await p.count('Pod', 2)


@scenario()
async def replication_controller_replaces_a_failed_pod(p: Play) -> None:
    await p.create('ReplicationController/web', {'replicas': 2, 'template': p.template('web')})
    await p.kubelet.report((await p.running(2))[0], exit_code=1)
    await p.count('Pod', 3)
    await p.running(2)


async def budget(p: Play, **spec: Any) -> None:
    await p.create(PDB, {'selector': {'matchLabels': {'app': 'web'}}, **spec})


async def evict(p: Play, title: str, name: str) -> None:
    eviction = {'apiVersion': 'policy/v1', 'kind': 'Eviction', 'metadata': {'name': name, 'namespace': p.namespace}}
    await p.answer(title, p.client.create(PODS, eviction, subresource='eviction'))


@scenario()
async def budget_allows_one_eviction(p: Play) -> None:
    for name in 'ab':
        await p.pod(name, 'lingering', app='web')
    await p.running(2, 'lingering')
    await budget(p, minAvailable=1)
    await p.status(PDB, disruptionsAllowed=1)
    await p.look()
    await evict(p, 'first', 'a')
    await p.status(PDB, currentHealthy=1)
    await evict(p, 'second', 'b')


@scenario()
async def budget_counts_the_replicas_of_a_deployment(p: Play) -> None:
    await deploy(p, 3)
    await budget(p, maxUnavailable='34%')
    await p.status(PDB, expectedPods=3)
    await p.look()
    await p.kubelet.report(p.all('Pod')[0], ready=False)
    await p.status(PDB, currentHealthy=2)
    await p.look()
    await evict(p, 'unready', name_of(p.all('Pod')[0]))
    await p.status(PDB, currentHealthy=3)


@scenario()
async def budget_has_no_pods_or_unmanaged_ones(p: Play) -> None:
    await budget(p, maxUnavailable=1)
    await p.event('NoPods')
    await p.look()
    await p.pod('bare', app='web')
    await p.status(PDB, currentHealthy=1)


@scenario()
async def budget_covers_a_finished_pod(p: Play) -> None:
    await p.pod('done', 'exit:0', app='web', restartPolicy='Never')
    await p.pod('alive', app='web')
    await p.status('Pod/done', phase='Succeeded')
    await budget(p, minAvailable=1)
    await p.status(PDB, currentHealthy=1)
