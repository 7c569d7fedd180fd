"""Priority: the class named by a pod becomes its number; no class means the global default, or zero.

Source: plugin/pkg/admission/priority/admission.go.
"""

from kapi.admission.chain import Attributes, Handling, Operation, Phase, Plugin, look_up
from kapi.storage.cache import Cache
from kcore.meta.objects import Obj, name_of, spec_of

PREFIX = '/registry/scheduling.k8s.io/priorityclasses/'
_COMPUTED = {'priority': 'integer value of priority', 'preemptionPolicy': 'string value of PreemptionPolicy'}


class Priority(Plugin):
    name = 'Priority'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    resources = frozenset({('', 'pods'), ('scheduling.k8s.io', 'priorityclasses')})
    subresources = frozenset({''})
    keeps_defaults = True

    def __init__(self, cache: Cache) -> None:
        self._cache = cache
        self._classes = cache.resource(PREFIX)
        self._global: Obj | None = None
        self._changes = -1

    def handles(self, phase: Phase, a: Attributes) -> Handling:
        """The plugin mutates pods and validates PriorityClasses."""
        return super().handles(phase, a) if (phase == 'mutate') == a.is_for('', 'pods') else 'never'

    def may_change(self, a: Attributes) -> bool:
        return not spec_of(a.obj or {}).keys() >= _COMPUTED.keys()

    async def mutate(self, a: Attributes) -> None:
        if a.obj is None:
            return
        spec = a.obj['spec']
        if a.old is not None:
            spec |= {key: a.old['spec'][key] for key in _COMPUTED if key in a.old['spec'] and key not in spec}
            return
        name = spec.get('priorityClassName')
        found = await look_up(self._cache, PREFIX + name) if name else self._default()
        if found is not None:
            spec['priorityClassName'] = name_of(found)
        elif name:
            raise a.forbidden(f'no PriorityClass with name {name} was found')
        found = found or {}
        _compute(a, spec, 'priority', found.get('value') or 0)
        _compute(a, spec, 'preemptionPolicy', found.get('preemptionPolicy') or 'PreemptLowerPriority')

    async def validate(self, a: Attributes) -> None:
        if a.obj is None or not a.obj.get('globalDefault') or (a.old or {}).get('globalDefault'):
            return  # the store may hold several defaults, and each of them can still be updated
        await self._cache.fresh()
        other = self._default()
        if other is not None:
            why = f'PriorityClass {name_of(other)} is already marked as default. Only one default can exist'
            raise a.forbidden(why)

    def _default(self) -> Obj | None:
        if self._changes != self._classes.changes:
            found = [e.obj for e in self._classes.select(PREFIX) if e.obj.get('globalDefault')]
            self._global = min(found, key=lambda c: c['value'], default=None)
            self._changes = self._classes.changes
        return self._global


def _compute(a: Attributes, spec: Obj, key: str, value: object) -> None:
    if spec.setdefault(key, value) != value:
        why = f'priority admission controller computed {value} from the given PriorityClass name'
        raise a.forbidden(f'the {_COMPUTED[key]} ({spec[key]}) must not be provided in pod spec; {why}')
