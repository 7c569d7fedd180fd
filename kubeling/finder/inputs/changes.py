"""Lists the ways to change one field of a sample: those that it has, and those that only its schema has."""

import base64
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

import orjson

from kcore.meta.objects import Obj
from kubeling.finder.inputs import derived, values
from kubeling.finder.model import MARKER

ITEMS_MAX = 3
"""How many items of one list or map are changed. An operator mostly treats them all alike."""
SHOWN_CHARS_MAX = 60
_STRINGS = {'type': 'object', 'additionalProperties': {'type': 'string'}}
_MAPS = ('labels', 'annotations', 'data', 'nodeselector')
"""The endings of the names of fields that are maps, even if no schema says so."""
_COMMON_OPTIONS = frozenset({'env', 'resources', 'tolerations', 'nodeSelector'})
"""The absent options that are tried inside Kubernetes' own types. Operators mostly pass those on as a whole."""
_PASSED_ON = ('spec', 'template', 'templates', 'metadata', 'selector', 'labels')
"""The endings of the names of sections that mostly are one of Kubernetes' own types."""
_ENTRIES = {
    'nodeSelector': ('kubernetes.io/os', 'linux'),
    'limits': ('ephemeral-storage', '1Gi'),
    'requests': ('ephemeral-storage', '1Mi'),
    'data': (MARKER, values.DATA),
}
"""The new entries for maps in which not every key or value works."""
_Path = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Change:
    """One changed field, or the statement that a field is left alone."""

    path: _Path
    words: str
    """What is done, such as `set spec.size to 4`, or why nothing is."""
    result: Any = None
    """The changed sample; None if the field is left alone. During the walk it is the changed part of the sample."""
    is_guess: bool = True
    """Whether the value may be nonsense. That of a flag or an enum cannot, nor the absence of most sections."""
    delay: int = 0
    """How far it falls behind other changes at its depth, because one of them is much like it."""
    is_removal: bool = False
    """Whether it removes an optional section."""

    @property
    def field(self) -> str:
        return '.'.join(self.path)

    @property
    def rank(self) -> int:
        """Lower ranks are tried first: removals, the fields near the top, and the values that surely work."""
        return len(self.path) + self.delay + (2 if self.is_guess else 0)


def as_stored(sample: Obj) -> Obj:
    """A sample whose fields a patch can remove. A Secret's `stringData` can only be written."""
    if sample['kind'] != 'Secret' or not sample.get('stringData'):
        return sample
    encoded = {key: base64.b64encode(text.encode()).decode() for key, text in sample['stringData'].items()}
    rest = _without(sample, 'stringData')
    return rest | {'data': (sample.get('data') or {}) | encoded}


def changes_of(sample: Obj, schema: Obj) -> list[Change]:
    """All changes of a sample, the likeliest first. The schema is that of its CRD, and may be empty."""
    fixed = {'apiVersion', 'kind', 'metadata', 'status'}
    properties = schema.get('properties') or {}
    found: list[Change] = []
    for key in sample | properties:
        if key not in fixed:
            found += _within(sample, key, properties.get(key, {}), ())
    found = [replace(change, is_guess=True) if _leaves_a_reference(sample, change) else change for change in found]
    for key in ('labels', 'annotations'):
        for change in _within(sample['metadata'], key, _STRINGS, ('metadata',)):
            result = None if change.result is None else sample | {'metadata': change.result}
            found.append(replace(change, result=result, delay=change.delay + 1))
    return sorted(found, key=lambda change: change.rank)


def _leaves_a_reference(sample: Obj, change: Change) -> bool:
    """Whether the rest of a sample names an item of a removed section, as a mount names its volume."""
    if not change.is_removal:
        return False
    kept = dict(derived.leaves((), change.result))
    removed = {value for path, value in derived.leaves((), sample) if path[-1] == 'name' and path not in kept}
    return any(value in removed for path, value in kept.items() if path[0] != 'metadata')


def _within(parent: Obj, key: str, schema: Obj, path: _Path) -> Iterator[Change]:
    """The changes of one field. Their results are changed copies of its parent."""
    value = parent.get(key)
    if value is None:
        value = schema.get('default')
    path = (*path, key)
    for change in _of_absent(schema, path) if value is None else _of_value(value, schema, path):
        yield change if change.result is None else replace(change, result=parent | {key: change.result})


