"""Server-side printing: objects as Table rows and as PartialObjectMetadata.

Source: apiserver pkg/registry/rest/table.go, endpoints/handlers/response.go.
"""

from collections.abc import Iterable
from datetime import datetime
from typing import Any

from kapi.errors import BadRequest
from kapi.registry.kind import Kind, PrinterColumn
from kcore.meta.objects import Obj, get_path
from kcore.meta.times import age

NAME_COLUMN = PrinterColumn(
    'Name',
    lambda obj, _now: obj['metadata'].get('name', ''),
    format='name',
    description='Name, unique within its namespace.',
)
CREATED_AT = PrinterColumn(
    'Created At', 'metadata.creationTimestamp', type='date', description='When the object was created.'
)


def columns_of(kind: Kind) -> tuple[PrinterColumn, ...]:
    if not kind.columns:
        return (NAME_COLUMN, CREATED_AT)
    return (NAME_COLUMN, *kind.columns) if kind.name_first else kind.columns


def definitions(kind: Kind) -> list[Obj]:
    return [
        {'name': c.name, 'type': c.type, 'format': c.format, 'description': c.description, 'priority': c.priority}
        for c in columns_of(kind)
        if c.name
    ]


def cells(kind: Kind, obj: Obj, now: datetime) -> list[Any]:
    return [_cell(c, obj, now, plain_date=c is CREATED_AT) for c in columns_of(kind)]


def _cell(column: PrinterColumn, obj: Obj, now: datetime, *, plain_date: bool) -> Any:
    value = get_path(obj, column.value) if isinstance(column.value, str) else column.value(obj, now)
    if column.type == 'date' and isinstance(column.value, str) and not plain_date:
        return age(value, now) if value else '<unknown>'
    if isinstance(value, dict | list):
        return str(value)
    return value


def partial_metadata(kind: Kind, obj: Obj, version: str) -> Obj:
    """The object as a PartialObjectMetadata in a version of meta.k8s.io."""
    if kind.row_omits:
        obj = _without_annotations(obj, kind.row_omits)
    return {'kind': 'PartialObjectMetadata', 'apiVersion': f'meta.k8s.io/{version}', 'metadata': obj['metadata']}


def check_include(include: str) -> str:
    if include not in {'', 'None', 'Metadata', 'Object'}:
        why = "must be 'Metadata', 'Object', 'None', or empty"
        raise BadRequest(f'Unable to convert to Table as requested: includeObject: Invalid value: "{include}": {why}')
    return include or 'Metadata'


def _without_annotations(obj: Obj, keys: tuple[str, ...]) -> Obj:
    metadata = dict(obj['metadata'])
    kept = {key: value for key, value in (metadata.pop('annotations', None) or {}).items() if key not in keys}
    if kept:
        metadata['annotations'] = kept
    return {'metadata': metadata}


def row(kind: Kind, obj: Obj, now: datetime, include: str, version: str = 'v1') -> Obj:
    found: Obj = {'cells': cells(kind, obj, now)}
    conditions = kind.row_conditions(obj) if kind.row_conditions is not None else None
    if conditions:
        found['conditions'] = conditions
    if include == 'Object':
        found['object'] = obj
    elif include == 'Metadata':
        found['object'] = partial_metadata(kind, obj, version)
    else:
        found['object'] = None
    return found


def build_table(kind: Kind, objects: Iterable[Obj], now: datetime, *, include: str, meta: Obj, version: str) -> Obj:
    """Build the Table of some objects in a version of meta.k8s.io."""
    return {
        'kind': 'Table',
        'apiVersion': f'meta.k8s.io/{version}',
        'metadata': meta,
        'columnDefinitions': definitions(kind),
        'rows': [row(kind, obj, now, include, version) for obj in objects],
    }
