"""The rows of a test cluster. A request is counted with its client, and with all that the controllers do about it."""

from collections.abc import Awaitable, Callable, Sequence

from bench.counted.marks import counting
from kcore.meta.gvk import CRDS, DEPLOYMENTS, NODES, PODS, Resource
from kcore.meta.objects import Obj, name_of
from kubeling.testing import Cluster, run

__all__ = ['apply', 'create', 'custom', 'deploy', 'further_test', 'get', 'patch', 'run']

NAMESPACE = 'default'
CHANGE = {'metadata': {'annotations': {'turn': '1'}}}
EVENTS_S = 2
"""The pause in which the controllers and the scheduler send their Events."""


async def _count_each(cluster: Cluster, objects: Sequence[Obj], request: Callable[[Obj], Awaitable[object]]) -> None:
    """Make a request for each object. The first third fills the caches, and is not counted."""

    async def send(some: Sequence[Obj]) -> None:
        for obj in some:
            await request(obj)
        await cluster.clock.advance(0)

    first = len(objects) // 3
    await send(objects[:first])
    with counting(len(objects) - first):
        await send(objects[first:])


async def create(pods: Sequence[Obj]) -> None:
    async with Cluster(nodes=0, seed=0) as cluster:
        await _count_each(cluster, pods, lambda pod: cluster.client.create(PODS, pod))


async def apply(pods: Sequence[Obj]) -> None:
    async with Cluster(nodes=0, seed=0) as cluster:
        await _count_each(cluster, pods, cluster.apply)


async def patch(pods: Sequence[Obj]) -> None:
    async with Cluster(nodes=0, seed=0) as cluster:
        for pod in pods:
            await cluster.client.create(PODS, pod)
        await _count_each(cluster, pods, lambda pod: cluster.client.patch(PODS, name_of(pod), CHANGE, NAMESPACE))


async def get(pods: Sequence[Obj]) -> None:
    async with Cluster(nodes=0, seed=0) as cluster:
        for pod in pods:
            await cluster.client.create(PODS, pod)
        await _count_each(cluster, pods, lambda pod: cluster.client.get(PODS, name_of(pod), NAMESPACE))


async def custom(verb: str, definition: Obj, objects: Sequence[Obj]) -> None:
    """Count one verb for the objects of a definition with one version."""
    spec = definition['spec']
    resource = Resource(spec['group'], 'v1', spec['names']['plural'], spec['names']['kind'], namespaced=True)
    async with Cluster(nodes=0, seed=0) as cluster:
        requests: dict[str, Callable[[Obj], Awaitable[object]]] = {
            'create': lambda obj: cluster.client.create(resource, obj),
            'apply': cluster.apply,
            'patch': lambda obj: cluster.client.patch(resource, name_of(obj), CHANGE, NAMESPACE),
            'get': lambda obj: cluster.client.get(resource, name_of(obj), NAMESPACE),
        }
        await cluster.client.create(CRDS, definition)
        await cluster.clock.advance(EVENTS_S)
        if verb != 'create':
            for obj in objects:  # A counted apply thus meets the fields of another manager.
                await cluster.client.create(resource, obj)
        await _count_each(cluster, objects, requests[verb])


async def deploy(nodes: Sequence[Obj], first: Obj, counted: Obj) -> None:
    """Count the pods of the second Deployment, until they are bound to nodes without agents and have their Events."""
    async with Cluster(nodes=0, seed=0) as cluster:
        for node in nodes:
            await cluster.client.create(NODES, node)
        await cluster.client.create(DEPLOYMENTS, first)
        await cluster.clock.advance(EVENTS_S)
        with counting(counted['spec']['replicas']):
            await cluster.client.create(DEPLOYMENTS, counted)
            await cluster.clock.advance(EVENTS_S)
        events = await cluster.list('events')
        scheduled = sum(event['reason'] == 'Scheduled' for event in events)
        assert scheduled == first['spec']['replicas'] + counted['spec']['replicas'], f'only {scheduled} pods were bound'


async def further_test(count: int) -> None:
    """Count clusters after the process's first. Each starts, answers one list, becomes idle and stops."""

    async def test(seed: int) -> None:
        async with Cluster(seed=seed) as cluster:
            await cluster.list('nodes')
            await cluster.clock.advance(0)

    await test(count)
    with counting(count):
        for seed in range(count):
            await test(seed)
