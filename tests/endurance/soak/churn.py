"""The load of the soak test, and the state that the cluster must reach after it.

Every write is repeated until it is acknowledged, so the expected state is known exactly.
"""

import asyncio
import contextlib
import random
from collections import Counter, defaultdict, deque
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from typing import Any

from kclient.api import Client
from kclient.errors import AlreadyExists, ApiError, Conflict, NotFound
from kcontrol.kinds import DAEMONSETS, JOBS, STATEFULSETS
from kcore.contracts.simulation import node_name
from kcore.meta.gvk import CONFIGMAPS, DEPLOYMENTS, ENDPOINTSLICES, NODES, PODS, REPLICASETS, SERVICES, Resource
from kcore.meta.objects import (
    Obj,
    condition_is,
    deleting,
    is_pod_finished,
    is_pod_ready,
    labels_of,
    name_of,
    spec_of,
    status_of,
)
from knode.fleet.objects import STATE
from tests.lab.localcluster import workload

NAMESPACE = 'default'
WORKLOADS = 30
REPLICAS_MAX = 10
COUNTERS = 50
FAILED_NODES_MAX = 20
RETRY_S = 0.5
PATIENCE_S = 180.0
EVICTED_SOON = {'operator': 'Exists', 'effect': 'NoExecute', 'tolerationSeconds': 20}


async def acknowledged(call: Callable[..., Awaitable[Any]], *args: Any, **options: Any) -> Any:
    """Repeats the request while the server is unavailable. Raises its refusal, or TimeoutError after PATIENCE_S."""
    async with asyncio.timeout(PATIENCE_S):
        while True:
            try:
                return await call(*args, **options)
            except ApiError as e:
                if 400 <= e.code < 500 and e.code != 429:
                    raise
            await asyncio.sleep(RETRY_S)


async def create(client: Client, resource: Resource, obj: Obj) -> Obj:
    try:
        return await acknowledged(client.create, resource, obj)
    except AlreadyExists:  # by an attempt whose answer was lost
        return await acknowledged(client.get, resource, name_of(obj), NAMESPACE)


class Ledger:
    """Detects lost writes with counters in ConfigMaps.

    Each write is conditional on the one before, so it fails if that one was lost.
    """

    def __init__(self, client: Client) -> None:
        self._client = client
        self._known: dict[str, Obj] = {}
        self.writes = 0
        self.lost: list[str] = []

    async def write(self) -> None:
        name = f'ledger-{self.writes % COUNTERS}'
        data = {'n': str(self.writes)}
        known = self._known.pop(name, None)
        if known is None:
            stored = await create(
                self._client, CONFIGMAPS, {'metadata': {'name': name, 'namespace': NAMESPACE}, 'data': data}
            )
        else:
            try:
                stored = await acknowledged(self._client.update, CONFIGMAPS, known | {'data': data})
            except Conflict, NotFound:  # harmless only if an attempt without an answer has succeeded
                stored = await self._expect(name, data)
        if stored:
            self._known[name] = stored
        self.writes += 1

    async def verify(self) -> None:
        for name, known in self._known.items():
            await self._expect(name, known['data'])

    async def _expect(self, name: str, data: Obj) -> Obj:
        try:
            stored = await acknowledged(self._client.get, CONFIGMAPS, name, NAMESPACE)
        except NotFound:
            stored = {}
        if stored.get('data') != data:
            self.lost.append(f'{name} holds {stored.get("data")}, not {data}')
        return stored


@dataclass
class Workload:
    resource: Resource
    name: str
    pods: int
    image: str = 'pause'


