"""The work of a simulated cluster: a Deployment that rolls, a StatefulSet that scales, and Jobs."""

import asyncio
import contextlib

from kclient.api import Client
from kclient.errors import NotFound
from kcontrol.kinds import JOBS, STATEFULSETS
from kcore.contracts.simulation import SCRIPT_PREFIX
from kcore.meta.gvk import DEPLOYMENTS, PODS
from kcore.meta.objects import Obj, condition_is, is_pod_ready, name_of, status_of
from tests.support.sim.cluster.record import Record
from tests.support.sim.cluster.users import OUTAGES

ROUNDS = 2
PAUSE_S_MAX = 15.0
TOLERATIONS = [{'operator': 'Exists', 'effect': 'NoExecute', 'tolerationSeconds': 2}]
"""With the default of five minutes, no run would last until an eviction."""


def template(app: str, image: str) -> Obj:
    spec = {
        'containers': [{'name': 'main', 'image': image}],
        'tolerations': TOLERATIONS,
        'automountServiceAccountToken': False,
    }
    return {'metadata': {'labels': {'app': app}}, 'spec': spec}


class Workloads:
    def __init__(self, client: Client, record: Record) -> None:
        self._client = client
        self._record = record
        self._sets: list[tuple[str, str]] = []
        """The plural and the name of each Deployment and StatefulSet."""
        self.jobs: list[str] = []

    async def start(self) -> None:
        await self.replicate('web', 3)
        await self.replicate('db', 1, resource=STATEFULSETS)

    async def churn(self) -> None:
        rng = self._client.env.rng
        for number in range(1, ROUNDS + 1):
            await asyncio.sleep(rng.uniform(0, PAUSE_S_MAX))
            await self.replicate('web', rng.randint(2, 3), image=f'app:{number}')
            await self.replicate('db', rng.randint(0, 3), resource=STATEFULSETS)
            await self._run_job(f'job-{number}')

    async def replicate(self, name: str, replicas: int, *, image: str = 'app:0', resource=DEPLOYMENTS) -> None:
        spec = {'replicas': replicas, 'selector': {'matchLabels': {'app': name}}, 'template': template(name, image)}
        await self._apply(resource, name, spec)
        if (resource.plural, name) not in self._sets:
            self._sets.append((resource.plural, name))

    async def _run_job(self, name: str) -> None:
        pod = template(name, 'task')
        pod['metadata']['annotations'] = {f'{SCRIPT_PREFIX}run-for': '3'}
        pod['spec']['restartPolicy'] = 'Never'
        await self._apply(JOBS, name, {'completions': 3, 'parallelism': 2, 'backoffLimit': 100, 'template': pod})
        self.jobs.append(name)

    async def _apply(self, resource, name: str, spec: Obj) -> None:
        obj = {'apiVersion': resource.api_version, 'kind': resource.kind, 'metadata': {'name': name}, 'spec': spec}
        while True:
            with contextlib.suppress(*OUTAGES):
                await self._client.patch(resource, name, obj, 'default', kind='apply', field_manager='user')
                return
            await asyncio.sleep(1)

    async def clear_lost_nodes(self) -> None:
        """Force the deletion of terminating pods on lost nodes. As on Kubernetes, a StatefulSet waits for that."""
        while True:
            await asyncio.sleep(2)
            lost = {name for name, node in self._record.objects['nodes'].items() if not condition_is(node, 'Ready')}
            for pod in list(self._record.objects['pods'].values()):
                if pod['spec'].get('nodeName') in lost and pod['metadata'].get('deletionGracePeriodSeconds'):
                    with contextlib.suppress(NotFound, *OUTAGES):
                        await self._client.delete(PODS, name_of(pod), 'default', grace_period_s=0)

    def unfinished(self) -> list[str]:
        jobs = self._record.objects['jobs']
        running = [f'{name} is not complete' for name in self.jobs if not condition_is(jobs.get(name, {}), 'Complete')]
        return running + [f'{name} is not rolled out' for plural, name in self._sets if not self._is_done(plural, name)]

    def _is_done(self, plural: str, name: str) -> bool:
        """Whether a workload has exactly the Ready pods that its stored spec asks for, and says so."""
        obj = self._record.objects[plural].get(name)
        if obj is None:
            return False
        replicas = obj['spec']['replicas']
        found = [(_image(pod), is_pod_ready(pod)) for pod in self._record.pods_of(name)]
        wanted = [(_image(obj['spec']['template']), True)] * replicas
        return found == wanted and status_of(obj).get('readyReplicas', 0) == replicas


def _image(pod: Obj) -> str:
    return pod['spec']['containers'][0]['image']
