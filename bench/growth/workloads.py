"""Growth of what controllers and the scheduler do. A case's size is its number of pods, ten for each simulated node.

The figures are the CPU of the whole cluster: until all pods run and the cluster is idle, and then until their
namespaces are deleted. The small operation is a new Deployment of one pod beside them.
"""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path

import uvloop

from bench.figures import Figures
from bench.growth import Case, holds
from kclient.api import Client
from kclient.catchup import caught_up
from kclient.kubeconfig import load
from kcontrol.kinds import JOBS, PODDISRUPTIONBUDGETS, STATEFULSETS
from kcore.env import Env
from kcore.meta.gvk import DEPLOYMENTS, NAMESPACES, NETWORKPOLICIES, PERSISTENTVOLUMES, PODS, SERVICES, Resource
from kcore.meta.objects import Obj, name_of, status_of
from kubeling.cluster.reports.waiting import seen
from tests.lab.localcluster import cluster, components, workload
from tests.lab.usage import cpu_s

Objects = Iterable[tuple[Resource, Obj]]
NAMESPACE = 'growth'
PODS_PER_NODE = 10
IDLE_S, IDLE_CPU_S = 1.0, 0.15
"""The sampling period, and the CPU time per period below which a cluster counts as idle."""
TIMEOUT_S = 900.0
SMALL_REPEATS = 5


def _application(pods: int, name: str = 'app', namespace: str = NAMESPACE) -> Objects:
    meta = {'name': name, 'namespace': namespace}
    selector = {'matchLabels': {'app': name}}
    policy = {'podSelector': selector, 'ingress': [{'from': [{'podSelector': selector}]}]}
    yield SERVICES, {'metadata': meta, 'spec': {'selector': {'app': name}, 'ports': [{'port': 80}]}}
    yield NETWORKPOLICIES, {'metadata': meta, 'spec': policy}
    yield PODDISRUPTIONBUDGETS, {'metadata': meta, 'spec': {'selector': selector, 'maxUnavailable': 1}}
    yield DEPLOYMENTS, workload(name, namespace, replicas=pods)


def _applications(pods: int) -> Objects:
    for n in range(pods):
        yield from _application(1, f'app-{n}')


def _namespaces(pods: int) -> Objects:
    for n in range(pods):
        yield NAMESPACES, {'metadata': {'name': f'{NAMESPACE}-{n}'}}
        yield from _application(1, namespace=f'{NAMESPACE}-{n}')


def _job(pods: int) -> Objects:
    job = workload('job', NAMESPACE, parallelism=pods, completions=pods, completionMode='Indexed', manualSelector=True)
    job['spec']['template']['spec']['restartPolicy'] = 'Never'
    yield JOBS, job


def _ordered(pods: int) -> Objects:
    yield STATEFULSETS, workload('db', NAMESPACE, replicas=pods)


def _claims(pods: int, **more: str) -> Objects:
    spec = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}, **more}
    claims = [{'metadata': {'name': 'data'}, 'spec': spec}]
    made = workload('db', NAMESPACE, replicas=pods, podManagementPolicy='Parallel', volumeClaimTemplates=claims)
    yield STATEFULSETS, made


def _csi_volumes(pods: int) -> Objects:
    for n in range(pods):
        source = {'driver': 'disks.example.com', 'volumeHandle': str(n)}
        spec = {'accessModes': ['ReadWriteOnce'], 'capacity': {'storage': '1Gi'}, 'csi': source}
        yield PERSISTENTVOLUMES, {'metadata': {'name': f'disk-{n}'}, 'spec': spec}
    yield from _claims(pods, storageClassName='')


def _measure(objects: Callable[[int], Objects], pods: int) -> Figures:
    with cluster('--stores=1', '--nodes=0', f'--simulated-nodes={-(-pods // PODS_PER_NODE)}') as data:
        return uvloop.run(asyncio.wait_for(_create_and_delete(data, objects(pods), pods), TIMEOUT_S))


async def _create_and_delete(data: Path, objects: Objects, pods: int) -> Figures:
    env = Env.real()
    pids = [process.pid for process in components(data, env).values()]
    figures = Figures()
    async with Client(load(data / 'kubeconfig', env), env, user_agent='bench') as client:
        await client.create(NAMESPACES, {'metadata': {'name': NAMESPACE}})
        empty = await cpu_s_when_idle(pids)
        with holds.longest(figures):
            for resource, obj in objects:
                await client.create(resource, obj)
            await seen(client, PODS, None, lambda found: len(found) >= pods and all(map(_runs, reversed(found))))
            full = await cpu_s_when_idle(pids)
        await holds.small_operation(figures, partial(_add_pod, client), *pids, repeats=SMALL_REPEATS)
        with holds.longest(figures, name='delete_held_ms'):
            before = await cpu_s_when_idle(pids)
            for name in _ours((await client.list(NAMESPACES)).items):
                await client.delete(NAMESPACES, name)
            await seen(client, NAMESPACES, None, lambda found: not _ours(found))
            figures.add(create_cpu_s=full - empty, delete_cpu_s=await cpu_s_when_idle(pids) - before)
    return figures


async def _add_pod(client: Client, number: int) -> None:
    """Create a Deployment of one pod, and wait until the cluster has acted on it."""
    await client.create(DEPLOYMENTS, workload(f'small-{number}', NAMESPACE))
    await caught_up(client)


def _runs(pod: Obj) -> bool:
    return status_of(pod).get('phase') == 'Running'


def _ours(namespaces: Iterable[Obj]) -> list[str]:
    return [name for name in map(name_of, namespaces) if name.startswith(NAMESPACE)]


async def cpu_s_when_idle(pids: Sequence[int]) -> float:
    """Wait until these processes are idle, and return the CPU time that they have used."""
    before = -IDLE_CPU_S
    while (used := sum(map(cpu_s, pids))) - before >= IDLE_CPU_S:
        before = used
        await asyncio.sleep(IDLE_S)
    return used


CASES = (
    Case('pods-of-an-application', 200, partial(_measure, _application)),
    Case('applications', 50, partial(_measure, _applications)),
    Case('application-namespaces', 30, partial(_measure, _namespaces)),
    Case('pods-of-a-job', 200, partial(_measure, _job)),
    Case('ordered-pods', 50, partial(_measure, _ordered)),
    Case('provisioned-claims', 100, partial(_measure, _claims)),
    Case('csi-volumes', 100, partial(_measure, _csi_volumes)),
)