def _of_value(value: Any, schema: Obj, path: _Path) -> Iterator[Change]:
    if isinstance(value, list):
        yield from _of_list(value, schema.get('items') or {}, path)
    elif isinstance(value, dict):
        is_map = schema.get('additionalProperties') or path[-1].lower().endswith(_MAPS)
        if is_map and not schema.get('properties') and path[-1] != 'metadata':
            yield from _of_map(value, schema, path)
        else:
            yield from _of_object(value, schema, path)
    elif isinstance(value, str) and path[-2:-1] in {('data',), ('binaryData',)}:
        yield from _settings([values.DATA], schema, path)  # the report must not show the value of a Secret
    elif value is not None:
        yield from _settings(values.others(path[-1], value, schema), schema, path)


def _of_absent(schema: Obj, path: _Path) -> Iterator[Change]:
    value = values.example(path[-1], schema)
    if isinstance(value, dict) and not values.of_kubernetes(schema):
        yield from _of_value(value, schema, path)
    elif isinstance(value, bool):
        yield from _settings([True, False], schema, path)  # the operator's own default may be either
    else:
        yield from _settings([v for v in schema.get('enum') or [value] if v not in (None, '')], schema, path)


def _settings(choices: list[Any], schema: Obj, path: _Path) -> Iterator[Change]:
    for number, value in enumerate(choices):
        shown = orjson.dumps(value).decode()
        words = f'set {".".join(path)} to {shown}' if len(shown) <= SHOWN_CHARS_MAX else f'change {".".join(path)}'
        yield Change(path, words, value, not (isinstance(value, bool) or schema.get('enum')), delay=2 * number)


def _of_object(obj: Obj, schema: Obj, path: _Path) -> Iterator[Change]:
    properties = schema.get('properties') or {}
    keys = list(obj | properties)
    if values.of_kubernetes(schema):
        keys = [key for key in keys if key in obj or key in _COMMON_OPTIONS]
        if properties.keys() - keys:
            yield Change((*path, '*'), "the other options of one of Kubernetes' own types")
    elif not properties:
        yield Change((*path, '*'), 'no schema names its other options')
    for key in keys:
        changes = list(_within(obj, key, properties.get(key, {}), path))
        is_optional = key in properties and key not in (schema.get('required') or ())
        if is_optional and obj.get(key) and isinstance(obj[key], dict | list):
            changes.append(replace(_removal(obj, key, path), is_guess=False, delay=-1, is_removal=True))
        # The schemas of Kubernetes' own types call much optional that its validation requires.
        is_passed_on = values.of_kubernetes(schema) or key.lower().endswith(_PASSED_ON)
        for change in changes:
            yield replace(change, is_guess=True) if change.is_removal and is_passed_on else change


def _of_map(entries: Obj, schema: Obj, path: _Path) -> Iterator[Change]:
    declared = schema.get('additionalProperties')
    of_values = declared if isinstance(declared, dict) else {}
    new_key, value = _ENTRIES.get(path[-1]) or (MARKER, values.item_example('', of_values))
    if new_key not in entries:
        yield Change(path, f'add the key {new_key} to {".".join(path)}', entries | {new_key: value})
    for number, key in enumerate(list(entries)[:ITEMS_MAX]):
        for change in _within(entries, key, of_values, path):
            yield replace(change, delay=change.delay + 2 * number)
    if entries:
        yield _removal(entries, list(entries)[-1], path)
    if len(entries) > ITEMS_MAX:
        yield Change((*path, '*'), f'the entries after the first {ITEMS_MAX}')


def _of_list(items: list[Any], schema: Obj, path: _Path) -> Iterator[Change]:
    field = '.'.join(path)
    yield Change(path, f'add an item to {field}', [*items, _new_item(items, schema, path[-1])])
    if len(items) > 1:
        yield Change(path, f'remove the last item of {field}', items[:-1], delay=1)
    for index, item in enumerate(items[:ITEMS_MAX]):
        for change in _of_value(item, schema, (*path, str(index))):
            result = None if change.result is None else [*items[:index], change.result, *items[index + 1 :]]
            yield replace(change, result=result, delay=change.delay + 2 * index)
    if len(items) > ITEMS_MAX:
        yield Change((*path, '*'), f'the items after the first {ITEMS_MAX}')


def _new_item(items: list[Any], schema: Obj, name: str) -> Any:
    """A further item. One that resembles the last is likelier to be valid than one from the schema."""
    last = items[-1] if items else None
    if isinstance(last, dict) and 'name' in last and not values.of_kubernetes(schema):
        return last | {'name': MARKER}
    if isinstance(last, str | int | float):
        return next((other for other in values.others(name, last, schema) if other not in items), last)
    return values.item_example(name, schema) if schema or last is None else last


def _removal(obj: Obj, key: str, path: _Path) -> Change:
    return Change((*path, key), f'remove {".".join((*path, key))}', _without(obj, key), delay=1)


def _without(obj: Obj, key: str) -> Obj:
    return {other: value for other, value in obj.items() if other != key}
