"""The normal form of a built-in object: the JSON that a Go server writes after it has decoded the object.

Zeros of `omitempty` fields go, unless the field is a pointer. Fields that Go always writes appear, as `null` where Go
has a nil or a zero time. Quantities, times and bytes get their one spelling.

One pass checks and normalises, with a function for each node of the schema that is made on first use. It gives up on
an unknown field or a wrong type, without a reason: `Schema.inspect` words the error.
"""

import base64
import re
from collections.abc import Callable
from datetime import datetime
from functools import cache
from typing import Any

from kcore.caches import sized_cache
from kcore.meta import quantity
from kcore.meta.schema import ANY, STRING_SCHEMA, Node
from kcore.meta.times import format_micro, format_time, parse_time

Normaliser = Callable[[Any], Any]
"""A function that normalises a value that is not null; lists and objects change in place. Raises ValueError."""

INT_RANGES = {'int32': (-(2**31), 2**31 - 1), 'int64': (-(2**63), 2**63 - 1)}
_BASE64_LETTERS = b'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/'
_TIME = re.compile(r'(.{10}T)(\d\d?)(:.{5}(?:[.,](\d+))?(?:Z|[+-](?:[01]\d|2[0-4]):(?:[0-5]\d|60)))')
_ZERO_TIMES = frozenset({'0001-01-01T00:00:00Z', '0001-01-01T00:00:00.000000Z'})
_EXACT_TYPES: dict[str, type] = {'string': str, 'boolean': bool}
_ZEROS = {'string': '', 'int32': 0, 'int64': 0, 'number': 0, 'boolean': False, 'quantity': '0', 'int-or-string': 0}
_REFUSED_IF_EMPTY = {
    'io.k8s.api.autoscaling.v2.HPAScalingRules': {'policies'},
    'io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps': {'dependencies'},
}
"""Lists and maps that are accepted when nil, but get a 422 when empty."""


def normalise(node: Node, obj: Any) -> bool:
    """Bring `obj` into its normal form, in place.

    Returns False for an unknown field or a wrong type; a part of `obj` may be normalised by then.
    """
    try:
        normaliser_of(node)(obj)
    except ValueError:
        return False
    return True


def zero_value(node: Node) -> Any:
    """The JSON that Go writes for the zero value of this type."""
    return normaliser_of(node)({}) if node.type == 'object' else _ZEROS.get(node.type)


@cache
def normaliser_of(node: Node) -> Normaliser:
    """The function that normalises values of a schema node.

    It is cached for ever, so use it only for built-in schemas.
    """
    match node.type:
        case 'object':
            return _struct(node)
        case 'array' | 'map':
            return _collection(list if node.type == 'array' else dict, node.items or ANY)
        case 'int32' | 'int64':
            return _integer(*INT_RANGES[node.type])
        case 'any' if node.either is not None:
            return _schema_or_other(node.either, node.go_type)
        case _:
            return _SCALARS[node.type]


def _struct(node: Node) -> Normaliser:
    fields = node.fields
    pointers = node.pointers
    exact = {key: _EXACT_TYPES.get(child.type) for key, child in fields.items()}
    written = tuple(key for key in fields if key not in node.omitted)
    nulls = {key for key in written if key in pointers or fields[key].type not in {'object', *_ZEROS}}
    # An empty list or map is nil after its way through the store.
    nil_if_empty = {key for key in nulls - pointers if fields[key].type in {'array', 'map', 'bytes'}}
    dropped = ((node.omitted - pointers) | nil_if_empty) - _REFUSED_IF_EMPTY.get(node.name, set())
    normalisers: dict[str, Normaliser] = {}

    def normalised(value: Any) -> Any:
        if type(value) is not dict:
            raise ValueError
        absent: tuple[str, ...] = ()
        for key, item in value.items():
            if exact.get(key) is type(item) and item:
                continue
            if key not in normalisers:
                if key not in fields:
                    raise ValueError
                normalisers[key] = normaliser_of(fields[key])
            made = item if item is None else normalisers[key](item)
            if not made and (made is None or key in dropped):
                if key in nulls:
                    value[key] = None
                else:
                    absent += (key,)
            elif made is not item:
                value[key] = made
        for key in absent:
            del value[key]
        for key in written:
            if key not in value:
                value[key] = None if key in nulls else zero_value(fields[key])
        return value

    return normalised


