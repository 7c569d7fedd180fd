"""The faults of single processes. Random moments seldom hit a short window, so most kills are also aimed at one."""

import asyncio
import contextlib
import random
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from signal import SIGKILL

from kapi.faults.resource import FAULTRULES
from kcontrol.manager import LEASE_NAMESPACE, MANAGER_LEASE, SCHEDULER_LEASE
from kcore.contracts.users import NODE_USER
from kcore.meta.gvk import LEASES, NODES, PODS
from kcore.meta.objects import Obj, condition_is, name_of, uid_of
from knode.pods.plan import BACKOFF_BASE_S
from kubeling.cluster.plan import MANAGER
from kubeling.cluster.settings.layout import Layout
from scripts.chaos_runs.guarantees.managers import Freeze
from scripts.chaos_runs.guarantees.patience import Patient, until
from scripts.chaos_runs.guarantees.pods import FIRST, SECOND, SET, SINGLE, Pods
from scripts.chaos_runs.guarantees.processes import Victim, Victims
from scripts.chaos_runs.guarantees.tally import Tally
from scripts.chaos_runs.site import Site

STRIKES = 3
"""How often a fault strikes in one round."""
PAUSE_S_MAX = 3.0
SOON_S_MAX = 0.05
"""The longest time between a container's start and a kill that is aimed at it."""
STOPPING_S = 1.2
"""A little more than a deleted pod of the StatefulSet takes to stop."""
FROZEN_API_S_MAX = 8.0
BLIND_START_S = BACKOFF_BASE_S + 6
"""For how long an agent that starts after a forced deletion cannot list its pods: beyond a restart's back-off."""


@dataclass
class Scene:
    """What a fault can reach during a round."""

    site: Site
    layout: Layout
    api: Patient
    pods: Pods
    victims: Victims
    rng: random.Random
    tally: Tally
    freezes: list[Freeze] = field(default_factory=list)

    async def pause(self, longest_s: float = PAUSE_S_MAX) -> None:
        await asyncio.sleep(self.rng.uniform(0, longest_s))

    async def api_servers(self) -> list[Victim]:
        return [await self.victims.component(f'api-{n + 1}') for n in range(self.layout.settings.apis)]


Fault = Callable[[Scene], Awaitable[None]]
Kill = Callable[[Scene, Obj], Awaitable[None]]
"""Kills a process that a pod depends on."""


async def _kill_agent(scene: Scene, pod: Obj) -> None:
    (await scene.victims.component(pod['spec']['nodeName'])).send(SIGKILL)


async def _kill_shim(scene: Scene, pod: Obj) -> None:
    shim = scene.victims.shim(pod)
    if shim:
        shim.send(SIGKILL)


async def _at_random(kill: Kill, scene: Scene) -> None:
    for _ in range(STRIKES):
        await scene.pause()
        pods = await until('a list of pods', lambda: scene.api.client.list(PODS, 'default'))
        witnesses = [pod for pod in pods if name_of(pod).startswith((SET, SINGLE)) and 'nodeName' in pod['spec']]
        running = [pod for pod in witnesses if pod['status']['phase'] in ('Pending', 'Running')]
        if running:
            await kill(scene, scene.rng.choice(running))


async def _after_a_start(kill: Kill, scene: Scene) -> None:
    for _ in range(STRIKES):
        pod = await scene.pods.start_single()
        await scene.pods.until_run(pod, scene.rng.choice([FIRST, SECOND]))
        await scene.pause(scene.rng.choice([0, SOON_S_MAX]))
        await kill(scene, pod)
        await scene.pods.until_ended(pod)


async def _after_a_deletion(kill: Kill, scene: Scene) -> None:
    async with scene.pods.members_lock:
        member = await scene.pods.replace(await scene.pods.some_member())
        for _ in range(STRIKES):
            await scene.api.delete(PODS, member)
            await scene.pause(STOPPING_S)
            await kill(scene, member)
            member = await scene.pods.successor(member)


async def _kill_a_shim_at_its_fork(scene: Scene) -> None:
    """Kill a shim that has forked a container and done nothing since. The container gets the time to begin."""
    for _ in range(STRIKES):
        pod = await scene.pods.start_single()
        await scene.pods.until_run(pod, FIRST)
        shim = scene.victims.shim(pod)
        if shim:
            await asyncio.to_thread(shim.stop_at_next_fork)
            with contextlib.suppress(TimeoutError):  # the container may wait for its shim
                await asyncio.wait_for(scene.pods.until_run(pod, SECOND), 1.0)
            shim.send(SIGKILL)
        await scene.pods.until_ended(pod)


