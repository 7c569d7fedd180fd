"""JSON Patch: a list of operations. Source: RFC 6902, as evanphx/json-patch 4 reads it."""

import re
from collections.abc import Mapping, Sequence
from typing import Any

import orjson

from kcore.effort import spend
from kcore.meta.objects import Obj
from kcore.meta.patch.errors import SHOWN_CHARS_MAX, BadPatch, PatchFailed, PatchTooLarge, ValueDiffers

MAX_JSON_PATCH_OPERATIONS = 10_000
COPIED_BYTES_MAX = 3 * 1024 * 1024
"""Most bytes of JSON that the `copy` operations of one patch may add (upstream's figure).
Each could double the object."""
REJECTED = 'the server rejected our request due to an error in our request'
_COPIED_BYTE_EFFORT = 6
"""What the later steps of a write may spend on a copied byte, in the unit of `kcore.effort`."""
_INDEX = re.compile(r'[+-]?[0-9]{1,18}')


def json_patch(obj: Obj, operations: Sequence[Mapping[str, Any]], *, keeps_root: bool = True) -> Obj:
    """RFC 6902 with upstream's leniency. Raises PatchError.

    A missing key or `value` reads as null, `replace` adds a missing key, and a negative index counts from the end.
    With `keeps_root`, replacing the whole document by a scalar does nothing.
    """
    if not isinstance(operations, list) or not all(isinstance(o, dict | None) for o in operations):
        raise BadPatch('a JSON patch must be a list of operations')
    if len(operations) > MAX_JSON_PATCH_OPERATIONS:
        raise PatchTooLarge(
            f'The allowed maximum operations in a JSON patch is {MAX_JSON_PATCH_OPERATIONS}, got {len(operations)}'
        )
    try:
        document = _Document(orjson.loads(orjson.dumps(obj)), keeps_root=keeps_root)
        for operation in orjson.loads(orjson.dumps(operations)):
            document.perform(operation or {})
        orjson.dumps(document.root)
    except orjson.JSONEncodeError:
        raise BadPatch('the patch is nested too deeply') from None
    if not isinstance(document.root, dict):
        raise PatchFailed('the JSON patch does not leave an object')
    return document.root


class _Document:
    """The document that a JSON patch changes in place. Its private methods raise LookupError for a missing path."""

    def __init__(self, root: Any, *, keeps_root: bool) -> None:
        self.root = root
        self._keeps_root = keeps_root
        self._copied = 0

    def perform(self, operation: Obj) -> None:
        op = operation.get('op')
        path = operation.get('path')
        value = operation.get('value')
        try:
            match op:
                case 'add':
                    self._add(path, value)
                case 'remove':
                    self._remove(path)
                case 'replace' if not path and path is not None:
                    self.root = value if isinstance(value, dict | list) or not self._keeps_root else self.root
                case 'replace':
                    parent, key = self._place(path)
                    parent[key] = value
                case 'move':
                    self._add(path, self._remove(operation.get('from')))
                case 'copy':
                    self._add(path, self._copy(operation.get('from')))
                case 'test':
                    found = self.root if path == '' else self._get(path)
                    if _sorted_json(found) != _sorted_json(value):
                        detail = f'testing value {_shown(path)} failed: test failed'
                        raise ValueDiffers(_rejected(operation, 'test failed'), detail=detail)
                case _:
                    detail = f'Unexpected kind: {_shown(op) if isinstance(op, str) else "unknown"}'
                    raise PatchFailed(_rejected(operation, 'unknown operation'), detail=detail)
        except LookupError:
            raise PatchFailed(_rejected(operation, 'missing path or value'), detail=self._missing(op, path)) from None

    def _missing(self, op: Any, path: Any) -> str:
        """Upstream's words for an operation whose path does not exist."""
        above, _, last = str(path).rpartition('/')
        try:
            parent = self._get(above) if above else self.root
        except LookupError:
            parent = None
        path = _shown(path)
        key = _shown(last).replace('~1', '/').replace('~0', '~')
        if op == 'remove' and isinstance(parent, dict):
            return f"error in remove for path: '{path}': Unable to remove nonexistent key: {key}: missing value"
        if op == 'replace':
            what = 'key' if isinstance(parent, list) else 'path'
            return f'replace operation does not apply: doc is missing {what}: {path}: missing value'
        if isinstance(parent, list):
            return f"error in {op} for path: '{path}': Unable to access invalid index: {key}: invalid index referenced"
        if op == 'test':
            return f'test operation does not apply: is missing path: {path}: missing value'
        return f'{op} operation does not apply: doc is missing path: "{path}": missing value'

    def _place(self, path: Any, *, adding: bool = False) -> tuple[Any, Any]:
        """The object or list that has the path's last part, and that part as its key or index."""
        if not isinstance(path, str) or '/' not in path:
            raise LookupError
        *above, last = (part.replace('~1', '/').replace('~0', '~') for part in path.split('/')[1:])
        parent = self.root
        for part in above:
            parent = parent[_key(parent, part, adding=False)]
        return parent, _key(parent, last, adding=adding)

    def _get(self, path: Any) -> Any:
        parent, key = self._place(path)
        return parent.get(key) if isinstance(parent, dict) else parent[key]

    def _add(self, path: Any, value: Any) -> None:
        parent, key = self._place(path, adding=True)
        if isinstance(parent, list):
            parent.insert(key, value)
        else:
            parent[key] = value

    def _remove(self, path: Any) -> Any:
        parent, key = self._place(path)
        return parent.pop(key)

    def _copy(self, path: Any) -> Any:
        text = orjson.dumps(self._get(path))
        self._copied += len(text)
        spend(_COPIED_BYTE_EFFORT * min(len(text), COPIED_BYTES_MAX))
        if self._copied > COPIED_BYTES_MAX:
            what = 'Unable to complete the copy, the accumulated size increase of copy is'
            raise PatchFailed(f'{what} {self._copied}, exceeding the limit {COPIED_BYTES_MAX}')
        return orjson.loads(text)


def _shown(text: Any) -> str:
    return str(text)[:SHOWN_CHARS_MAX]


def _rejected(operation: Obj, why: str) -> str:
    what = f'{operation.get("op")} {operation.get("path")}'
    return f'{REJECTED}: {_shown(what)}: {why}'


def _key(parent: Any, part: str, *, adding: bool) -> Any:
    """The key or index that a path's part means in `parent`. Raises LookupError."""
    if isinstance(parent, dict):
        return part
    if not isinstance(parent, list):
        raise LookupError
    if adding and part == '-':
        return len(parent)
    if not _INDEX.fullmatch(part):
        raise LookupError
    return range(len(parent) + adding)[int(part)]


def _sorted_json(value: Any) -> bytes:
    return orjson.dumps(value, option=orjson.OPT_SORT_KEYS)
