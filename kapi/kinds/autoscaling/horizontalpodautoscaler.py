"""HorizontalPodAutoscaler: replicas that follow a metric."""

from datetime import datetime

from kapi.kinds.base import PlainStrategy, ensure_spec, put_defaults
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, NONE, UNKNOWN, UNSET, number, text
from kapi.kinds.resources import check_amount, check_resource_name
from kapi.kinds.rules import check_reference
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path

DEFAULT_CPU_PERCENT = 80
SHOWN_MAX = 2
_SOURCES = {
    'Object': 'object',
    'External': 'external',
    'Pods': 'pods',
    'Resource': 'resource',
    'ContainerResource': 'containerResource',
}
_SCALE_UP = ({'type': 'Pods', 'value': 4, 'periodSeconds': 15}, {'type': 'Percent', 'value': 100, 'periodSeconds': 15})
_SCALE_DOWN = ({'type': 'Percent', 'value': 100, 'periodSeconds': 15},)


class HorizontalPodAutoscalerStrategy(PlainStrategy):
    rechecks_name = False

    @property
    def generation(self) -> bool:  # type: ignore[override]
        return self.gates.is_enabled('HPAGeneration')

    def default(self, obj: Obj) -> None:
        spec = ensure_spec(obj)
        put_defaults(spec, minReplicas=1)
        if not spec.get('metrics'):
            target = {'type': 'Utilization', 'averageUtilization': DEFAULT_CPU_PERCENT}
            spec['metrics'] = [{'type': 'Resource', 'resource': {'name': 'cpu', 'target': target}}]
        behavior = spec.get('behavior')
        if isinstance(behavior, dict):
            up = behavior.setdefault('scaleUp', {})
            down = behavior.setdefault('scaleDown', {})
            put_defaults(up, stabilizationWindowSeconds=0, selectPolicy='Max', policies=[dict(p) for p in _SCALE_UP])
            put_defaults(down, selectPolicy='Max', policies=[dict(p) for p in _SCALE_DOWN])

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        spec['minReplicas'].at_least(0 if self.gates.is_enabled('HPAScaleToZero') else 1)
        if not self.gates.is_enabled(ungated.DECLARATIVE_ERRORS):
            spec['maxReplicas'].positive('must be greater than 0')
        elif spec['maxReplicas'].require('must be set and greater than 0'):
            spec['maxReplicas'].at_least(1)
        most = spec['maxReplicas'].holding(spec['maxReplicas'].number)
        most.at_least(spec['minReplicas'].number, 'must be greater than or equal to `minReplicas`')
        target = spec['scaleTargetRef']
        check_reference(target)
        if obj.old is None or target['apiVersion'].changed or target['kind'].changed:
            _check_api_version(target, needs_group=target.get('kind') != 'ReplicationController')
        for metric in spec['metrics']:
            _check_metric(metric)
        if spec.get('minReplicas') == 0 and not any(m.get('type') in {'Object', 'External'} for m in spec['metrics']):
            why = 'must specify at least one Object or External metric to support scaling to zero replicas'
            spec['metrics'].forbidden(why)
        for rules in spec['behavior'].present('scaleUp', 'scaleDown'):
            _check_scaling(rules)

    def check_status(self, status: Field) -> None:
        status.not_negative('currentReplicas', 'desiredReplicas')
        for condition in status['conditions']:
            condition.not_negative('observedGeneration')


def _check_api_version(ref: Field, *, needs_group: bool) -> None:
    if not ref.gates.is_enabled(ungated.AUTOSCALER_TARGET_NEEDS_GROUP):
        return
    version = ref['apiVersion']
    if version.text.count('/') > 1:
        version.invalid(f'unexpected GroupVersion string: {version.text}')
    elif needs_group and not version.text.rpartition('/')[0]:
        version.invalid('apiVersion must specify API group')


def _check_metric(metric: Field) -> None:
    kind = metric['type']
    sources = metric.present(*_SOURCES.values())
    kind.require('must specify a metric source type')
    if sources:
        _check_source(sources[0])
    expected = _SOURCES.get(kind.text)
    if expected is None:
        kind.unsupported(*sorted(_SOURCES))
    elif expected not in metric:
        metric[expected].required('must populate information for the given metric source')
    for source in sources if len(sources) > 1 else ():
        if source.key != expected:
            source.forbidden('must populate the given metric source only')


def _check_source(source: Field) -> None:
    if source.key == 'object':
        check_reference(source['describedObject'])
        _check_api_version(source['describedObject'], needs_group=False)
    if source.key not in {'resource', 'containerResource'}:
        name = source['metric']['name']
        if name.require('must specify a metric name'):
            name.matches(names.path_segment)
    elif source['name'].require('must specify a resource name') and source.key == 'containerResource':
        check_resource_name(source['name'])
    if source.key == 'containerResource' and source['container'].require('must specify a container'):
        source['container'].matches(names.dns_label)
    _check_target(source['target'], source.key)


def _check_target(target: Field, source: str) -> None:
    target['type'].require('must specify a metric target type')
    if target.get('type') not in {'Utilization', 'Value', 'AverageValue'}:
        target['type'].invalid('must be either Utilization, Value, or AverageValue')
    for value in target.present('value', 'averageValue'):
        if value.amount <= 0:
            value.invalid('must be positive')
    average = target['averageValue']
    utilization = target['averageUtilization']
    utilization.at_least(1, 'must be greater than 0')
    if source == 'pods':
        average.require('must specify a positive target averageValue')
    elif source in {'object', 'external'}:
        if 'value' not in target:
            either = 'or averageValue' if source == 'object' else 'for metric or a per-pod target'
            average.require(f'must set either a target value {either}')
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
    rules['policies'].require('must specify at least one Policy')
    for policy in rules['policies']:
        policy['type'].exactly('Percent', 'Pods')
        policy['value'].positive()
        policy['periodSeconds'].positive()
        policy['periodSeconds'].at_most(1800)


def reference(obj: Obj, _now: datetime) -> str:
    ref = get_path(obj, 'spec.scaleTargetRef') or {}
    return f'{ref.get("kind", "")}/{ref.get("name", "")}'


def _compared(target: Obj, source: str) -> str:
    """The field of a metric that is compared with its target."""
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
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn('Reference', reference, description='What is scaled.'),
        PrinterColumn('Targets', targets, description='Metrics: present/wanted.'),
        PrinterColumn('MinPods', text('spec.minReplicas', UNSET), description='Fewest replicas.'),
        PrinterColumn('MaxPods', number('spec.maxReplicas'), description='Most replicas.'),
        PrinterColumn('Replicas', number('status.currentReplicas'), description='Replicas now.'),
        AGE,
    ),
)