async def _force_a_deletion(scene: Scene) -> None:
    """Force the deletion of a StatefulSet's pod that is known not to run, as Kubernetes' manual allows."""
    async with scene.pods.members_lock:
        member = await scene.pods.replace(await scene.pods.some_member())
        node = member['spec']['nodeName']
        shim = await until('the shim of a running pod', lambda: scene.victims.shim(member))
        async with _cordoned(scene, node):
            await _chaos(scene, 'kill', node)
            family = shim.family()
            for process in family:
                process.send(SIGKILL)
            await until("the end of the pod's processes", lambda: all(process.has_ended() for process in family))
            await scene.api.delete(PODS, member, grace_period_s=0)
            await scene.pods.successor(member)
            lists = {'user': f'{NODE_USER}{node}', 'resources': ['pods'], 'verbs': ['list', 'watch']}
            async with _under_rule(scene, match=lists, status=503):
                await _chaos(scene, 'heal')
                await asyncio.sleep(BLIND_START_S)
            folder = scene.layout.data / node / 'pods' / uid_of(member)
            await until('the agent to remove the deleted pod', lambda: not folder.exists())
    scene.tally.checked['forced deletions'] += 1


@contextlib.asynccontextmanager
async def _cordoned(scene: Scene, name: str) -> AsyncIterator[None]:
    node = await scene.api.find(NODES, name)
    await scene.api.change(NODES, node, {'spec': {'unschedulable': True}})
    yield
    await scene.api.change(NODES, node, {'spec': {'unschedulable': None}})


@contextlib.asynccontextmanager
async def _under_rule(scene: Scene, **spec: object) -> AsyncIterator[None]:
    rule = await scene.api.create(FAULTRULES, {'metadata': {'name': 'chaos'}, 'spec': spec})
    await scene.api.wait('the loading', FAULTRULES, 'chaos', lambda found: condition_is(found, 'Ready'))
    yield
    await scene.api.delete(FAULTRULES, rule)


async def _chaos(scene: Scene, *words: str) -> None:
    """Run `kctl chaos`, whose `kill` keeps the supervisor from starting a component again. Raises LabError."""
    await asyncio.to_thread(scene.site.kctl, 'chaos', *words)


async def _holder(scene: Scene, lease: str, other_than: str = '') -> str:
    """Wait until a manager holds a Lease, and return its name."""

    async def look() -> str:
        holder = (await scene.api.client.get(LEASES, lease, LEASE_NAMESPACE))['spec'].get('holderIdentity')
        return holder if holder != other_than else ''

    return str(await until(f'a holder of the Lease {lease}', look))


async def _kill_the_manager(scene: Scene) -> None:
    for _ in range(STRIKES):
        await scene.pause()
        (await scene.victims.component(await _holder(scene, MANAGER_LEASE))).send(SIGKILL)


async def _freeze_the_manager(scene: Scene) -> None:
    """Freeze a leader until the other manager has taken its Lease. It then wakes to work that it has not seen."""
    await scene.pause()
    lease = scene.rng.choice([MANAGER_LEASE, SCHEDULER_LEASE])
    name = await _holder(scene, lease)
    with (await scene.victims.component(name)).frozen():
        began = time.time()
        await _holder(scene, lease, other_than=name)
        await scene.pause()
        scene.freezes.append(Freeze(name, began, time.time()))
    scene.tally.checked['managers deposed while frozen'] += 1


async def _hold_a_watch(scene: Scene) -> None:
    """Let the managers' cache of claims, or of volumes, lag behind the other."""
    for resource in STRIKES * ('persistentvolumeclaims', 'persistentvolumes'):
        await scene.pause()
        async with _under_rule(scene, match={'user': MANAGER.user, 'resources': [resource]}, watch='hold'):
            await scene.pause()


async def _kill_an_api_server(scene: Scene) -> None:
    for _ in range(STRIKES):
        await scene.pause()
        scene.rng.choice(await scene.api_servers()).send(SIGKILL)


async def _freeze_an_api_server(scene: Scene) -> None:
    await scene.pause()
    with scene.rng.choice(await scene.api_servers()).frozen():
        await scene.pause(FROZEN_API_S_MAX)


_KILLS = {'an agent': _kill_agent, 'a shim': _kill_shim}
_MOMENTS = {'at random': _at_random, 'after a start': _after_a_start, 'after a deletion': _after_a_deletion}
FAULTS: dict[str, Fault] = {
    **{
        f'process: kill -9 of {whom} {when}': partial(moment, kill)
        for whom, kill in _KILLS.items()
        for when, moment in _MOMENTS.items()
    },
    'process: kill -9 of a shim at its fork': _kill_a_shim_at_its_fork,
    'process: kill -9 of an agent and a forced deletion': _force_a_deletion,
    'process: kill -9 of the leading manager': _kill_the_manager,
    'process: SIGSTOP of the leading manager': _freeze_the_manager,
    'process: a lagging watch of the managers': _hold_a_watch,
    'process: kill -9 of an API server': _kill_an_api_server,
    'process: SIGSTOP of an API server': _freeze_an_api_server,
}
"""The names begin alike, so that `--only process` selects them."""
