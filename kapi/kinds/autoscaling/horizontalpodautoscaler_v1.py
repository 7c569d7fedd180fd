"""HorizontalPodAutoscaler v1: the CPU target as one number. Stored as v2; what v1 cannot say travels in annotations.

Source: pkg/apis/autoscaling/v1/conversion.go.
"""

from typing import Any

from kapi.kinds.autoscaling import horizontalpodautoscaler as v2
from kapi.kinds.autoscaling.annotations import KEYS, take_annotations, write_annotations
from kapi.kinds.compare import without_fields
from kapi.kinds.printing import AGE, UNSET, number, text
from kapi.registry.kind import AliasView, Kind, PrinterColumn, StatusSubresource
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, annotations_of, get_path, spec_of, status_of

_TARGET = 'targetCPUUtilizationPercentage'
_SEEN = 'currentCPUUtilizationPercentage'


def _cpu(metric: Obj, side: str) -> Any:
    """The CPU percentage of a resource metric's `target` or `current`; None for any other."""
    if metric.get('type') != 'Resource' or get_path(metric, 'resource.name') != 'cpu':
        return None
    return get_path(metric, f'resource.{side}.averageUtilization')


def _to_served(obj: Obj) -> Obj:
    spec = without_fields(spec_of(obj), 'metrics', 'behavior')
    status = without_fields(status_of(obj), 'currentMetrics', 'conditions')
    metrics = spec_of(obj).get('metrics') or []
    current = status_of(obj).get('currentMetrics') or []
    percents = [p for metric in metrics if (p := _cpu(metric, 'target')) is not None]
    if percents:
        spec[_TARGET] = percents[0]
    percents = [p for metric in current if (p := _cpu(metric, 'current')) is not None]
    if percents:
        status[_SEEN] = percents[-1]
    others = [metric for metric in metrics if _cpu(metric, 'target') is None]
    notes = annotations_of(obj) | write_annotations(others, spec_of(obj).get('behavior'), status_of(obj))
    metadata = {**obj['metadata'], 'annotations': notes} if notes else obj['metadata']
    status = {'currentReplicas': 0, 'desiredReplicas': 0, **status}  # clients' models require both
    return {**obj, 'apiVersion': 'autoscaling/v1', 'metadata': metadata, 'spec': spec, 'status': status}


def _to_stored(obj: Obj) -> Obj:
    spec = dict(spec_of(obj))
    status = dict(status_of(obj))
    notes = dict(annotations_of(obj))
    carried = take_annotations(notes, v2.KIND.resource)
    metrics = carried.get('spec.metrics') or []
    current = carried.get('status.currentMetrics')
    percent = spec.pop(_TARGET, None)
    if percent is None and not metrics:  # upstream's conversion has this default, so field managers see it
        percent = v2.DEFAULT_CPU_PERCENT
    if percent is not None:
        target = {'type': 'Utilization', 'averageUtilization': percent}
        metrics.append({'type': 'Resource', 'resource': {'name': 'cpu', 'target': target}})
    seen = status.pop(_SEEN, None)
    if seen is not None and current is None:
        current = [{'type': 'Resource', 'resource': {'name': 'cpu', 'current': {'averageUtilization': seen}}}]
    spec |= _filled(metrics=metrics, behavior=carried.get('spec.behavior'))
    status |= _filled(currentMetrics=current, conditions=carried.get('status.conditions'))
    metadata = without_fields(obj['metadata'], 'annotations') | _filled(annotations=notes)
    stored = without_fields(obj, 'status') | {'apiVersion': 'autoscaling/v2', 'metadata': metadata, 'spec': spec}
    return stored | _filled(status=status)


def _filled(**values: Any) -> Obj:
    return {key: value for key, value in values.items() if value}


KIND = Kind(
    resource=Resource('autoscaling', 'v1', 'horizontalpodautoscalers', 'HorizontalPodAutoscaler'),
    short=('hpa',),
    categories=('all',),
    subresources=(StatusSubresource(),),
    row_omits=KEYS,
    columns=(
        PrinterColumn('Reference', v2.reference, description='What is scaled.'),
        PrinterColumn(
            'Targets', lambda obj, now: v2.targets(_to_stored(obj), now), description='Metrics: present/wanted.'
        ),
        PrinterColumn('MinPods', text('spec.minReplicas', UNSET), description='Fewest replicas.'),
        PrinterColumn('MaxPods', number('spec.maxReplicas'), description='Most replicas.'),
        PrinterColumn('Replicas', number('status.currentReplicas'), description='Replicas now.'),
        AGE,
    ),
    storage=v2.KIND.resource,
    alias=AliasView(v2.KIND, _to_served, _to_stored),
)
