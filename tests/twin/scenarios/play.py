"""What a scenario can do: write objects, wait for conditions, and have the result looked at."""

import base64
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from kclient.api import Client
from kclient.errors import ApiError
from kclient.informer import Informer
from kclient.model import Propagation
from kcontrol import kinds
from kcore.features.gates import Gates
from kcore.meta import devices, gvk
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, deleting, get_condition, get_path, is_pod_ready, labels_of, name_of, namespace_of
from tests.lab.waiting import until
from tests.twin.scenarios.kubelet import HOST, Kubelet
from tests.twin.scenarios.record import Record, record

PATIENCE_S = 120.0
POLL_S = 0.1
KINDS = {
    resource.kind: resource
    for resource in (
        gvk.NAMESPACES,
        gvk.NODES,
        gvk.PODS,
        gvk.EVENTS,
        gvk.CONFIGMAPS,
        gvk.SECRETS,
        gvk.SERVICES,
        gvk.SERVICEACCOUNTS,
        gvk.ENDPOINTS,
        gvk.ENDPOINTSLICES,
        gvk.PERSISTENTVOLUMES,
        gvk.PERSISTENTVOLUMECLAIMS,
        gvk.DEPLOYMENTS,
        gvk.REPLICASETS,
        kinds.CONTROLLERREVISIONS,
        kinds.DAEMONSETS,
        kinds.STATEFULSETS,
        kinds.REPLICATIONCONTROLLERS,
        kinds.JOBS,
        kinds.CRONJOBS,
        kinds.PODDISRUPTIONBUDGETS,
        kinds.RESOURCEQUOTAS,
        kinds.STORAGECLASSES,
        gvk.VOLUMEATTACHMENTS,
        gvk.CSIDRIVERS,
        kinds.HORIZONTALPODAUTOSCALERS,
        kinds.CERTIFICATESIGNINGREQUESTS,
        kinds.CLUSTERROLES,
        Resource('scheduling.k8s.io', 'v1', 'priorityclasses', 'PriorityClass', namespaced=False),
    )
}
DEVICE_KINDS = {
    resource.kind: resource
    for resource in (
        devices.DEVICECLASSES,
        devices.RESOURCESLICES,
        devices.RESOURCECLAIMS,
        devices.RESOURCECLAIMTEMPLATES,
    )
}
_HASH_LABELS = ('pod-template-hash', 'controller-revision-hash', 'controller.kubernetes.io/hash')


class Stalled(Exception):
    """A condition that a scenario waited for did not come true."""


@dataclass(frozen=True, slots=True)
class Scenario:
    name: str
    steps: Callable[[Play], Awaitable[None]]
    alone: bool
    """Whether the scenario runs alone on its own nodes, because it changes nodes or counts on their room."""
    slow: bool
    """Whether the scenario waits for one of upstream's timers."""
    gate: str = ''

    def runs_with(self, gates: Gates) -> bool:
        return not self.gate or gates.is_enabled(self.gate)


SCENARIOS: list[Scenario] = []


def scenario(
    *, alone: bool = False, slow: bool = False, gate: str = ''
) -> Callable[[Callable[[Play], Awaitable[None]]], None]:
    return lambda steps: SCENARIOS.append(Scenario(steps.__name__, steps, alone, slow, gate))


def _by_scenario(obj: Obj) -> Iterator[str]:
    """The scenario of an object: that of its namespace. A cluster-scoped object is named after that namespace."""
    about = obj.get('involvedObject') or obj['metadata']
    name = about.get('namespace') or get_path(obj, 'spec.nodeName') or about['name']
    yield '-'.join(name.split('-')[:2])


