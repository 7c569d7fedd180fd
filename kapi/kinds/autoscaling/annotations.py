"""The annotations in which autoscaling/v1 carries the fields of v2. Source: pkg/apis/autoscaling/v1/conversion.go."""

from collections.abc import Callable, Mapping
from typing import Any

import orjson

from kapi.schemas import schema_for
from kapi.schemas.decode import DecodeError, conform_to_schema
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path

PREFIX = 'autoscaling.alpha.kubernetes.io/'
_NAME = {'metricName': 'metric.name'}
_SELECTOR = {'selector': 'metric.selector'}
_RESOURCE = {'name': 'name', '{}AverageUtilization': '{}.averageUtilization', '{}AverageValue': '{}.averageValue'}
_FIELDS = {
    'object': {
        'target': 'describedObject',
        **_NAME,
        '{}Value': '{}.value',
        **_SELECTOR,
        'averageValue': '{}.averageValue',
    },
    'pods': {**_NAME, '{}AverageValue': '{}.averageValue', **_SELECTOR},
    'resource': _RESOURCE,
    'containerResource': {**_RESOURCE, 'container': 'container'},
    'external': {
        **_NAME,
        'metricSelector': 'metric.selector',
        '{}Value': '{}.value',
        '{}AverageValue': '{}.averageValue',
    },
}
"""For each source of a metric, v1's fields with their paths in v2. `{}` is the side: `target` or `current`."""
_ALWAYS_WRITTEN = frozenset(
    {
        'object.targetValue',
        'object.currentValue',
        'pods.targetAverageValue',
        'pods.currentAverageValue',
        'resource.currentAverageValue',
        'containerResource.currentAverageValue',
        'external.currentValue',
    }
)
_REFERENCE = ('kind', 'name', 'apiVersion')
_CONDITION = ('type', 'status', 'lastTransitionTime', 'reason', 'message')
_RULES = ('stabilizationWindowSeconds', 'selectPolicy', 'policies', 'tolerance')


def write_annotations(metrics: list[Obj], behavior: Obj | None, status: Obj) -> dict[str, str]:
    values = {
        'metrics': [_metric_as_v1(metric, 'target') for metric in metrics],
        'current-metrics': [_metric_as_v1(metric, 'current') for metric in status.get('currentMetrics') or ()],
        'behavior': behavior
        and {side[0].upper() + side[1:]: _rules_as_v1(behavior.get(side)) for side in ('scaleUp', 'scaleDown')},
        'conditions': [_ordered(condition, _CONDITION) for condition in status.get('conditions') or ()],
    }
    return {PREFIX + key: orjson.dumps(value).decode() for key, value in values.items() if value}


def take_annotations(notes: dict[str, str], stored: Resource) -> Obj:
    """Remove v1's annotations from `notes`, and return their values by their paths in v2.

    Malformed ones are ignored.
    """
    found = {}
    for key, (path, convert) in _READERS.items():
        text = notes.pop(PREFIX + key, None)
        if text is not None:
            part, name = path.split('.')
            try:
                obj, _ = conform_to_schema({part: {name: convert(orjson.loads(text))}}, schema_for(stored), 'Ignore')
            except orjson.JSONDecodeError, DecodeError:
                continue
            found[path] = obj[part].get(name)
    return found


def _ordered(value: Obj, keys: tuple[str, ...]) -> Obj:
    return {key: value[key] for key in keys if key in value}


def _rules_as_v1(rules: Obj | None) -> Obj | None:
    """Convert scaling rules for v1's annotation. Upstream writes its internal type, whose fields have Go's names."""
    if rules is None:
        return None
    written = {key[0].upper() + key[1:]: rules.get(key) for key in _RULES}
    policies = rules.get('policies')
    if policies is None:  # an apply is converted before it gets its defaults
        return written
    return written | {
        'Policies': [{'Type': p['type'], 'Value': p['value'], 'PeriodSeconds': p['periodSeconds']} for p in policies]
    }


def _with_json_names(value: Any) -> Any:
    if isinstance(value, dict):
        return {key[:1].lower() + key[1:]: _with_json_names(item) for key, item in value.items()}
    return [*map(_with_json_names, value)] if isinstance(value, list) else value


def _metric_as_v1(metric: Obj, side: str) -> Obj:
    written: Obj = {'type': metric.get('type', '')}
    for source, fields in _FIELDS.items():
        if source in metric:
            written[source] = {}
            for pattern, path in fields.items():
                key = pattern.format(side)
                value = get_path(metric[source], path.format(side))
                if value is not None:
                    written[source][key] = _ordered(value, _REFERENCE) if key == 'target' else value
                elif f'{source}.{key}' in _ALWAYS_WRITTEN:
                    written[source][key] = '0'
    return written


def _metrics_as_v2(metrics: Any, side: str) -> Any:
    """Convert the metrics of an annotation to v2. A value of the wrong shape is passed on, for the schema to refuse."""
    for metric in metrics if isinstance(metrics, list) else ():
        for source in _FIELDS.keys() & metric if isinstance(metric, dict) else ():
            fields = metric[source]
            if isinstance(fields, dict):
                metric[source] = _source_as_v2(source, fields, side)
    return metrics


def _source_as_v2(source: str, fields: Obj, side: str) -> Obj:
    converted: Obj = {side: {}}
    for pattern, path in _FIELDS[source].items():
        key = pattern.format(side)
        value = fields.get(key, '0' if f'{source}.{key}' in _ALWAYS_WRITTEN else None)
        if value is not None:
            parent, _, name = path.format(side).rpartition('.')
            (converted.setdefault(parent, {}) if parent else converted)[name] = value
    if side == 'target':
        target = converted[side]
        by_value = 'averageValue' not in target if source == 'object' else 'value' in target
        if 'averageUtilization' in target:
            target['type'] = 'Utilization'
        elif by_value:
            target['type'] = 'Value'
        else:
            target['type'] = 'AverageValue'
    return converted


_READERS: Mapping[str, tuple[str, Callable[[Any], Any]]] = {
    'metrics': ('spec.metrics', lambda metrics: _metrics_as_v2(metrics, 'target')),
    'current-metrics': ('status.currentMetrics', lambda metrics: _metrics_as_v2(metrics, 'current')),
    'behavior': ('spec.behavior', _with_json_names),
    'conditions': ('status.conditions', lambda conditions: conditions),
}
KEYS = tuple(PREFIX + key for key in _READERS)
