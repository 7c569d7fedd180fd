"""The differences between two versions of an object, field by field. Pure, and linear in their size."""

from collections.abc import Iterator, Sequence
from typing import Any

import orjson

from kcore.meta.objects import Obj

MASK = '(hidden)'
DEPTH_MAX = 50
"""Deeper values are compared as a whole."""
PATH_CHARS_MAX = 2**20
"""The path of each field repeats its parent's. A value whose fields would exceed this total is compared as a whole."""
SUMMARY_FIELDS = 3
SUMMARY_VALUE_CHARS = 60
_BOOKKEEPING = frozenset(
    {
        'metadata.managedFields',
        'metadata.resourceVersion',
        'metadata.generation',
        'metadata.annotations[kubectl.kubernetes.io/last-applied-configuration]',
    }
)
_SECRET_PARTS = ('data', 'stringData', 'metadata.annotations')


def changed_fields(old: Obj, new: Obj, *, secret: bool = False) -> list[Obj]:
    """The changed fields, with metadata and status last.

    Each has a `path`, and `old` unless it was added, and `new` unless it was removed.
    """
    found = sorted(_differences(old, new), key=lambda f: (is_status(f), f['path'].startswith('metadata')))
    return [masked(field) if secret and field['path'].startswith(_SECRET_PARTS) else field for field in found]


def masked(field: Obj) -> Obj:
    return field | {side: MASK for side in ('old', 'new') if side in field}


def is_status(field: Obj) -> bool:
    return f'{field["path"]}.'.startswith(('status.', 'status['))


def _differences(first: Obj, second: Obj) -> Iterator[Obj]:
    left = PATH_CHARS_MAX

    def walk(path: str, old: Any, new: Any, depth: int) -> Iterator[Obj]:
        nonlocal left
        if old == new or path in _BOOKKEEPING:
            return
        before, after = (_parts(old, new) if depth < DEPTH_MAX else None) or ({}, {})
        steps = before | after
        cost = 0 if path == 'metadata' else len(path) * len(steps)  # as a whole it would show a Secret's annotations
        if not steps or cost > left:
            yield {'path': path} | {side: value for side, value in (('old', old), ('new', new)) if value is not None}
            return
        left -= cost
        for step in steps:
            yield from walk((path + step).removeprefix('.'), before.get(step), after.get(step), depth + 1)

    return walk('', first, second, 0)


def _parts(old: Any, new: Any) -> tuple[Obj, Obj] | None:
    """The children of both values, keyed by path step; None if the values are compared as a whole."""
    if not (old or new):
        return None
    if isinstance(old, dict | None) and isinstance(new, dict | None):
        return _by_key(old or {}), _by_key(new or {})
    if isinstance(old, list | None) and isinstance(new, list | None):
        for label in ('name', 'type'):
            before = _by_label(old or [], label)
            after = _by_label(new or [], label)
            if before is not None and after is not None and before != after:  # else only the order differs
                return before, after
        if old and new and len(old) == len(new) and isinstance(old[0], dict):
            return {f'[{i}]': v for i, v in enumerate(old)}, {f'[{i}]': v for i, v in enumerate(new)}
    return None


def _by_key(value: Obj) -> Obj:
    return {f'.{key}' if key.isidentifier() else f'[{key}]': item for key, item in value.items()}


def _by_label(items: list[Any], label: str) -> Obj | None:
    """The items of a list, keyed by their field `label`; None unless every item has a distinct one."""
    found = {
        f'[{item[label]}]': {k: v for k, v in item.items() if k != label}
        for item in items
        if isinstance(item, dict) and isinstance(item.get(label), str)
    }
    return found if len(found) == len(items) else None


def summarise_change(fields: Sequence[Obj]) -> str:
    """A short text for a change, such as `spec.replicas: 2 → 5`.

    Timestamps are named last, and annotations only if nothing else changed.
    """
    main = [f for f in fields if not f['path'].startswith('metadata.annotations')] or fields
    first = sorted(main, key=lambda f: f['path'].endswith(('Time', 'At')))[:SUMMARY_FIELDS]
    text = ', '.join(f'{f["path"]}: {_short(f.get("old"))} → {_short(f.get("new"))}' for f in first)
    return f'{text} ({len(fields) - len(first)} more changed)' if len(fields) > len(first) else text


def _short(value: Any) -> str:
    if value is None:
        return '(none)'
    text = value if isinstance(value, str) and value and value.isprintable() else orjson.dumps(value).decode()
    return text if len(text) <= SUMMARY_VALUE_CHARS else f'{text[: SUMMARY_VALUE_CHARS - 1]}…'
