"""All changes of a simulated cluster, read from the store itself, and the checks that need only them."""

from collections import defaultdict
from typing import NamedTuple

import orjson

from kapi.storage.cache import REGISTRY, resource_prefix
from kapi.storage.urls import open_storage
from kcore.meta.objects import Obj, condition_is, labels_of, name_of, status_of, uid_of
from tests.support.sim.cluster.parts import STORE_URL


class Violation(AssertionError):
    """The cluster has broken a promise."""


def require(holds: object, complaint: str) -> None:
    if not holds:
        raise Violation(complaint)


class Change(NamedTuple):
    at: float
    revision: int
    obj: Obj
    deleted: bool


class Record:
    def __init__(self, env) -> None:
        self._env = env
        self.changes: dict[str, list[Change]] = defaultdict(list)
        """The changes of each resource, by its plural. Of the namespaces, only `default` counts."""
        self.objects: dict[str, dict[str, Obj]] = defaultdict(dict)
        """The present objects of each resource, by name."""
        self.trace: list[tuple[float, str]] = []
        """The time and the key of every change. It is equal in all runs of a seed."""

    async def follow(self) -> None:
        storage = open_storage(STORE_URL, self._env)
        await storage.start()
        try:
            async for batch in storage.watch(REGISTRY, from_rv=1):
                for event in batch.events:
                    self._add(event)
        finally:
            await storage.close()

    def _add(self, event) -> None:
        now = self._env.clock.monotonic()
        self.trace.append((now, event.key))
        plural = resource_prefix(event.key).split('/')[-2]
        if plural != 'nodes' and '/default/' not in event.key:
            return
        obj = orjson.loads(event.value)
        obj['metadata']['resourceVersion'] = str(event.rv)
        self.changes[plural].append(Change(now, event.rv, obj, event.deleted))
        self.objects[plural][name_of(obj)] = obj
        if event.deleted:
            del self.objects[plural][name_of(obj)]

    def pods_of(self, app: str) -> list[Obj]:
        return [pod for pod in self.objects['pods'].values() if labels_of(pod)['app'] == app]

    def check_job(self, name: str) -> None:
        """Check that a complete Job has counted each of its pods at most once, and each that it has let go.

        A frozen API server may create a pod long after the request, so a Job can have more pods than it needs.
        """
        end = next(c for c in self.changes['jobs'] if name_of(c.obj) == name and condition_is(c.obj, 'Complete'))
        earlier = (c.obj for c in self.changes['pods'] if c.revision < end.revision)
        pods = {uid_of(pod): pod for pod in earlier if labels_of(pod)['app'] == name}.values()
        deleted = [pod for pod in pods if 'deletionTimestamp' in pod['metadata']]
        status = status_of(end.obj)
        for phase in ('Succeeded', 'Failed'):
            ended = [pod for pod in pods if status_of(pod)['phase'] == phase and pod not in deleted]
            released = [pod for pod in ended if not pod['metadata'].get('finalizers')]
            counted = status.get(phase.lower(), 0)
            require(
                len(released) <= counted <= len(ended) + len(deleted),
                f'{name} counts {counted} pods as {phase}; {len(ended)} are, and {len(deleted)} were deleted',
            )
        require(status['succeeded'] + status.get('failed', 0) <= len(pods), f'{name} counts more pods than it had')
