"""LimitRanger: a namespace's LimitRanges fill in what containers do not ask for, and bound what they do.

Source: plugin/pkg/admission/limitranger/admission.go.
"""

import operator
from collections.abc import Iterator

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.storage.cache import Cache
from kcore.meta import quantity
from kcore.meta.objects import Obj, deleting, get_path, spec_of
from kcore.meta.podresources import Side, exactly, pod_total
from kcore.meta.quantity import parse

LIMIT_RANGES = '/registry/limitranges/'
ANNOTATION = 'kubernetes.io/limit-ranger'


class LimitRanger(Plugin):
    name = 'LimitRanger'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    resources = frozenset({('', 'pods'), ('', 'persistentvolumeclaims')})
    subresources = frozenset({'', 'resize'})
    keeps_defaults = True

    def __init__(self, cache: Cache) -> None:
        self._cache = cache
        self.configuration = cache.resource(LIMIT_RANGES)

    def may_change(self, a: Attributes) -> bool:
        return bool(a.subresource)

    def _ranges(self, a: Attributes) -> list[list[Obj]]:
        """The limits of each LimitRange that applies. An update of a pod cannot change its resources."""
        if a.old is not None and (deleting(a.old) or a.is_for('', 'pods')):
            return []
        entries = self._cache.resource(LIMIT_RANGES).select(f'{LIMIT_RANGES}{a.namespace}/')
        return [spec_of(entry.obj).get('limits') or [] for entry in entries]

    async def mutate(self, a: Attributes) -> None:
        if a.obj is not None and a.kind.resource.plural == 'pods':
            for limits in self._ranges(a):
                _fill(a.obj, [limit for limit in limits if limit.get('type') == 'Container'])

    async def validate(self, a: Attributes) -> None:
        spec = spec_of(a.obj or {})
        check = _of_pod if a.kind.resource.plural == 'pods' else _of_claim
        for limits in self._ranges(a):
            faults = list(dict.fromkeys(fault for limit in limits for fault in check(limit, spec)))
            if faults:
                raise a.forbidden(faults[0] if len(faults) == 1 else f'[{", ".join(faults)}]')


def _fill(pod: Obj, limits: list[Obj]) -> None:
    """Give each container the defaults that it lacks, and list them in an annotation."""
    defaults = {
        side: {name: amount for limit in limits for name, amount in (limit.get(source) or {}).items()}
        for side, source in (('requests', 'defaultRequest'), ('limits', 'default'))
    }
    notes = []
    for field, word in (('containers', 'container'), ('initContainers', 'init container')):
        for container in pod['spec'].get(field) or ():
            resources = container['resources']
            for side, amounts in defaults.items():
                missing = sorted(amounts.keys() - (resources.get(side) or {}).keys())
                if missing:
                    resources[side] = amounts | (resources.get(side) or {})
                    notes.append(f'{", ".join(missing)} {side[:-1]} for {word} {container.get("name", "")}')
    if notes:
        pod['metadata'].setdefault('annotations', {})[ANNOTATION] = f'LimitRanger plugin set: {"; ".join(notes)}'


def _of_claim(limit: Obj, spec: Obj) -> Iterator[str]:
    if limit.get('type') == 'PersistentVolumeClaim':
        requests = {'request': get_path(spec, 'resources.requests') or {}}
        yield from _bounds(limit, 'min', requests)
        yield from _bounds(limit, 'max', requests)


def _of_pod(limit: Obj, spec: Obj) -> Iterator[str]:
    containers = [*(spec.get('containers') or ()), *(spec.get('initContainers') or ())]
    if limit.get('type') == 'Container':
        stated = [container.get('resources') or {} for container in containers]
    elif limit.get('type') == 'Pod':
        stated = [{side: _total(spec, containers, side) for side in ('requests', 'limits')}]
    else:
        return
    for resources in stated:
        requests = resources.get('requests') or {}
        limits = resources.get('limits') or {}
        yield from _bounds(limit, 'min', {'request': requests, 'limit': limits})
        yield from _bounds(limit, 'max', {'limit': limits, 'request': requests})
        yield from _ratios(limit, requests, limits)


def _total(spec: Obj, containers: list[Obj], side: Side) -> Obj:
    """The pod's total requests or limits, without overhead. Each sum has the notation of its first part."""
    first = {k: v for c in (*reversed(containers), spec) for k, v in (get_path(c, f'resources.{side}') or {}).items()}
    total = pod_total(spec | {'overhead': None}, side, exactly)
    return {name: quantity.format(amount, quantity.format_of(first[name])) for name, amount in total.items()}


def _bounds(limit: Obj, bound: str, sides: dict[str, Obj]) -> Iterator[str]:
    """The violations of a limit's `min` or `max`. The first of `sides` must state each bounded resource."""
    needed = next(iter(sides))
    beyond = operator.lt if bound == 'min' else operator.gt
    for name, allowed in (limit.get(bound) or {}).items():
        rule = f'{bound}imum {name} usage per {limit["type"]} is {allowed}'
        if name not in sides[needed]:
            yield f'{rule}.  No {needed} is specified'
            continue
        for side, amounts in sides.items():
            if name in amounts and beyond(parse(amounts[name]), parse(allowed)):
                yield f'{rule}, but {side} is {amounts[name]}'
                break


def _ratios(limit: Obj, requests: Obj, limits: Obj) -> Iterator[str]:
    for name, allowed in (limit.get('maxLimitRequestRatio') or {}).items():
        asked = parse(requests.get(name, 0))
        bound = parse(limits.get(name, 0))
        rule = f'{name} max limit to request ratio per {limit["type"]} is {allowed}'
        if not asked or not bound:
            side = 'limit' if asked else 'request'
            yield f'{rule}, but no {side} is specified or {side} is 0'
        elif bound / asked > parse(allowed):
            yield f'{rule}, but provided ratio is {float(bound / asked):.6f}'
