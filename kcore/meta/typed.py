"""Schema validation for server-side apply, which reports unknown fields instead of pruning them.

Texts and paths are upstream's, which people search for: `.spec.foo: field not declared in schema`.
Source: sigs.k8s.io/structured-merge-diff typed/{validate,helpers}.go.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from kcore.meta.fieldsets import element_of, key_default, show
from kcore.meta.objects import Obj
from kcore.meta.schema import ANY, Node

MISFITS_MAX = 100
"""The most errors that are reported of one object."""
_SHOWN_CHARS_MAX = 512
"""The length to which each step of a path is cut, because each error below repeats it."""
_NUMERIC = frozenset(('int32', 'int64', 'number'))
_TEXT = frozenset(('string', 'bytes'))
_USUAL_TYPES = {'string': str, 'quantity': str, 'int32': int, 'int64': int, 'boolean': bool}
_GO_TYPES = {str: 'string', bool: 'bool', int: 'int64', float: 'float64'}


def misfits(obj: Any, schema: Node, *, some_keys: bool = False, may_repeat: bool = False) -> list[str]:
    """One sentence per value that the schema has no place for; none when `obj` may be merged.

    some_keys: an item of a list needs only one of the list's keys, not all.
    may_repeat: items of a list may share a key.
    """
    return list(_walk(obj, schema, some_keys, may_repeat))


def stored_mismatches(obj: Obj, schema: Node, *, some_keys: bool) -> list[str]:
    """The `misfits` of a stored or converted object. Its list items may share a key, and its metadata is sound."""
    return misfits(obj | {'metadata': None}, schema, some_keys=some_keys, may_repeat=True)


def with_wrapped_numbers(value: Any, node: Node) -> Any:
    """A copy with its numbers as Go converts an unstructured object: a large one wraps around in an int32 field."""
    if isinstance(value, dict):
        return {key: with_wrapped_numbers(item, node.child(key) or ANY) for key, item in value.items()}
    if isinstance(value, list):
        return [with_wrapped_numbers(item, node.items or ANY) for item in value]
    if type(value) is float and value.is_integer() and node.type in {'int32', 'int64'} and abs(value) < 2**63:
        value = int(value)
    return (value + 2**31) % 2**32 - 2**31 if type(value) is int and node.type == 'int32' else value


def joined(errors: list[str]) -> str:
    """Join errors into one message."""
    return errors[0] if len(errors) == 1 else '\n  '.join(('errors:', *errors))


def _walk(value: Any, node: Node, some_keys: bool, may_repeat: bool) -> Sequence[str]:
    """Yield the errors of a value, with paths relative to it. Callers prepend theirs, so a valid object builds none."""
    if value is None or node.type == 'any' or type(value) is _USUAL_TYPES.get(node.type):
        return ()
    match node.type:
        case 'object' | 'map' if isinstance(value, dict):
            return _fields(value, node, some_keys, may_repeat)
        case 'array' if isinstance(value, list):
            return _items(value, node, some_keys, may_repeat)
        case 'object' | 'map' | 'array':
            return [f': expected {"list" if node.type == "array" else "map"}, got &{{{go_value(value)}}}']
        case _:
            return list(_scalar(value, node))


def _fields(value: dict[str, Any], node: Node, some_keys: bool, may_repeat: bool) -> list[str]:
    errors = []
    for key, item in value.items():
        child = node.child(key)
        if child is None:
            is_empty_struct = node.name and not node.fields
            if node.type == 'object' and not (node.preserve_unknown or node.prunes_unknown or is_empty_struct):
                errors.append(f'.{key}: field not declared in schema')
        elif child.type != 'string' or type(item) is not str:
            below = _walk(item, child, some_keys, may_repeat)
            if below:
                errors += [f'.{key[:_SHOWN_CHARS_MAX]}{error}' for error in below]
        if errors and len(errors) >= MISFITS_MAX:
            return errors[:MISFITS_MAX]
    return errors


def _items(value: list[Any], node: Node, some_keys: bool, may_repeat: bool) -> list[str]:
    child = node.items or ANY
    errors: list[str] = []
    seen: set[str] = set()
    for i, item in enumerate(value):
        if errors and len(errors) >= MISFITS_MAX:
            return errors[:MISFITS_MAX]
        element = ''
        if node.list_type != 'atomic':
            wrong = _unkeyed(item, node, some_keys)
            if wrong:
                errors.append(f': element {i}: {wrong}')
                continue
            element = element_of(item, node)
            if element in seen:
                if not may_repeat:
                    errors.append(f': duplicate entries for key {show((element,))}')
                continue
            seen.add(element)
        below = _walk(item, child, some_keys, may_repeat)
        if below:
            where = show((element,))[:_SHOWN_CHARS_MAX] if element else f'[{i}]'
            errors += [where + error for error in below]
    return errors


def _unkeyed(item: Any, node: Node, some_keys: bool) -> str:
    """Why an item of a map-type or set-type list has no usable key."""
    if node.list_type == 'set':
        return "associative list without keys has an element that's a map type" if isinstance(item, dict) else ''
    if not isinstance(item, dict):
        return 'associative list with keys may not have non-map elements'
    missing = [key for key in node.keys if key not in item and key_default(node, key) is None]
    if not missing or (some_keys and len(missing) < len(node.keys)):
        return ''
    what = 'associative list with keys has an element that omits'
    listed = '" "'.join(missing)
    if some_keys:
        return f"""{what} all key fields ["{listed}"] (and doesn't have default values for any key fields)"""
    return f"""{what} key field "{missing[0]}" (and doesn't have default value)"""


def _scalar(value: Any, node: Node) -> Iterator[str]:
    if node.type in _NUMERIC and (isinstance(value, bool) or not isinstance(value, int | float)):
        yield f': expected numeric (int or float), got {_GO_TYPES.get(type(value), _container(value))}'
    elif node.type in _TEXT and not isinstance(value, str):
        yield f': expected string, got &value.valueUnstructured{{Value:{go_value(value)}}}'
    elif node.type == 'boolean' and not isinstance(value, bool):
        yield f': expected boolean, got &{{{go_value(value)}}}'
    elif isinstance(value, dict | list):
        yield f': expected any scalar, got &{{{go_value(value)}}}'


def _container(value: Any) -> str:
    return '[]interface {}' if isinstance(value, list) else 'map[string]interface {}'


def go_value(value: Any) -> str:
    """A value as Go's %v prints it."""
    match value:
        case bool():
            return str(value).lower()
        case dict():
            return 'map[' + ' '.join(f'{k}:{go_value(v)}' for k, v in sorted(value.items())) + ']'
        case list():
            return '[' + ' '.join(go_value(v) for v in value) + ']'
        case None:
            return '<nil>'
        case _:
            return str(value)