def _collection(container: type[Any], items: Node) -> Normaliser:
    exact = _EXACT_TYPES.get(items.type)
    normaliser = normaliser_of(items)

    def normalised(value: Any) -> Any:
        if type(value) is not container:
            raise ValueError
        for at, item in value.items() if container is dict else enumerate(value):
            if type(item) is not exact:
                if item is not None:
                    value[at] = normaliser(item)
                elif items.type == 'bytes':
                    value[at] = ''
                else:
                    value[at] = zero_value(items)
        return value

    return normalised


def _schema_or_other(schema: Node, go_type: str) -> Normaliser:
    """The normaliser for a field of a CRD's schema that holds either a schema, or a boolean or list."""

    def normalised(value: Any) -> Any:
        if type(value) is dict:
            return normaliser_of(schema)(value)
        if go_type.endswith('OrBool'):
            return _SCALARS['boolean'](value)
        if type(value) is not list:
            return None
        return _collection(list, schema if go_type.endswith('OrArray') else STRING_SCHEMA)(value) or None

    return normalised


def _exactly(wanted: type) -> Normaliser:
    def normalised(value: Any) -> Any:
        if type(value) is not wanted:
            raise ValueError
        return value

    return normalised


def _integer(low: int, high: int) -> Normaliser:
    def normalised(value: Any) -> int:
        if type(value) is not int or not low <= value <= high:
            raise ValueError
        return value

    return normalised


_int32 = _integer(*INT_RANGES['int32'])


def _number(value: Any) -> float:
    """Normalise a float64, which Go writes without a fraction where it has none."""
    if type(value) not in (int, float):
        raise ValueError
    number = float(value)
    return int(number) if number.is_integer() and abs(number) < 2**63 else number


def _quantity(value: Any) -> str:
    if type(value) not in (str, int, float):
        raise ValueError
    return quantity.canonical_text(str(value).strip())


def _time(value: Any) -> str | None:
    if type(value) is not str:
        raise ValueError
    return _whole_seconds(value)


@sized_cache(1024)
def _whole_seconds(text: str) -> str | None:
    made = format_time(_moment(text)[0])
    return None if made in _ZERO_TIMES else made


def _micro_time(value: Any) -> str | None:
    if type(value) is not str:
        raise ValueError
    moment, fraction = _moment(value)
    if len(fraction) != 6:
        raise ValueError
    made = format_micro(moment)
    return None if made in _ZERO_TIMES else made


def _moment(text: str) -> tuple[datetime, str]:
    """Parse a timestamp into its time and the digits of its fraction.

    Unlike RFC 3339, Go wants capital letters, and takes an hour of one digit.
    """
    found = _TIME.fullmatch(text)
    if found is None:
        raise ValueError
    return parse_time(f'{found[1]}{found[2]:0>2}{found[3]}'), found[4] or ''


def _bytes(value: Any) -> str:
    """Normalise base64. Go skips line ends and the unused bits of the last letter, and also takes a list of bytes."""
    if type(value) is list and all(type(item) is int or item is None for item in value):
        return base64.b64encode(bytes(item or 0 for item in value)).decode()
    if type(value) is not str:
        raise ValueError
    text = value.replace('\n', '').replace('\r', '')
    if len(text) % 4 or text.removesuffix('=').removesuffix('=').encode('ascii').translate(None, _BASE64_LETTERS):
        raise ValueError
    if text.endswith('='):
        end = base64.b64encode(base64.b64decode(text[-4:])).decode()
        if end != text[-4:]:
            return text[:-4] + end
    return text


_SCALARS: dict[str, Normaliser] = {
    'any': lambda value: value,
    'boolean': _exactly(bool),
    'bytes': _bytes,
    'int-or-string': lambda value: value if type(value) is str else _int32(value),
    'micro-time': _micro_time,
    'number': _number,
    'quantity': _quantity,
    'string': _exactly(str),
    'time': _time,
}