class Churn:
    def __init__(self, client: Client, nodes: int, seed: int, workloads: int = WORKLOADS) -> None:
        self._client = client
        self._nodes = nodes
        self._wanted = workloads
        self._rng = random.Random(seed)
        self._node_rng = random.Random(f'nodes {seed}')
        self._daemon = Workload(DAEMONSETS, 'daemon', nodes)
        self._workloads: list[Workload] = []
        self._failed: deque[str] = deque()
        self.done = Counter[str]()

    async def begin(self) -> None:
        await create(self._client, DAEMONSETS, workload(self._daemon.name))

    async def change_workload(self) -> None:
        """Change one workload. Names are never reused, so state that a component keeps by name would grow."""
        if len(self._workloads) < self._wanted:
            await self._create()
            return
        chosen = self._rng.choice(self._workloads)
        action = self._rng.choice(('delete', 'delete', 'scale', 'rollout'))
        if action == 'delete' or chosen.resource == JOBS:
            await self._delete(chosen)
            return
        self.done[action] += 1
        if action == 'scale':
            chosen.pods = self._rng.randint(0, REPLICAS_MAX)
        else:
            chosen.image = f'pause:{self.done[action]}'
        template = {'spec': {'containers': [{'name': 'main', 'image': chosen.image}]}}
        patch = {'spec': {'replicas': chosen.pods, 'template': template}}
        await acknowledged(self._client.patch, chosen.resource, chosen.name, patch, NAMESPACE, kind='strategic')

    async def _create(self) -> None:
        self.done['create'] += 1
        resource = self._rng.choice((DEPLOYMENTS, DEPLOYMENTS, STATEFULSETS, JOBS))
        name = f'{resource.kind.lower()}-{self.done["create"]}'
        pods = self._rng.randint(1, REPLICAS_MAX)
        if resource == JOBS:
            obj = workload(name, script={'run-for': '3'}, completions=pods, parallelism=pods, manualSelector=True)
            obj['spec']['template']['spec']['restartPolicy'] = 'Never'
        else:
            obj = workload(name, script={'stop-for': '1'}, replicas=pods)
            obj['spec']['template']['spec']['tolerations'] = [EVICTED_SOON]
        await create(self._client, resource, obj)
        if resource == DEPLOYMENTS:
            meta = {'labels': {'app': name}}
            spec = {'selector': {'app': name}, 'ports': [{'port': 80}]}
            await create(self._client, SERVICES, {'metadata': obj['metadata'] | meta, 'spec': spec})
        self._workloads.append(Workload(resource, name, pods))

    async def _delete(self, chosen: Workload) -> None:
        self.done['delete'] += 1
        self._workloads.remove(chosen)
        policy = self._rng.choice(('Background', 'Foreground'))
        for resource in (chosen.resource, *([SERVICES] if chosen.resource == DEPLOYMENTS else [])):
            with contextlib.suppress(NotFound):  # by an attempt whose answer was lost
                await acknowledged(self._client.delete, resource, chosen.name, NAMESPACE, propagation=policy)

    async def flap_node(self) -> None:
        """Fail one node, and recover the one that has been down longest."""
        self.done['node flap'] += 1
        await self.recover_nodes(keep=min(FAILED_NODES_MAX, self._nodes // 5))
        self._failed.append(node_name(self._node_rng.randint(1, self._nodes)))
        await self._set_state(self._failed[-1], self._node_rng.choice(('NotReady', 'Unreachable')))

    async def recover_nodes(self, keep: int = 0) -> None:
        while len(self._failed) > keep:
            await self._set_state(self._failed.popleft(), None)

    async def _set_state(self, node: str, state: str | None) -> None:
        await acknowledged(self._client.patch, NODES, node, {'metadata': {'annotations': {STATE: state}}})

    async def differences(self) -> list[str]:
        """The differences between the cluster and the expected state; none once it has converged."""
        nodes = (await acknowledged(self._client.list, NODES)).items
        healthy = sum(condition_is(node, 'Ready') and not spec_of(node).get('taints') for node in nodes)
        found = [] if healthy == self._nodes else [f'{healthy} of {self._nodes} nodes are Ready and untainted']
        by_app: dict[str, list[Obj]] = defaultdict(list)
        for resource in (DAEMONSETS, DEPLOYMENTS, STATEFULSETS, JOBS, REPLICASETS, SERVICES, ENDPOINTSLICES, PODS):
            for obj in (await acknowledged(self._client.list, resource, NAMESPACE)).items:
                by_app[labels_of(obj).get('app', name_of(obj))].append(obj)
        del by_app['kubernetes']
        addresses = Counter(o['status']['podIP'] for objects in by_app.values() for o in objects if _serves(o))
        found += [f'{count} pods have the address {ip}' for ip, count in addresses.items() if count > 1]
        for wanted in (self._daemon, *self._workloads):
            found += [f'{wanted.name}: {text}' for text in _differences(wanted, by_app.pop(wanted.name, []))]
        return found + [f'{obj["kind"]} {name_of(obj)} is left over' for left in by_app.values() for obj in left]


def _serves(obj: Obj) -> bool:
    return obj['kind'] == 'Pod' and is_pod_ready(obj) and not deleting(obj)


def _differences(wanted: Workload, objects: list[Obj]) -> Iterator[str]:
    owner = next((obj for obj in objects if obj['kind'] == wanted.resource.kind), None)
    field = {JOBS: 'succeeded', DAEMONSETS: 'numberReady'}.get(wanted.resource, 'readyReplicas')
    if owner is None:
        yield 'it is missing'
    elif (count := status_of(owner).get(field, 0)) != wanted.pods:
        yield f'{field} is {count}, not {wanted.pods}'
    pods = [obj for obj in objects if obj['kind'] == 'Pod' and (deleting(obj) or not is_pod_finished(obj))]
    good = {p['status']['podIP'] for p in pods if _serves(p) and p['spec']['containers'][0]['image'] == wanted.image}
    expected = 0 if wanted.resource == JOBS else wanted.pods
    if not len(pods) == len(good) == expected:
        yield f'{len(good)} of its {len(pods)} pods are ready and current, and it should have {expected}'
    endpoints = {e['addresses'][0]: e['conditions']['ready'] for obj in objects for e in obj.get('endpoints') or ()}
    if wanted.resource == DEPLOYMENTS and endpoints != dict.fromkeys(good, True):
        yield 'its endpoints differ from its pods'
