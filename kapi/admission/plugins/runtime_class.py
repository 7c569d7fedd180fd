"""RuntimeClass: the class that a pod names must exist; its overhead and its scheduling rules become the pod's."""

from math import inf

from kapi.admission.chain import Attributes, Operation, Plugin, look_up
from kapi.storage.cache import Cache
from kcore.meta.objects import Obj, get_path, spec_of
from kcore.meta.podresources import exactly

CLASSES = '/registry/node.k8s.io/runtimeclasses/'
MERGED_MAX = 200
"""The most tolerations that are compared pairwise. A longer list only loses its duplicates."""


class RuntimeClass(Plugin):
    name = 'RuntimeClass'
    operations: frozenset[Operation] = frozenset({'CREATE'})
    resources = frozenset({('', 'pods')})
    subresources = frozenset({''})
    keeps_defaults = True

    def __init__(self, cache: Cache) -> None:
        self._cache = cache

    async def mutate(self, a: Attributes) -> None:
        if a.obj is None:
            return
        found = await self._class_of(a)
        if found is None:
            return
        spec = a.obj['spec']
        fixed = get_path(found, 'overhead.podFixed')
        if fixed:
            _check_overhead(a, spec.setdefault('overhead', dict(fixed)), fixed)
        scheduling = found.get('scheduling')
        if scheduling is not None:
            _schedule(a, spec, scheduling)

    async def validate(self, a: Attributes) -> None:
        overhead = spec_of(a.obj or {}).get('overhead')
        fixed = (await self._class_of(a) or {}).get('overhead')
        if fixed is not None:
            _check_overhead(a, overhead, fixed.get('podFixed'))
        elif overhead or (('spec', 'overhead') in a.empties and not a.is_patched):
            why = 'pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead'
            raise a.forbidden(why)

    async def _class_of(self, a: Attributes) -> Obj | None:
        name = spec_of(a.obj or {}).get('runtimeClassName')
        if not name:
            return None
        found = await look_up(self._cache, CLASSES + name)
        if found is None:
            raise a.forbidden(f'pod rejected: RuntimeClass "{name}" not found')
        return found


def _check_overhead(a: Attributes, overhead: Obj | None, fixed: Obj | None) -> None:
    if exactly(overhead) != exactly(fixed):
        raise a.forbidden("pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead")


def _schedule(a: Attributes, spec: Obj, scheduling: Obj) -> None:
    for key, value in (scheduling.get('nodeSelector') or {}).items():
        own = spec.setdefault('nodeSelector', {}).setdefault(key, value)
        if own != value:
            at = f'nodeSelector[{key}]'
            raise a.forbidden(f'conflict: runtimeClass.scheduling.{at} = {value}; pod.spec.{at} = {own}')
    tolerations = [*(spec.get('tolerations') or ()), *map(dict, scheduling.get('tolerations') or ())]
    if tolerations:
        spec['tolerations'] = _without_redundant(tolerations)


def _without_redundant(tolerations: list[Obj]) -> list[Obj]:
    """The tolerations without duplicates, and without those that another covers. Source: pkg/util/tolerations."""
    distinct = list({frozenset(t.items()): t for t in tolerations}.values())
    if len(distinct) > MERGED_MAX:
        return distinct
    kept: list[Obj] = []
    for i, toleration in enumerate(distinct):
        if not any(_covers(other, toleration) for other in (*kept, *distinct[i + 1 :])):
            kept.append(toleration)
    return kept


def _covers(wide: Obj, narrow: Obj) -> bool:
    exists = wide.get('operator') == 'Exists'
    seconds = wide.get('tolerationSeconds')
    return (
        (wide.get('key') == narrow.get('key') or (exists and not wide.get('key')))
        and wide.get('effect') in {None, narrow.get('effect')}
        and (wide.get('effect') != 'NoExecute' or seconds is None or narrow.get('tolerationSeconds', inf) <= seconds)
        and (exists or (narrow.get('operator') == 'Equal' and narrow.get('value') == wide.get('value')))
    )