class Side:
    """One control plane, with caches of everything that scenarios look at."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.kubelet = Kubelet(client)
        served = KINDS | (DEVICE_KINDS if client.release.gates.is_enabled('DynamicResourceAllocation') else {})
        self.informers = {kind: Informer(client, r, indexers={'scenario': _by_scenario}) for kind, r in served.items()}
        self.hashes: dict[str, dict[str, str]] = {}
        """By namespace: each template hash, and its number in the order of appearance."""
        for kind in ('ReplicaSet', 'ControllerRevision'):
            self.informers[kind].on_change(self._number_hash)

    def _number_hash(self, _: Obj | None, new: Obj | None) -> None:
        for mark in filter(None, map(labels_of(new or {}).get, _HASH_LABELS)):
            known = self.hashes.setdefault(namespace_of(new or {}), {})
            known.setdefault(mark, f'HASH{len(known) + 1}')


class Play:
    """One scenario on one side. A target is `Kind/name`."""

    def __init__(self, side: Side, namespace: str, nodes: Sequence[str], look: Callable[[], Awaitable[None]]) -> None:
        self._side = side
        self.client = side.client
        self.kubelet = side.kubelet
        self.namespace = namespace
        self.nodes = nodes
        self.look = look
        self._answers: list[Obj] = []
        self._recorded: tuple[list[Obj], Record] = [], {}

    def record(self) -> Record:
        objects = [*(obj for kind in self._side.informers for obj in self.all(kind)), *self._answers]
        if objects != self._recorded[0]:
            encoded = base64.b64encode(self.namespace.encode()).decode()  # as in the Secret of a token
            names = {self.namespace: 'NS', encoded: 'NS', **self._side.hashes.get(self.namespace, {})}
            self._recorded = objects, record(objects, names)
        return self._recorded[1]

    # --- reading

    def now(self) -> datetime:
        return self.client.env.clock.wall()

    def all(self, kind: str, prefix: str = '') -> list[Obj]:
        found = self._side.informers[kind].store.by_index('scenario', self.namespace)
        return sorted((obj for obj in found if name_of(obj).startswith(prefix)), key=name_of)

    def get(self, target: str) -> Obj:
        """The target from the side's cache; empty while there is no such object."""
        resource, name, namespace = self._locate(target)
        return self._side.informers[resource.kind].store.get(f'{namespace}/{name}' if namespace else name) or {}

    def _locate(self, target: str) -> tuple[Resource, str, str | None]:
        kind, name = target.split('/')
        resource = self._side.informers[kind].resource
        return resource, name, self.namespace if resource.namespaced else None

    # --- writing

    async def create(self, target: str, spec: Obj | None = None, *, meta: Obj | None = None, **fields: Any) -> Obj:
        resource, name, namespace = self._locate(target)
        metadata = {'name': name, **({'namespace': namespace} if namespace else {}), **(meta or {})}
        return await self.client.create(resource, {'metadata': metadata, **({'spec': spec} if spec else {}), **fields})

    async def patch(self, target: str, subresource: str | None = None, **change: Any) -> Obj:
        resource, name, namespace = self._locate(target)
        return await self.client.patch(resource, name, change, namespace, subresource=subresource)

    async def delete(self, target: str, propagation: Propagation = 'Background', grace_s: int | None = None) -> None:
        await self.client.delete(*self._locate(target), propagation=propagation, grace_period_s=grace_s)

    async def answer(self, name: str, request: Awaitable[object]) -> None:
        """Compare the outcome of a request too."""
        try:
            await request
        except ApiError as e:
            self.note(name, {'code': e.code, 'message': str(e)})
        else:
            self.note(name, 'accepted')

    def note(self, name: str, value: object) -> None:
        """Compare a value that no object shows."""
        self._answers.append({'kind': 'Answer', 'metadata': {'name': name}, 'value': value})

    # --- pods and workloads

    def pod_spec(self, image: str = 'app', *, container: Obj | None = None, **more: Any) -> Obj:
        """A pod spec for the first node, unless `nodeSelector` says otherwise.

        Among equal nodes, schedulers pick at random.
        """
        containers = [{'name': 'c', 'image': image, **(container or {})}]
        return {'containers': containers, 'nodeSelector': {HOST: self.nodes[0]}, **more}

    def template(self, app: str, image: str = 'app', **more: Any) -> Obj:
        return {'metadata': {'labels': {'app': app}}, 'spec': self.pod_spec(image, **more)}

    async def pod(self, name: str, image: str = 'app', *, app: str = '', **more: Any) -> Obj:
        return await self.create(f'Pod/{name}', self.pod_spec(image, **more), meta={'labels': {'app': app or name}})

    async def workload(self, target: str, image: str = 'app', *, pod: Obj | None = None, **spec: Any) -> Obj:
        app = target.split('/')[1]
        template = self.template(app, image, **(pod or {}))
        return await self.create(target, {'selector': {'matchLabels': {'app': app}}, 'template': template, **spec})

    async def set_image(self, target: str, image: str) -> None:
        await self.patch(target, spec={'template': {'spec': {'containers': [{'name': 'c', 'image': image}]}}})

    # --- waiting

    async def until(self, what: str, holds: Callable[[], object]) -> None:
        try:
            await until(holds, within_s=PATIENCE_S, every_s=POLL_S, failure=TimeoutError)
        except TimeoutError:
            raise Stalled(what) from None

    async def status(self, target: str, **wanted: Any) -> None:
        """Wait until the status has these fields, for the newest generation. A count of 0 may be absent."""
        generation = (await self.client.get(*self._locate(target)))['metadata'].get('generation', 0)

        def holds() -> bool:
            status = self.get(target).get('status') or {}
            current = status.get('observedGeneration', generation) >= generation
            return current and all(status.get(field, 0) == value for field, value in wanted.items())

        await self.until(f'{target} with {wanted}', holds)

    async def condition(self, target: str, kind: str, status: str = 'True', reason: str = '') -> None:
        def holds() -> bool:
            found = get_condition(self.get(target), kind) or {}
            return found.get('status') == status and reason in ('', found.get('reason'))

        await self.until(f'{target} with {kind}={status} {reason}', holds)

    async def count(self, kind: str, number: int, prefix: str = '') -> list[Obj]:
        await self.until(f'{number} of {kind} {prefix}', lambda: len(self.all(kind, prefix)) == number)
        return self.all(kind, prefix)

    async def running(self, number: int, image: str = 'app') -> list[Obj]:
        """Wait until this many pods of the image are ready, and return them."""

        def ready() -> list[Obj]:
            pods = (pod for pod in self.all('Pod') if is_pod_ready(pod) and not deleting(pod))
            return [pod for pod in pods if pod['spec']['containers'][0]['image'] == image]

        await self.until(f'{number} ready pods of {image}', lambda: len(ready()) == number)
        return ready()

    async def gone(self, target: str) -> None:
        await self.until(f'{target} gone', lambda: not self.get(target))

    async def event(self, reason: str) -> None:
        await self.until(f'the Event {reason}', lambda: any(e['reason'] == reason for e in self.all('Event')))
