"""From the bytes of a request body to an object that its schema knows, or to the text of a 400.

`Strict` refuses unknown and duplicate fields, `Warn` drops them and tells, `Ignore` drops them. A wrong type is always
refused. Source: apimachinery/pkg/runtime/serializer/json, apiserver endpoints/handlers/create.go.
"""

import json
import re
from typing import Any, Literal

import orjson

from kapi.schemas import goerrors, gojson
from kapi.schemas.schema import ObjectWithPairs, Schema
from kcore.meta.objects import Obj

Validation = Literal['Strict', 'Warn', 'Ignore']

MAX_DEPTH = 254
"""The nesting limit of a body. It is the encoder's own limit, so a deeper body could never be stored."""
_TYPE_META = r'struct { APIVersion string "json:\"apiVersion,omitempty\""; Kind string "json:\"kind,omitempty\"" }'
_ESCAPED_COLON = re.compile(rb'\\u003[aA]')


class DecodeError(ValueError):
    """The body is not an object of this kind (400); the text is upstream's."""


class KindMismatch(DecodeError):
    """A parsed object does not fit the schema of its kind."""

    def __init__(self, kind: str, version: str, why: str) -> None:
        super().__init__(f'{kind} in version "{version}" cannot be handled as a {kind}: {why}')
        self.kind = kind
        self.version = version
        self.why = why


class StrictError(KindMismatch):
    """Unknown or duplicate fields under `Strict` (400 on create and update, 422 on patch)."""

    def __init__(self, kind: str, version: str, errors: list[str]) -> None:
        super().__init__(kind, version, f'strict decoding error: {", ".join(errors)}')
        self.errors = errors


def parse_json(body: bytes, loaded: Any = None) -> Obj:
    """Parse a JSON object; one that repeats a key comes back as `ObjectWithPairs`. Raises DecodeError.

    `loaded` is the result of `orjson.loads(body)`, if the caller has it already.
    """
    try:
        obj = orjson.loads(body) if loaded is None else loaded
    except orjson.JSONDecodeError as error:
        repaired = gojson.repaired(body)
        if repaired != body and not gojson.syntax_error(body):
            return parse_json(repaired)
        raise DecodeError(f'json parse error: {gojson.syntax_error(body) or error}') from None
    obj = as_object(obj)
    # A repeated key loses its colon when the object is encoded again. Only an escaped colon could make up for it.
    try:
        again = orjson.dumps(obj)
    except orjson.JSONEncodeError:
        raise DecodeError(f'json parse error: nested deeper than {MAX_DEPTH} levels') from None
    if body.startswith(again) or (again.count(b':') == body.count(b':') and not _ESCAPED_COLON.search(body)):
        return obj
    return _with_duplicates(body) or obj


def as_object(value: Any) -> Obj:
    """Check that a body is an object whose apiVersion and kind are strings, as Go does first. Raises DecodeError."""
    if not isinstance(value, dict | None):
        raise DecodeError(f'json parse error: {goerrors.unmarshal(value, f"value of type {_TYPE_META}")}')
    for key in ('apiVersion', 'kind'):
        if value and not isinstance(value.get(key), str | None):
            why = goerrors.unmarshal(value[key], f'struct field .{key} of type string')
            raise DecodeError(f'json parse error: {why}')
    return value or {}


def whole_numbers(value: Any) -> Any:
    """A copy with 1 in place of 1.0, as after a round trip through Go's untyped JSON."""
    if isinstance(value, dict):
        return {key: item if type(item) is str else whole_numbers(item) for key, item in value.items()}
    if isinstance(value, list):
        return [whole_numbers(item) for item in value]
    return int(value) if isinstance(value, float) and value.is_integer() and abs(value) < 2**63 else value


def _with_duplicates(body: bytes) -> Obj | None:
    """The body as `ObjectWithPairs` if any key in it is repeated; otherwise None."""
    repeated = False

    def remember(pairs: list[tuple[str, Any]]) -> Obj:
        nonlocal repeated
        made = ObjectWithPairs(pairs)
        repeated = repeated or len(made) != len(pairs)
        return made

    try:
        obj: Obj = json.loads(body, object_pairs_hook=remember, parse_int=orjson.loads)  # a float beyond 64 bits
    except ValueError, RecursionError:
        return None
    return obj if repeated else None


def conform_to_schema(
    obj: Obj, schema: Schema, validation: Validation = 'Warn', strict_error: str = ''
) -> tuple[Obj, list[str]]:
    """The object in its normal form, and warnings for its sender.

    `strict_error` is what a strict parser found wrong before. `obj` may be changed in place.
    Raises KindMismatch on a wrong type, StrictError on unknown or duplicate fields.
    """
    try:
        if not strict_error and schema.normalise(obj):
            return obj, []
        found = schema.inspect(obj)
        if found.type_error:
            raise KindMismatch(schema.kind, schema.version, found.type_error)
        strict = [strict_error, *found.strict] if strict_error else found.strict
        if strict and validation == 'Strict':
            raise StrictError(schema.kind, schema.version, strict)
        plain = schema.merged(obj)
        schema.prune(plain)
        schema.normalise(plain)
    except RecursionError:
        raise KindMismatch(schema.kind, schema.version, 'json: exceeded max depth') from None
    return plain, warnings(strict) if validation == 'Warn' else []


def warnings(strict: list[str]) -> list[str]:
    """Turn strict decoding errors into warnings. A YAML parser's report gives one warning for each line."""
    return [line for text in strict for line in text.removeprefix('yaml: unmarshal errors:\n  ').split('\n  ')]
