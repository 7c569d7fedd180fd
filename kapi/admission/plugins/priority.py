"""Priority: the class named by a pod becomes its number; no class means the global default, or zero."""

from __future__ import annotations

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.errors import Forbidden
from kapi.storage.cache import Cache
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj

PREFIX = '/registry/scheduling.k8s.io/priorityclasses/'


class Priority(Plugin):
    name = 'Priority'
    operations: frozenset[Operation] = frozenset({'CREATE'})
    about = frozenset({('', 'pods')})
    subresources = frozenset({''})
    keeps_defaults = True

    def __init__(self, cache: Cache) -> None:
        self._cache = cache
        self._classes = cache.resource(PREFIX)
        self._global: Obj | None = None
        self._changes = -1

    async def mutate(self, a: Attributes) -> None:
        if a.obj is None:
            return
        spec = a.obj.setdefault('spec', {})
        name = spec.get('priorityClassName') or ''
        found = await self._class(name) if name else self._default()
        if found is None and name:
            raise Forbidden.on(PODS, a.name, f'no PriorityClass with name {name} was found')
        value = found['value'] if found else 0
        if spec.get('priority') is not None and spec['priority'] != value:
            why = (
                'the integer value of priority must not be provided in pod spec; priority admission controller '
                f'computed {value} from the given PriorityClass name'
            )
            raise Forbidden.on(PODS, a.name, why)
        spec['priority'] = value
        if found:
            spec['priorityClassName'] = found['metadata']['name']
        spec.setdefault('preemptionPolicy', (found or {}).get('preemptionPolicy') or 'PreemptLowerPriority')

    async def _class(self, name: str) -> Obj | None:
        entry = self._cache.peek(PREFIX + name)
        if entry is None:
            await self._cache.fresh()
            entry = self._cache.peek(PREFIX + name)
        return entry.obj if entry is not None else None

    def _default(self) -> Obj | None:
        if self._changes != self._classes.changes:
            found = [e.obj for e in self._classes.select(PREFIX) if e.obj.get('globalDefault')]
            self._global, self._changes = min(found, key=lambda c: c['value'], default=None), self._classes.changes
        return self._global
