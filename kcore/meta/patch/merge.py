"""JSON Merge Patch. Source: RFC 7386, as evanphx/json-patch 4 reads it."""

from collections.abc import Mapping
from typing import Any

import orjson

from kcore.meta.equality import equal
from kcore.meta.objects import Obj
from kcore.meta.patch.errors import guarded


def merge_patch(obj: Any, patch: Any) -> Any:
    """RFC 7386: maps merge, null deletes, everything else replaces. Raises BadPatch when nested too deeply."""
    return guarded(lambda: _merge(obj, patch))


def _merge(obj: Any, patch: Any) -> Any:
    if not isinstance(patch, dict):
        return patch
    merged = dict(obj) if isinstance(obj, dict) else {}
    for key, value in patch.items():
        if value is None:
            merged.pop(key, None)
        elif isinstance(value, dict):
            merged[key] = _merge(merged.get(key), value)
        elif isinstance(value, list) and b'null' in orjson.dumps(value):
            merged[key] = _without_nulls(value)
        else:
            merged[key] = value
    return merged


def _without_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _without_nulls(item) for key, item in value.items() if item is not None}
    return [_without_nulls(item) for item in value] if isinstance(value, list) else value


def two_way_merge_patch(old: Mapping[str, Any], new: Mapping[str, Any]) -> Obj:
    """The smallest merge patch that turns `old` into `new`; empty when they are equal. Nulls in `new` are absences."""
    patch: Obj = {key: None for key in old if new.get(key) is None and old[key] is not None}
    for key, value in new.items():
        before = old.get(key)
        if value is None or equal(value, before):
            continue
        if isinstance(value, dict) and isinstance(before, dict):
            inner = two_way_merge_patch(before, value)
            if inner:
                patch[key] = inner
        else:
            patch[key] = value
    return patch
