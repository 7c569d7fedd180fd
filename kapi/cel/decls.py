"""The size bounds that a schema implies for its values, from which the cost of CEL expressions is estimated.

Limits that are not declared follow from the largest request. Source: apiserver pkg/cel/common/schemas.go.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from kapi.schemas.props import EMBEDDED_RESOURCE, INT_OR_STRING, SchemaProps
from kcore.cel.names import escape, unescape

REQUEST_BYTES = 3 * 1024 * 1024
_DATE_BYTES = 12
"""The longest JSON of a date, including the quotes."""
_MOMENT_BYTES = 32
"""The longest JSON of a timestamp, including the quotes."""
_SPAN_BYTES = 32
"""The longest JSON of a duration, including the quotes."""
_BYTES_PER_CHAR = 4
_NAME_CHARS = {'name': 253, 'generateName': 252}
_LEAST = {'boolean': 4, 'integer': 1, 'number': 1, 'string': 2, 'date': 12, 'date-time': 21, 'duration': 3}
_KINDS = {'boolean': 'bool', 'integer': 'int', 'number': 'double'}


@dataclass(slots=True)
class Decl:
    """The type of a value. `max` counts characters, bytes, items or entries; 0 where nothing is counted."""

    kind: str
    """The type's name in CEL: int, string, list, map, …; `object` has named fields, `dyn` is anything."""
    max: int = 0
    least: int = 2
    """The size in bytes of the value's shortest possible JSON."""
    items: Decl | None = None
    """The type of a list's elements or a map's values."""
    properties: Mapping[str, SchemaProps] | None = None
    made: dict[str, Decl | None] = field(default_factory=dict, compare=False)
    keys: Decl | None = None
    """The type of a map's keys, if their length has a limit."""
    short_names: bool = False
    """Whether the names of objects nested in this value have a length limit."""

    def child(self, name: str) -> Decl | None:
        """The declaration of a field. It is built on demand, because a rule on a large schema reads few fields."""
        if name not in self.made and self.properties and name in self.properties:
            self.made[name] = decl_of(self.properties[name], short_names=self.short_names)
        return self.made.get(name)

    def field(self, identifier: str) -> Decl | None:
        name = unescape(identifier)
        return self.child(name) if escape(name) == identifier else None

    @property
    def times_max(self) -> int:
        """The most occurrences of this value that fit a request, when no parent limits their number."""
        return REQUEST_BYTES // (self.least + 1)


STRING = Decl('string')


def decl_of(props: SchemaProps, *, root: bool = False, short_names: bool = False) -> Decl | None:
    """The declaration of a schema; None without a type, which hides it from expressions.

    `root` means a whole object, which has metadata. With `short_names`, the length of its name is limited.
    """
    if props.get(INT_OR_STRING):
        return Decl('dyn', REQUEST_BYTES - 2, 1)
    kind = props.get('type')
    match kind:
        case 'array':
            return _list(props, short_names)
        case 'object' if isinstance(props.get('additionalProperties'), dict):
            return _map(props, short_names)
        case 'object':
            return _object(props, root=root or bool(props.get(EMBEDDED_RESOURCE)), short_names=short_names)
        case 'string':
            return _string(props)
    return Decl(_KINDS[kind], least=_LEAST[kind]) if kind in _KINDS else None


def _list(props: SchemaProps, short_names: bool) -> Decl | None:
    items = decl_of(props.get('items') or {}, short_names=short_names)
    if items is None:
        return None
    most = props.get('maxItems')
    return Decl('list', (REQUEST_BYTES - 2) // (items.least + 1) if most is None else max(most, 0), items=items)


def _map(props: SchemaProps, short_names: bool) -> Decl | None:
    values = decl_of(props['additionalProperties'], short_names=short_names)
    if values is None:
        return None
    most = props.get('maxProperties')
    # `"":` and a comma, and two bytes for a name
    return Decl('map', (REQUEST_BYTES - 2) // (values.least + 6) if most is None else max(most, 0), items=values)


def _object(props: SchemaProps, *, root: bool, short_names: bool) -> Decl:
    named: dict[str, SchemaProps] = dict(props.get('properties') or {})
    if root and not _names_itself(named):
        text: SchemaProps = {'type': 'string'}
        named |= {'apiVersion': text, 'kind': text}
        own = named.get('metadata', {}).get('properties') or {}
        names = {
            key: text | {'maxLength': min(own.get(key, {}).get('maxLength', most), most)} if short_names else text
            for key, most in _NAME_CHARS.items()
        }
        named['metadata'] = {'type': 'object', 'properties': names}
    needed = [n for n in props.get('required') or () if n in named and named[n].get('default') is None]
    made = {name: decl_of(named[name], short_names=short_names) for name in set(needed)}
    least = 2 + sum(len(name) + decl.least + 4 for name in needed if (decl := made[name]) is not None)
    return Decl('object', least=least, properties=named, made=made, short_names=short_names)


def _names_itself(named: Mapping[str, SchemaProps]) -> bool:
    """Whether the schema declares apiVersion, kind, name and generateName itself, so that its own limits count."""
    metadata = named.get('metadata', {}).get('properties') or {}
    return {'apiVersion', 'kind'} <= named.keys() and {'name', 'generateName'} <= metadata.keys()


def _string(props: SchemaProps) -> Decl:
    form = props.get('format')
    limit = props.get('maxLength')
    match form:
        case 'duration':
            return Decl('duration', _SPAN_BYTES, _LEAST[form])
        case 'date':
            return Decl('timestamp', _DATE_BYTES, _LEAST[form])
        case 'date-time':
            return Decl('timestamp', _MOMENT_BYTES, _LEAST[form])
        case 'byte':
            return Decl('bytes', REQUEST_BYTES - 2 if limit is None else max(limit, 0))
    if limit is not None:
        return Decl('string', max(limit, 0) * _BYTES_PER_CHAR)
    words = [w for w in props.get('enum') or () if isinstance(w, str)]
    return Decl('string', max(len(w.encode()) for w in words) if words else REQUEST_BYTES - 2)
