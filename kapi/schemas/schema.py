"""Checks objects against one kind's schema: a fast pass for valid objects, and a slower walk for exact errors.

Only what fails the pass is walked again, to say what a Go server would say and to drop what is unknown.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import chain, repeat
from typing import Any

from kapi.schemas import goerrors
from kapi.schemas.normal import normalise, normaliser_of
from kapi.schemas.sizes import in_path
from kcore.meta.schema import ANY, STRING_SCHEMA, Node

STRICT_ERRORS_MAX = 100
"""The most unknown and duplicate fields that are reported, as in upstream's decoder."""
_UNMOVED_BY_NULL = frozenset({'object', 'string', 'int32', 'int64', 'number', 'boolean'})


@dataclass(slots=True)
class SchemaErrors:
    """The errors that a walk over an object found; empty when the object is fine."""

    type_error: str = ''
    """The first wrong type, as the Go decoder words it."""
    strict: list[str] = field(default_factory=list)
    """Unknown and duplicate fields in document order."""


class ObjectWithPairs(dict[str, Any]):
    """A decoded JSON object that remembers every pair it was made of, so that duplicates can be named."""

    __slots__ = ('pairs',)

    def __init__(self, pairs: list[tuple[str, Any]]) -> None:
        super().__init__(pairs)
        self.pairs = pairs


class _Strict(str):
    """An unknown or duplicate field, which only strict decoding refuses."""

    __slots__ = ()


class _Fatal(str):
    """The error of a Go type with its own decoder. It ends the decoding, and so hides the errors before it."""

    __slots__ = ()


class Schema:
    """The structural schema of one kind in one version."""

    def __init__(self, root: Node, version: str, kind: str) -> None:
        self.root = root
        self.version = version
        self.kind = kind

    def normalise(self, obj: Any) -> bool:
        """Normalise an object in place. Returns False if it has a wrong type, or an unknown or duplicate field."""
        return normalise(self.root, obj)

    def inspect(self, obj: Any) -> SchemaErrors:
        """Find the wrong types and the unknown or duplicate fields of `obj`, without changing it."""
        found = SchemaErrors()
        for error in _walk(self.root, obj, '', '', self.root):
            if isinstance(error, _Fatal):
                return SchemaErrors(error, found.strict)
            if not isinstance(error, _Strict):
                found.type_error = found.type_error or error
            elif len(found.strict) < STRICT_ERRORS_MAX and error not in found.strict:
                found.strict.append(error)
        return found

    def merged(self, obj: Any) -> Any:
        """Merge the repeated fields of a well-typed object as Go does, which decodes each into the value before it."""
        if not isinstance(obj, ObjectWithPairs):
            return obj
        return _merged(self.root, None, obj) | {key: obj[key] for key in ('apiVersion', 'kind') if key in obj}

    def prune(self, obj: Any) -> None:
        """Remove unknown fields in place."""
        _prune(self.root, obj)


def _walk(node: Node, value: Any, at: str, plain: str, owner: Node) -> Iterator[str]:
    """Yield the schema errors in one value. `at` is its exact path, and `owner` the struct that holds it."""
    if value is None:
        return
    match node.type:
        case 'object':
            if not isinstance(value, dict):
                yield goerrors.mismatch(node, value, plain, owner)
                return
            yield from _walk_object(node, value, at, plain)
        case 'map':
            if not isinstance(value, dict):
                yield goerrors.mismatch(node, value, plain, owner)
                return
            for key, item, repeated in _pairs(value):
                if repeated:
                    yield _Strict(f'duplicate field "{_join(at, key)}"')
                if node.items is not None:
                    yield from _walk(node.items, item, _join(at, key), plain, owner)
        case 'array':
            if not isinstance(value, list):
                yield goerrors.mismatch(node, value, plain, owner)
                return
            if node.items is not None:
                for i, item in enumerate(value):
                    yield from _walk(node.items, item, f'{at}[{i}]', plain, owner)
        case 'any' if node.either is not None:
            yield from (
                _Fatal(error) for error in _walk_either(node, value, plain, owner) if not isinstance(error, _Strict)
            )
        case _:
            try:
                normaliser_of(node)(value)
            except ValueError:
                error = goerrors.of_scalar(node, value, plain, owner)
                yield _Fatal(error) if node.type in {'quantity', 'int-or-string', 'time', 'micro-time'} else error


def _walk_either(node: Node, value: Any, plain: str, owner: Node) -> Iterator[str]:
    """The errors of a field that holds a schema or something else. Such a Go type decodes itself, and not strictly."""
    assert node.either is not None
    if isinstance(value, dict):
        yield from _walk(node.either, value, '', plain, owner)
    elif node.go_type.endswith('OrBool'):
        if not isinstance(value, bool):
            yield 'boolean or JSON schema expected'
    elif isinstance(value, list):
        for item in value:
            yield from _walk(node.either if node.go_type.endswith('OrArray') else STRING_SCHEMA, item, '', plain, owner)


def _walk_object(node: Node, value: dict[str, Any], at: str, plain: str) -> Iterator[str]:
    for key, item, repeated in _pairs(value):
        where = _join(at, key)
        child = node.fields.get(key)
        if child is None:
            yield _Strict(f'unknown field "{where}"')
            continue
        if repeated:
            yield _Strict(f'duplicate field "{where}"')
        yield from _walk(child, item, where, _join(plain, key), node)


def _merged(node: Node, before: Any, value: Any) -> Any:
    if node.type == 'array' and isinstance(value, list):
        earlier = chain(before or (), repeat(None))
        return [_merged(node.items or ANY, held, item) for held, item in zip(earlier, value, strict=False)]
    if isinstance(value, list):
        return [_merged(ANY, None, item) for item in value]
    if not isinstance(value, ObjectWithPairs):
        return value
    made = before if node.type != 'any' and before else {}
    for key, item in value.pairs:
        child = node.child(key) or ANY
        if node.type != 'object':
            made[key] = _merged(child, None, item)
        elif item is not None or key in node.pointers or child.type not in _UNMOVED_BY_NULL:
            made[key] = _merged(child, made.get(key), item)
    return made


def _pairs(value: dict[str, Any]) -> Iterator[tuple[str, Any, bool]]:
    """Yield each key and value of an object in document order, and whether the key is a repetition."""
    if not isinstance(value, ObjectWithPairs):
        for key, item in value.items():
            yield key, item, False
        return
    seen: set[str] = set()
    for key, item in value.pairs:
        yield key, item, key in seen
        seen.add(key)


def _join(at: str, key: str) -> str:
    return f'{at}.{in_path(key)}' if at else in_path(key)


def _prune(node: Node, value: Any) -> None:
    if node.either is not None:
        for item in value if isinstance(value, list) else [value]:
            _prune(node.either, item)
    elif isinstance(value, dict):
        if node.type == 'object' and not node.preserve_unknown:
            for key in [key for key in value if key not in node.fields]:
                del value[key]
        for key, item in value.items():
            child = node.child(key)
            if child is not None and isinstance(item, dict | list):
                _prune(child, item)
    elif isinstance(value, list) and node.items is not None and node.items.type in {'object', 'map', 'array'}:
        for item in value:
            _prune(node.items, item)
