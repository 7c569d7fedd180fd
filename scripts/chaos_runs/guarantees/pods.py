"""The pods that write the journal: those of a StatefulSet, and single ones with `restartPolicy: Never`."""

import asyncio
import random

from kcontrol.kinds import STATEFULSETS
from kcore import tasks
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, name_of, status_of, uid_of
from scripts.chaos_runs.guarantees.journal import MEMBER, NOTE, Journal
from scripts.chaos_runs.guarantees.patience import Patient, until

SET = 'db'
REPLICAS = 2
MEMBER_SCRIPT = f'left=-1; trap left=5 TERM; until [ $left = 0 ]; do {NOTE}; sleep 0.2; left=$((left - 1)); done'
"""It goes on for a second after SIGTERM, so that a successor which starts too early is witnessed."""
SINGLE = 'once'
"""The beginning of a single pod's name."""
FIRST, SECOND = 'first', 'second'
"""The containers of a single pod. The first is an init container, during which a fault can get ready for the second."""
LOOK_S = 0.01
"""The interval at which the journal is read while a fault waits for its moment."""


class Pods:
    """The pods of one round. Each method raises LabError."""

    def __init__(self, api: Patient, journal: Journal, rng: random.Random) -> None:
        self._api = api
        self._journal = journal
        self._rng = rng
        self._singles: list[Obj] = []
        self.members_lock = asyncio.Lock()
        """Whoever deletes a pod of the StatefulSet holds this."""

    async def install(self) -> None:
        labels = {'app': SET}
        pod = {
            'containers': [self._journal.container(MEMBER, MEMBER_SCRIPT)],
            'volumes': [self._journal.volume],
            # Its start needs no token and no NetworkPolicies from the API, so only the agent's rule holds it back.
            'automountServiceAccountToken': False,
            'hostNetwork': True,
        }
        spec = {
            'replicas': REPLICAS,
            'serviceName': SET,
            'podManagementPolicy': 'Parallel',
            'selector': {'matchLabels': labels},
            'template': {'metadata': {'labels': labels}, 'spec': pod},
        }
        await self._api.create(STATEFULSETS, {'metadata': {'name': SET}, 'spec': spec})

    async def replace_members(self, done: asyncio.Event) -> None:
        """Delete one pod of the StatefulSet after another, until `done`."""
        while not await tasks.set_within(done, self._rng.uniform(0.2, 2.0)):
            async with self.members_lock:
                await self.replace(await self.some_member())

    async def some_member(self) -> Obj:
        return await self._api.wait('a pod', PODS, f'{SET}-{self._rng.randrange(REPLICAS)}', bool)

    async def replace(self, member: Obj) -> Obj:
        """Delete a pod of the StatefulSet. Returns its successor as soon as that runs."""
        await self._api.delete(PODS, member)
        return await self.successor(member)

    async def successor(self, member: Obj) -> Obj:
        def follows(found: Obj) -> bool:
            return bool(found) and uid_of(found) != uid_of(member) and 'nodeName' in found['spec']

        pod = await self._api.wait('the successor', PODS, name_of(member), follows)
        await self.until_run(pod, MEMBER)
        return pod

    async def until_run(self, pod: Obj, container: str) -> None:
        """Wait until a container has begun."""
        what = f'the run of {container} in {name_of(pod)}'
        await until(what, lambda: self._journal.lines_of(uid_of(pod), container), every_s=LOOK_S)

    async def run_singles(self, done: asyncio.Event) -> None:
        """Run one single pod after another, until `done`. They stay, so that an agent could still run them again."""
        while not done.is_set():
            await self.until_ended(await self.start_single())

    async def start_single(self) -> Obj:
        """Create a pod with `restartPolicy: Never`, and return it once it has a node."""
        spec = {
            'restartPolicy': 'Never',
            'initContainers': [self._journal.container(FIRST, f'{NOTE}; sleep 0.5')],
            'containers': [self._journal.container(SECOND, f'{NOTE}; sleep 1')],
            'volumes': [self._journal.volume],
        }
        name = f'{SINGLE}-{self._rng.getrandbits(48):x}'
        self._singles.append(await self._api.create(PODS, {'metadata': {'name': name}, 'spec': spec}))
        return await self._api.wait('the node', PODS, name, lambda found: 'nodeName' in found['spec'])

    async def until_ended(self, pod: Obj) -> None:
        await self._api.wait('the last phase', PODS, name_of(pod), _has_ended)

    async def remove_singles(self) -> None:
        """Delete the single pods, each after its end."""
        for pod in self._singles:
            await self.until_ended(pod)
            await self._api.delete(PODS, pod)


def _has_ended(pod: Obj) -> bool:
    return status_of(pod).get('phase') in ('Succeeded', 'Failed')
