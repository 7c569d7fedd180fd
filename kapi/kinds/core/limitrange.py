"""LimitRange: defaults and bounds for what one pod, container or claim may ask."""

from kapi.kinds.base import PlainStrategy, fill_empty
from kapi.kinds.field import Field, unique
from kapi.kinds.resources import container_resource_name, may_overcommit, normalize_resources, resource_name
from kapi.registry.kind import Kind
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path

AMOUNTS = ('max', 'min', 'default', 'defaultRequest', 'maxLimitRequestRatio')
_ORDERED = (
    ('min', 'max', 'min', 'min value {} is greater than max value {}'),
    ('min', 'defaultRequest', 'defaultRequest', 'min value {} is greater than default request value {}'),
    ('defaultRequest', 'max', 'defaultRequest', 'default request value {} is greater than max value {}'),
    ('defaultRequest', 'default', 'defaultRequest', 'default request value {} is greater than default limit value {}'),
    ('min', 'default', 'default', 'min value {} is greater than default value {}'),
    ('default', 'max', 'default', 'default value {} is greater than max value {}'),
)
"""Pairs that must be in order: the lower amount, the higher one, the field that is blamed, and the message."""


class LimitRangeStrategy(PlainStrategy):
    create_on_update = True

    def default(self, obj: Obj) -> None:
        """Default the limits of containers: `default` from `max`; `defaultRequest` from `default`, else from `min`."""
        for limit in get_path(obj, 'spec.limits') or ():
            for field in AMOUNTS:
                normalize_resources(limit.get(field))
            if limit.get('type') != 'Container':
                continue
            for target, source in (('default', 'max'), ('defaultRequest', 'default'), ('defaultRequest', 'min')):
                for name, amount in (limit.get(source) or {}).items():
                    limit.setdefault(target, {}).setdefault(name, amount)

    def prepare(self, new: Obj, old: Obj | None) -> None:
        fill_empty(new['metadata'], name=new['metadata'].get('uid'))

    def check(self, obj: Field) -> None:
        unique(obj['spec']['limits'], 'type')
        for limit in obj['spec']['limits']:
            _type(limit)
            _amounts(limit)


def _type(limit: Field) -> None:
    kind = limit['type']
    kind.matches(names.label_key)
    of_pods = kind.value in {'Pod', 'Container'}
    if kind.value == 'PersistentVolumeClaim':
        if 'storage' not in limit['min'] and 'storage' not in limit['max']:
            limit['limits'].required('either minimum or maximum storage value is required, but neither was provided')
    elif not of_pods and '/' not in kind and not names.label_key(kind.text):
        kind.invalid('must be a standard limit type or fully qualified')
    for amounts in limit.filled(*AMOUNTS):
        if kind.value == 'Pod' and amounts.key in {'default', 'defaultRequest'}:
            amounts.forbidden("may not be specified when `type` is 'Pod'")
            continue
        for entry in amounts.entries():
            entry.holding(entry.key).matches(container_resource_name if of_pods else resource_name)


def _amounts(limit: Field) -> None:
    for lower, higher, blamed, message in _ORDERED[: 1 if limit.get('type') == 'Pod' else None]:
        for low in limit[lower].entries():
            high = limit[higher][low.key]
            if high and low.amount > high.amount:
                limit[blamed].entry(low.key).invalid(message.format(low.value, high.value))
    for ratio in limit['maxLimitRequestRatio'].entries():
        low = limit['min'][ratio.key]
        high = limit['max'][ratio.key]
        if ratio.amount < 1:
            ratio.invalid(f'ratio {ratio.value} is less than 1')
        if low.amount and high.given and ratio.amount > high.amount / low.amount:
            ratio.invalid(f'ratio {ratio.value} is greater than max/min = {high.amount / low.amount:.6f}')
    for request in limit['defaultRequest'].entries():
        name = request.key
        default = limit['default'][request.key]
        if default and not may_overcommit(name) and default.amount != request.amount:
            request.invalid(
                f'default value {default.value} must equal to defaultRequest value {request.value} in {name}'
            )


KIND = Kind(resource=Resource('', 'v1', 'limitranges', 'LimitRange'), strategy=LimitRangeStrategy(), short=('limits',))
