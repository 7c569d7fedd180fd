"""An API server in memory that stands in for a controller's client. It knows only metadata, and costs microseconds."""

import asyncio
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import Mock

from kclient.discovery import Discovery, Served
from kclient.errors import ApiError, failure, from_status
from kclient.informer import InformerSet
from kclient.model import ObjectList, WatchEvent
from kclient.progress import Progress
from kclient.queue import WorkQueue
from kcontrol.config import ControlConfig
from kcontrol.controller import Ctx
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS, Resource
from kcore.meta.objects import Obj
from kcore.meta.patch import merge_patch

POLICY_FINALIZERS = {'Foreground': 'foregroundDeletion', 'Orphan': 'orphan'}
VERBS = frozenset({'delete', 'get', 'list', 'patch', 'watch'})


def reference(obj: Obj, **changes: object) -> Obj:
    """An owner reference to an object."""
    meta = obj['metadata']
    return {'apiVersion': obj['apiVersion'], 'kind': obj['kind'], 'name': meta['name'], 'uid': meta['uid'], **changes}


def refusal(code: int, **details: str) -> ApiError:
    return from_status(failure(code, '', f'refused with {code}') | {'details': details})


class MemoryApi:
    """A test changes objects with `add`, `edit` and `remove`, which find them by name. Controllers use the verbs."""

    def __init__(self, env: Env, *served: Resource) -> None:
        self.env = env
        self.progress = Progress()
        self.failing_since: dict[Resource, float] = {}
        self.served = [*served]
        self.silent: dict[str, str] = {}
        """The group versions whose discovery fails."""
        self.discoveries: list[float] = []
        self.objects: dict[str, Obj] = {}
        self.requests: list[tuple[str, str, str | None]] = []
        """The verb and the plural of each request, with the name, or with the namespace of a list or a watch."""
        self.whole: set[str] = set()
        """The plurals that were listed with more than their metadata."""
        self.faults: dict[tuple[str, str], int] = {}
        """The status code with which a verb fails for a plural."""
        self._revision = 0
        self._kinds: dict[str, str] = {}
        self._watches: dict[Resource, list[asyncio.Queue]] = defaultdict(list)
        self._withheld: set[Resource] = set()

    def context(self, **settings: object) -> Ctx:
        """A controller's context, whose recorder is a mock."""
        config = ControlConfig(kubeconfig=Path('/unused'), identity='test', **settings)
        return Ctx(self, self.env, InformerSet(self), Mock(), config, WorkQueue(self.env))

    def add(self, name: str, r: Resource = CONFIGMAPS, *, owners: tuple[Obj, ...] = (), **meta: object) -> Obj:
        made = {'name': name, 'uid': f'uid-{self._revision}'}
        made |= {'namespace': 'default'} if r.namespaced else {}
        made |= {'ownerReferences': [*owners]} if owners else {}
        self._kinds[name] = r.plural
        return self._store({'apiVersion': r.api_version, 'kind': r.kind, 'metadata': made | meta})

    def edit(self, name: str, **meta: object) -> Obj:
        return self._store(merge_patch(self.objects[name], {'metadata': meta}))

    def remove(self, name: str, propagation: str | None = 'Background') -> Obj:
        """Delete an object. As in Kubernetes, a policy replaces the finalizers of other policies."""
        finalizers = self.meta(name).get('finalizers', [])
        if propagation:
            finalizers = [one for one in finalizers if one not in POLICY_FINALIZERS.values()]
        if propagation in POLICY_FINALIZERS:
            finalizers = [*finalizers, POLICY_FINALIZERS[propagation]]
        return self.edit(name, deletionTimestamp='2030-01-01T00:00:00Z', finalizers=finalizers or None)

    def meta(self, name: str) -> Obj:
        return self.objects[name]['metadata']

    def owners(self, name: str) -> list[str]:
        return [ref['name'] for ref in self.meta(name).get('ownerReferences', ())]

    def sent(self, verb: str) -> list[tuple[str, str | None]]:
        return [(plural, name) for sent, plural, name in self.requests if sent == verb]

    @contextmanager
    def gap(self, r: Resource) -> Iterator[None]:
        """The watches of a resource miss the changes of the block, and expire at its end."""
        self._withheld.add(r)
        yield
        self._withheld.remove(r)
        self._send(r, WatchEvent('ERROR', failure(410, 'Expired', 'too old')))

    async def discover(self, _client: object) -> Discovery:
        self.discoveries.append(self.env.clock.monotonic())
        answering = (r for r in self.served if r.api_version not in self.silent)
        return Discovery(tuple(Served(r, VERBS) for r in answering), {**self.silent})

    async def get(self, r, name, namespace=None):
        self._receive('get', r, name)
        return self._find(r, name, namespace)

    async def list(self, r, namespace=None, *, metadata_only=False, **_):
        self._receive('list', r, namespace)
        if not metadata_only:
            self.whole.add(r.plural)
        names = [name for name in self.objects if self._kinds[name] == r.plural]
        items = [self.objects[name] for name in names if namespace in (None, self.meta(name).get('namespace'))]
        return ObjectList(items, str(self._revision + 1), '')

    async def patch(self, r, name, patch, namespace=None, **_):
        self._receive('patch', r, name)
        meta = patch['metadata']
        self._find(r, name, namespace, uid=meta.get('uid'), resourceVersion=meta.get('resourceVersion'))
        return self.edit(name, **{field: value for field, value in meta.items() if field != 'name'})

    async def delete(self, r, name, namespace=None, *, propagation=None, uid=None, resource_version=None):
        self._receive('delete', r, name)
        self._find(r, name, namespace, uid=uid, resourceVersion=resource_version)
        return self.remove(name, propagation)

    async def watch(self, r, namespace=None, *, initial_events=False, **_):
        """The changes from now on. No time passes between an informer's list and its watch."""
        if initial_events:
            raise refusal(422)
        self._receive('watch', r, namespace)
        events = asyncio.Queue()
        self._watches[r].append(events)
        while True:
            yield await events.get()

    def _receive(self, verb: str, r: Resource, name: str | None) -> None:
        self.requests.append((verb, r.plural, name))
        if (verb, r.plural) in self.faults:
            raise refusal(self.faults[verb, r.plural])
        if r not in self.served:
            raise refusal(404)

    def _find(self, r: Resource, name: str, namespace: str | None, **preconditions: str | None) -> Obj:
        if name not in self.objects or (self._kinds[name], self.meta(name).get('namespace')) != (r.plural, namespace):
            raise refusal(404, name=name)
        if any(wanted not in (None, self.meta(name)[field]) for field, wanted in preconditions.items()):
            raise refusal(409)
        return self.objects[name]

    def _store(self, obj: Obj) -> Obj:
        self._revision += 1
        meta = obj['metadata'] | {'resourceVersion': str(self._revision)}
        stored = self.objects[meta['name']] = obj | {'metadata': meta}
        is_gone = 'deletionTimestamp' in meta and not meta.get('finalizers')
        if is_gone:
            del self.objects[meta['name']]
        for r in self._watches:
            if r.plural == self._kinds[meta['name']] and r not in self._withheld:
                self._send(r, WatchEvent('DELETED' if is_gone else 'MODIFIED', stored))
        return stored

    def _send(self, r: Resource, event: WatchEvent) -> None:
        for events in self._watches[r]:
            events.put_nowait(event)
