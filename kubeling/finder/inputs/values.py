"""Invents values for the fields of a sample, from their names, their schemas and their present values."""

import base64
import re
from typing import Any

from kcore.meta.objects import Obj
from kubeling.finder.model import MARKER

DATA = base64.b64encode(f'{MARKER}1'.encode()).decode()
"""A value for a key of `data`, which is valid both as text and as base64."""
_PREFERENCE = {'weight': 1, 'preference': {'matchExpressions': [{'key': MARKER, 'operator': 'DoesNotExist'}]}}
_NODE_AFFINITY = {'preferredDuringSchedulingIgnoredDuringExecution': [_PREFERENCE]}
_SPREAD = {'maxSkew': 1, 'topologyKey': 'kubernetes.io/hostname', 'whenUnsatisfiable': 'ScheduleAnyway'}
_OF_KUBERNETES: dict[str, Obj] = {
    'nodeAffinity': {'nodeAffinity': _NODE_AFFINITY},
    'tolerationSeconds': {'key': MARKER, 'operator': 'Exists'},
    'whenUnsatisfiable': _SPREAD,
    'limits': {'limits': {'memory': '1Gi'}},
    'runAsNonRoot': {'runAsUser': 1234},
    'tcpSocket': {'tcpSocket': {'port': 1234}},
    'terminationMessagePath': {'name': MARKER, 'image': MARKER},
    'shareProcessNamespace': {'containers': [{'name': MARKER, 'image': MARKER}]},
    'awsElasticBlockStore': {'name': MARKER, 'emptyDir': {}},
    'valueFrom': {'name': MARKER, 'value': MARKER},
    'containerPort': {'containerPort': 1234},
    'matchExpressions': {'matchLabels': {MARKER: MARKER}},
    'dataSourceRef': {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '2Gi'}}},
}
"""A value with which pods still run for each of Kubernetes' own types, by a property that gives the type away."""
_TEXTS = {
    r'interval|timeout|duration|period|ttl|delay': '10m',
    r'schedule$|cron': '0 0 29 2 *',
    r'size$|storage$|memory': '2Gi',
    r'cpu': '100m',
    r'url$|endpoint$': f'http://{MARKER}.invalid',
    r'path$|dir$': f'/{MARKER}',
    r'version$': '1.2.3',
    r'pullpolicy': 'Always',
    r'servicetype': 'NodePort',
    r'serviceaccount': 'default',
}
"""Plausible texts, by a pattern of the field's name."""
_PAIRS = (('true', 'false'), ('yes', 'no'), ('ClusterIP', 'NodePort'), ('IfNotPresent', 'Always'), ('TCP', 'UDP'))
"""Texts that can replace each other. They are enums that a schema often does not declare."""
_OPPOSITES = dict(_PAIRS) | {second: first for first, second in _PAIRS}


def of_kubernetes(schema: Obj) -> Obj | None:
    """A value for a schema that describes one of Kubernetes' own types."""
    known = (schema.get('properties') or {}).keys()
    return next((value for sign, value in _OF_KUBERNETES.items() if sign in known and value.keys() <= known), None)


def example(name: str, schema: Obj) -> Any:
    """A value for a field that the sample lacks. An object gets only its required fields."""
    if schema.get('enum'):
        return schema['enum'][0]
    match schema.get('type'):
        case 'boolean':
            return True
        case 'integer' | 'number':
            wanted = 30_123 if name.lower().endswith('port') else 2  # it is also a valid node port
            return min(max(wanted, schema.get('minimum', wanted)), schema.get('maximum', float('inf')))
        case 'array':
            return [item_example(name, schema.get('items') or {})]
        case 'object':
            properties = schema.get('properties') or {}
            required = {key: example(key, properties.get(key, {})) for key in schema.get('required') or ()}
            return required | (of_kubernetes(schema) or {})
    if schema.get('format') == 'date-time':
        return '2100-01-01T00:00:00Z'
    fallback = 1 if schema.get('x-kubernetes-int-or-string') else MARKER
    return next((text for pattern, text in _TEXTS.items() if re.search(pattern, name.lower())), fallback)


def item_example(name: str, schema: Obj) -> Any:
    """A value for a new item of a list or a map. Its name is often optional only by the schema."""
    value = example(name, schema)
    return {'name': MARKER} | value if 'name' in (schema.get('properties') or {}) else value


def others(name: str, value: Any, schema: Obj) -> list[Any]:
    """The values that can take the place of a text, a number or a flag."""
    if schema.get('enum'):
        return [other for other in schema['enum'] if other not in (value, None, '')]
    if isinstance(value, bool):
        return [not value]
    if isinstance(value, int | float):
        return [value + 1 if value + 1 <= schema.get('maximum', value + 1) else value - 1]
    return [_other_text(name, value)]


def _other_text(name: str, text: str) -> str:
    if text in _OPPOSITES:
        return _OPPOSITES[text]
    if '\n' in text or text.startswith(('{', '[')):
        return f'{text}\n'  # the syntax of this file is unknown, and nearly every one allows that
    if name.lower().endswith('image'):
        # The tag stays, because operators read versions from it, and the default pull policy depends on it.
        folder, slash, last = text.rpartition('/')
        return f'{folder}{slash}{MARKER}-{last}'
    numbers = list(re.finditer(r'\d{1,9}', text))
    if not numbers:
        return f'{text}b'
    # A larger last number keeps a quantity, a duration or a version valid.
    number = numbers[-1]
    return f'{text[: number.start()]}{int(number[0]) + 1}{text[number.end() :]}'
