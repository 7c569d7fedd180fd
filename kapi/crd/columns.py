"""additionalPrinterColumns: JSONPaths as cells of the Table. Of several results the first is printed.

Source: apiextensions-apiserver pkg/registry/customresource/tableconvertor/tableconvertor.go.
"""

from datetime import datetime
from typing import Any

import orjson

from kapi.registry.kind import CellOf, PrinterColumn
from kcore.meta.jsonpath import JsonPath, PathError
from kcore.meta.objects import Obj
from kcore.meta.times import age

VISITS_MAX = 100_000
"""The most values that the path of one cell may visit. Unions and `..` multiply them."""
_AGE = PrinterColumn(
    'Age',
    lambda obj, now: age(obj['metadata'].get('creationTimestamp'), now),
    'date',
    description='Time since the object was created.',
)


def _parsed(path: str) -> JsonPath | None:
    try:
        return JsonPath(path)
    except PathError:
        return None


def cell(path: JsonPath, kind: str) -> CellOf:
    """A function that reads a column's value from an object. It gives None for a missing value or a wrong type."""

    def value_of(obj: Obj, now: datetime) -> Any:
        try:
            found = path.find(obj, visits_max=VISITS_MAX)
        except PathError:
            return None
        if not found or found[0] is None:
            return None
        value = found[0]
        match kind:
            case 'integer' | 'number':
                number = isinstance(value, int | float) and not isinstance(value, bool)
                if not number:
                    return None
                return int(value) if kind == 'integer' else value
            case 'boolean':
                return value if isinstance(value, bool) else None
            case 'date':
                return age(value, now) if isinstance(value, str) else None
        return value if isinstance(value, str) else orjson.dumps(value).decode()

    return value_of


def columns_of(declared: Any) -> tuple[PrinterColumn, ...]:
    """The Table columns of a CRD version. Without declared columns there is only the age."""
    columns = tuple(
        PrinterColumn(
            c['name'],
            cell(path, c['type']),
            c['type'],
            c.get('format') or '',
            int(c.get('priority') or 0),
            c.get('description') or f'Custom resource definition column (in JSONPath format): {c["jsonPath"]}',
        )
        for c in declared or ()
        if (path := _parsed(c['jsonPath'])) is not None
    )
    return columns or (_AGE,)
