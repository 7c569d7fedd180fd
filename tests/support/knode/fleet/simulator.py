"""The node simulator beside a control plane on virtual time."""

import asyncio
from pathlib import Path

from kcontrol.scheduler.cycle import run_scheduler
from kcore import tasks
from kcore.contracts import simulation
from kcore.contracts.simulation import SCRIPT_PREFIX
from kcore.meta.gvk import NODES, PODS, Resource
from kcore.meta.objects import get_condition, name_of
from knode.fleet.config import FleetConfig
from knode.fleet.simulator import simulate
from tests.lab.localcluster import workload
from tests.support.plane import Plane, run_virtually

CONTROLLERS = ('serviceaccount', 'nodelifecycle', 'tainteviction', 'deployment', 'replicaset', 'ttl', 'nodeipam')


class Fleet:
    def __init__(self, plane: Plane) -> None:
        self.plane = plane
        self.api = plane.admin
        self._task = None
        self.own = plane.client('simulator', user=simulation.SIMULATOR_USER)

    async def start(self, nodes: int = 3, **settings) -> None:
        """Start a simulator, in place of the running one."""
        await tasks.stop(self._task)
        ready = asyncio.Event()
        self._task = self.plane.start(
            simulate(FleetConfig(kubeconfig=Path(), nodes=nodes, **settings), self.own, ready.set)
        )
        await asyncio.wait_for(ready.wait(), 30)
        await asyncio.sleep(1)

    async def run(self, name: str, script=None, container=None, **spec) -> None:
        pod = workload(name, script=script)['spec']['template']
        pod['metadata'] |= {'name': name, 'namespace': 'default'}
        pod['spec']['containers'][0] |= container or {}
        await self.api.create(PODS, pod | {'spec': {'nodeName': 'simulated-1', **pod['spec'], **spec}})

    async def pods(self) -> dict[str, dict]:
        return {name_of(pod): pod for pod in (await self.api.list(PODS)).items}

    async def shown(self, after_s: float) -> dict[str, str]:
        """The columns READY, STATUS and RESTARTS of `kubectl get pods`."""
        await asyncio.sleep(after_s)
        table = {'Accept': 'application/json;as=Table;v=v1;g=meta.k8s.io'}
        rows = (await self.api._json('GET', PODS.path('default'), headers=table))['rows']
        return {row['cells'][0]: ' '.join(row['cells'][1:4]).partition(' (')[0] for row in rows}

    async def annotate(self, resource: Resource, name: str, key: str, value: str | None) -> None:
        patch = {'metadata': {'annotations': {SCRIPT_PREFIX + key: value}}}
        await self.api.patch(resource, name, patch, 'default' if resource.namespaced else None)

    async def condition(self, after_s: float, kind: str = 'Ready') -> dict:
        await asyncio.sleep(after_s)
        return get_condition(await self.api.get(NODES, 'simulated-1'), kind)

    def writes(self, agent: str = 'simulator') -> list[str]:
        """The writes of one user agent since the last call."""
        written = self.plane.written
        self.plane.written = []
        return [f'{method} {path.rpartition("/")[2]}' for who, method, path in written if who == agent]


def with_fleet(*, everything: bool = False, **settings):
    def decorate(scenario):
        async def main(plane: Plane) -> None:
            await plane.controllers(*(() if everything else CONTROLLERS))
            plane.start(run_scheduler(plane.client('scheduler'), plane.env))
            fleet = Fleet(plane)
            await fleet.start(**settings)
            await scenario(fleet)
            assert not [refusal for refusal in plane.refused if refusal[1] == 422]

        return lambda: run_virtually(main, addons=everything)

    return decorate
