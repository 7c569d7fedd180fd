"""Checks that the ConfigMaps and Secrets of simulated pods exist, and have the keys that the pods name.

Each check reads the objects anew, so nothing is watched or cached. Checks that wait together share their reads.
"""

from collections.abc import Callable, Collection, Iterator
from typing import NamedTuple, NoReturn

from kclient.api import Client
from kclient.confirm import read
from kclient.errors import ClientError
from kclient.queue import WorkQueue
from kcore.meta.gvk import CONFIGMAPS, SECRETS, Resource
from kcore.meta.objects import Obj, namespace_of

_TOKEN_VOLUME = 'kube-api-access-'  # noqa: S105 — a name
_IN_VOLUMES = {'configMap': CONFIGMAPS, 'secret': SECRETS}
_IN_VARIABLES = {
    'configMapRef': CONFIGMAPS,
    'configMapKeyRef': CONFIGMAPS,
    'secretRef': SECRETS,
    'secretKeyRef': SECRETS,
}


class Need(NamedTuple):
    """An object without which a pod or a container does not start."""

    resource: Resource
    namespace: str
    name: str
    keys: tuple[str, ...]
    volume: str = ''
    """Empty if the container's variables need the object."""

    def problem(self, found: Obj | None) -> str:
        """The kubelet's message if this version of the object does not meet the need."""
        if found is None:
            return f'{self.resource.kind.lower()} "{self.name}" not found'
        present = {*(found.get('data') or ()), *((self.volume and found.get('binaryData')) or ())}
        key = next((key for key in self.keys if key not in present), None)
        if key is None:
            return ''
        if not self.volume:
            return f"couldn't find key {key} in {self.resource.kind} {self.namespace}/{self.name}"
        if self.resource == SECRETS:
            return f'references non-existent secret key: {key}'
        return f'configmap references non-existent config key: {key}'


def of_volumes(pod: Obj) -> Iterator[Need]:
    """What the mounted volumes need. The token's volume is left out, because every namespace gets its ConfigMap."""
    spec = pod['spec']
    containers = (c for field in ('initContainers', 'containers') for c in spec.get(field) or ())
    mounted = {mount['name'] for c in containers for mount in c.get('volumeMounts') or ()}
    for volume in spec.get('volumes') or ():
        if volume['name'] not in mounted or volume['name'].startswith(_TOKEN_VOLUME):
            continue
        for source in (volume, *((volume.get('projected') or {}).get('sources') or ())):
            for field, resource in _IN_VOLUMES.items():
                ref = source.get(field)
                if ref and not ref.get('optional'):
                    name = ref.get('secretName') or ref.get('name', '')
                    keys = tuple(item['key'] for item in ref.get('items') or ())
                    yield Need(resource, namespace_of(pod), name, keys, volume['name'])


def of_variables(pod: Obj, container: Obj) -> Iterator[Need]:
    single = (entry.get('valueFrom') or {} for entry in container.get('env') or ())
    for source in (*(container.get('envFrom') or ()), *single):
        for field, resource in _IN_VARIABLES.items():
            ref = source.get(field)
            if ref and not ref.get('optional'):
                yield Need(resource, namespace_of(pod), ref.get('name', ''), (ref['key'],) if 'key' in ref else ())


class References:
    """Makes the checks of one simulator, while `run` runs."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._waiting: list[tuple[Collection[Need], Callable[[str], None]]] = []
        self._due: WorkQueue[str] = WorkQueue(client.env)
        client.progress.track('references', self._due.has_work)

    def check(self, needs: Collection[Need], done: Callable[[str], None]) -> None:
        """Call `done` later with the first problem, or with an empty string."""
        self._waiting.append((needs, done))
        self._due.add('checks')

    async def run(self) -> NoReturn:
        while True:
            key = await self._due.get()
            checks, self._waiting = self._waiting, []
            known: dict[tuple[Resource, str, str], Obj | None] = {}
            for needs, done in checks:
                done(await self._first_problem(needs, known))
            self._due.done(key)

    async def _first_problem(self, needs: Collection[Need], known: dict[tuple[Resource, str, str], Obj | None]) -> str:
        for need in needs:
            key = need.resource, need.namespace, need.name
            try:
                if key not in known:
                    known[key] = await read(self._client, need.resource, need.name, need.namespace)
                why = need.problem(known[key])
            except ClientError as e:
                why = f'{need.resource.kind.lower()} "{need.name}" was not read: {e}'
            if why:
                return f'MountVolume.SetUp failed for volume "{need.volume}" : {why}' if need.volume else why
        return ''
