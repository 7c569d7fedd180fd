"""A small schema with managers and objects, for the tests of field ownership."""

from datetime import UTC, datetime

from kcore.meta import fieldsets
from kcore.meta.fields import Manager, apply
from kcore.meta.schema import Node

NOW = datetime(2026, 1, 1, tzinfo=UTC)
LATER = datetime(2026, 1, 2, tzinfo=UTC)
_string = Node('string')
_int = Node('int32')
_port = Node('object', 'Port', {'port': _int, 'protocol': _string, 'name': _string})
_container = Node(
    'object',
    'Container',
    {
        'name': _string,
        'image': _string,
        'args': Node('array', items=_string),
        'ports': Node('array', items=_port, list_type='map', keys=('port', 'protocol')),
    },
)
_meta = Node(
    'object',
    'Meta',
    {
        'name': _string,
        'labels': Node('map', items=_string),
        'annotations': Node('map', items=_string),
        'finalizers': Node('array', items=_string, list_type='set'),
        'managedFields': Node('array', items=Node('any')),
    },
)
_spec = Node(
    'object',
    'Spec',
    {
        'replicas': _int,
        'selector': Node('object', 'Sel', {'matchLabels': Node('map', items=_string)}, atomic=True),
        'containers': Node('array', items=_container, list_type='map', keys=('name',)),
    },
)
SCHEMA = Node('object', 'Thing', {'metadata': _meta, 'spec': _spec, 'status': Node('object', 'St', {'n': _int})})
A = Manager('a', 'Apply', 'v1')
B = Manager('b', 'Apply', 'v1')
U = Manager('editor', 'Update', 'v1')


def thing(spec=None, **metadata):
    return {'metadata': {'name': 't', **metadata}, **({'spec': spec} if spec is not None else {})}


def applied(live, config, who=A, now=NOW, **options):
    result = apply(live, config, SCHEMA, who, now, **options)
    assert not result.conflicts, result.conflicts
    return result.merged


def owner_paths(obj, name):
    entry = next(e for e in obj['metadata']['managedFields'] if e['manager'] == name)
    return {fieldsets.show(p) for p in fieldsets.decode(entry['fieldsV1'])}
