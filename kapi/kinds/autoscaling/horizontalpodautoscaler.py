"""HorizontalPodAutoscaler: replicas that follow a metric."""

from __future__ import annotations

from datetime import datetime
from types import MappingProxyType

from kapi.kinds.base import PlainStrategy, ensure_spec, put_defaults
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, NONE, UNKNOWN, UNSET, number, text
from kapi.kinds.resources import check_amount, container_resource_name
from kapi.kinds.rules import check_reference
from kapi.registry.kind import Col, Kind, Status
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path

DEFAULT_CPU_PERCENT = 80
SHOWN_MAX = 2
_SOURCES = {
    'Resource': 'resource',
    'ContainerResource': 'containerResource',
    'Pods': 'pods',
    'Object': 'object',
    'External': 'external',
}
_SCALE_UP = ({'type': 'Pods', 'value': 4, 'periodSeconds': 15}, {'type': 'Percent', 'value': 100, 'periodSeconds': 15})
_SCALE_DOWN = ({'type': 'Percent', 'value': 100, 'periodSeconds': 15},)


class HorizontalPodAutoscalerStrategy(PlainStrategy):
    first_status = MappingProxyType({'desiredReplicas': 0})

    def default(self, obj: Obj) -> None:
        spec = ensure_spec(obj)
        put_defaults(spec, minReplicas=1)
        if not spec.get('metrics'):
            target = {'type': 'Utilization', 'averageUtilization': DEFAULT_CPU_PERCENT}
            spec['metrics'] = [{'type': 'Resource', 'resource': {'name': 'cpu', 'target': target}}]
        behavior = spec.get('behavior')
        if isinstance(behavior, dict):
            up, down = behavior.setdefault('scaleUp', {}), behavior.setdefault('scaleDown', {})
            put_defaults(up, stabilizationWindowSeconds=0, selectPolicy='Max', policies=[dict(p) for p in _SCALE_UP])
            put_defaults(down, selectPolicy='Max', policies=[dict(p) for p in _SCALE_DOWN])

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        spec['minReplicas'].at_least(1)
        spec['maxReplicas'].positive('must be greater than 0')
        spec['maxReplicas'].at_least(spec['minReplicas'].number, 'must be greater than or equal to `minReplicas`')
        check_reference(spec['scaleTargetRef'])
        for metric in spec['metrics']:
            _check_metric(metric)
        for rules in spec['behavior'].present('scaleUp', 'scaleDown'):
            _check_scaling(rules)

    def check_status(self, status: Field) -> None:
        status.not_negative('currentReplicas', 'desiredReplicas')


def _check_metric(metric: Field) -> None:
    metric['type'].choice(*_SOURCES)
    if metric.get('type') not in _SOURCES:
        return
    source = metric[_SOURCES[metric.get('type')]]
    for other in metric.present(*_SOURCES.values()):
        if other.key != source.key:
            other.forbidden('must populate the given metric source only')
    if not source.require('must populate information for the given metric source'):
        return
    if source.key == 'resource':
        source['name'].require('must specify a resource name')
    elif source.key == 'containerResource':
        source['name'].name(container_resource_name)
        source['container'].name(names.dns_label)
    else:
        source['metric']['name'].name(names.path_segment)
    if source.key == 'object':
        check_reference(source['describedObject'])
    _check_target(source['target'], source.key)


def _check_target(target: Field, source: str) -> None:
    if target.get('type') not in {'Utilization', 'Value', 'AverageValue'}:
        target['type'].invalid('must be either Utilization, Value, or AverageValue')
    for value in target.present('value', 'averageValue'):
        if value.amount <= 0:
            value.invalid('must be positive')
    average, utilization = target['averageValue'], target['averageUtilization']
    utilization.at_least(1, 'must be greater than 0')
    if source == 'pods':
        average.require('must specify a positive target averageValue')
    elif source in {'object', 'external'}:
        if 'value' not in target:
            average.require('must set either a target value or averageValue')
        elif source == 'external' and average.given:
            target['value'].forbidden('may not set both a target value for metric and a per-pod target')
    elif utilization.given:
        average.forbid('may not set both a target raw value and a target utilization')
    elif not average.given:
        utilization.required('must set either a target raw value or a target utilization')


def _check_scaling(rules: Field) -> None:
    rules['stabilizationWindowSeconds'].at_least(0, 'must be greater than or equal to zero')
    rules['stabilizationWindowSeconds'].at_most(3600)
    rules['selectPolicy'].one_of('Disabled', 'Max', 'Min')
    check_amount(rules['tolerance'])
    for policy in rules['policies']:
        policy['type'].choice('Percent', 'Pods')
        policy['value'].positive()
        policy['periodSeconds'].positive()
        policy['periodSeconds'].at_most(1800)


def reference(obj: Obj, _now: datetime) -> str:
    ref = get_path(obj, 'spec.scaleTargetRef') or {}
    return f'{ref.get("kind", "")}/{ref.get("name", "")}'


def _compared(target: Obj, source: str) -> str:
    """Which figure of a metric is compared with its target."""
    if target.get('averageValue') is not None or source == 'pods':
        return 'averageValue'
    return 'value' if source in {'object', 'external'} else 'averageUtilization'


def _metric(source: str, wanted: Obj, seen: Obj) -> str:
    target = wanted.get('target') or {}
    field = _compared(target, source)
    percent = '%' if field == 'averageUtilization' else ''
    now = f'{seen[field]}{percent}' if seen.get(field) is not None else UNKNOWN
    goal = f'{target[field]}{percent}' if target.get(field) is not None else '<auto>'
    if source in {'object', 'external'}:
        return f'{now}/{goal} (avg)' if field == 'averageValue' else f'{now}/{goal}'
    return f'{wanted["name"]}: {now}/{goal}' if wanted.get('name') else f'{now}/{goal}'


def targets(obj: Obj, _now: datetime) -> str:
    metrics = get_path(obj, 'spec.metrics') or []
    current = get_path(obj, 'status.currentMetrics') or []
    found: list[str] = []
    for i, metric in enumerate(metrics[:SHOWN_MAX]):
        source = _SOURCES.get(metric.get('type', ''), '')
        seen = (current[i].get(source) or {}).get('current') if i < len(current) else None
        found.append(_metric(source, metric.get(source) or {}, seen or {}) if source else '<unknown type>')
    more = f' + {len(metrics) - SHOWN_MAX} more...' if len(metrics) > SHOWN_MAX else ''
    return ', '.join(found) + more or NONE


KIND = Kind(
    resource=Resource('autoscaling', 'v2', 'horizontalpodautoscalers', 'HorizontalPodAutoscaler'),
    strategy=HorizontalPodAutoscalerStrategy(),
    short=('hpa',),
    categories=('all',),
    subresources=(Status(),),
    columns=(
        Col('Reference', reference, description='What is scaled.'),
        Col('Targets', targets, description='Metrics: present/wanted.'),
        Col('MinPods', text('spec.minReplicas', UNSET), description='Fewest replicas.'),
        Col('MaxPods', number('spec.maxReplicas'), description='Most replicas.'),
        Col('Replicas', number('status.currentReplicas'), description='Replicas now.'),
        AGE,
    ),
)
