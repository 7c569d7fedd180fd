"""Reads JSON and YAML from outside into dataclasses, by the rules with which Go fills a struct.

A wrong type is an error, and nothing is converted: `"false"` is no boolean, and `1.0` is no integer. A field that is
missing or null keeps its default, and any other null is the zero value. pydantic has other rules for null and for the
case of names, and the API server's start does not import it. Source: encoding/json `decode.go`, sigs.k8s.io/json.

Every field of such a dataclass has a default. Its JSON name is its name in camel case, unless it is annotated with
another: `discovery_url: Annotated[str, 'discoveryURL'] = ''`. The types are `str`, `bool`, `int`, `float`, `bytes`
(base64), `timedelta` (`1m30s`), `Any`, `tuple[X, ...]`, `dict[str, X]`, `X | None` and further dataclasses.
"""

import base64
import dataclasses
from collections.abc import Callable, Iterator
from datetime import timedelta
from functools import cache, partial
from types import NoneType, UnionType
from typing import Annotated, Any, get_args, get_origin, get_type_hints

import orjson

from kcore.meta.times import duration_ns

_Reader = Callable[[Any], Any]
_INT64 = range(-(2**63), 2**63)
_WORDS = {str: 'a string', bool: 'a boolean', int: 'an integer', float: 'a number', list: 'a list', dict: 'an object'}


class Mismatch(ValueError):
    """Data does not fit its type. The text has the path of the field, but never its value, which may be a secret."""

    def __init__(self, problem: str, path: str = '') -> None:
        super().__init__(f'{path.removeprefix(".")}: {problem}' if path else problem)
        self.problem = problem
        self.path = path


def read[T](kind: type[T], value: Any, *, strict: bool = False, any_case: bool = False) -> T:
    """Parsed JSON or YAML as a value of this type. Raises Mismatch.

    strict: refuse unknown fields, as Kubernetes does in most configuration files.
    any_case: ignore the case of field names, as encoding/json does. Kubernetes' own decoder does not.
    """
    annotation: Any = kind
    found: T = _reader(annotation, strict, any_case)(value)
    return found


def read_json[T](kind: type[T], text: bytes | str, *, any_case: bool = False) -> T:
    """JSON text as a value of this type. Raises Mismatch."""
    try:
        value = orjson.loads(text)
    except ValueError:
        raise Mismatch('is not valid JSON') from None
    return read(kind, value, any_case=any_case)


def unknown_fields(kind: Any, value: Any, path: str = '') -> Iterator[str]:
    """The paths of the fields that `read` has skipped in a value. This descends into dataclasses and their tuples."""
    if get_origin(kind) is tuple:
        for index, item in enumerate(value or ()):
            yield from unknown_fields(get_args(kind)[0], item, f'{path}[{index}]')
    elif isinstance(kind, type) and dataclasses.is_dataclass(kind):
        known = {_json_name(*field): field[1] for field in get_type_hints(kind, include_extras=True).items()}
        for key, given in (value or {}).items():
            inner = f'{path}.{key}' if path else str(key)
            yield from unknown_fields(known[key], given, inner) if key in known else [inner]


def _json_name(name: str, annotation: Any) -> str:
    first, *rest = name.split('_')
    return get_args(annotation)[1] if get_origin(annotation) is Annotated else first + ''.join(map(str.title, rest))


@cache
def _reader(annotation: Any, strict: bool, any_case: bool) -> _Reader:
    origin = get_origin(annotation)
    arguments = get_args(annotation)
    if origin is Annotated:
        return _reader(arguments[0], strict, any_case)
    if origin is UnionType:
        (present,) = (_reader(choice, strict, any_case) for choice in arguments if choice is not NoneType)
        return lambda value: None if value is None else present(value)
    if origin is tuple:
        item = _reader(arguments[0], strict, any_case)
        return lambda value: tuple(_at(index, item, one) for index, one in enumerate(_exactly(list, value)))
    if origin is dict:
        entry = _reader(arguments[1], strict, any_case)
        return lambda value: {str(key): _at(str(key), entry, one) for key, one in _exactly(dict, value).items()}
    if isinstance(annotation, type) and dataclasses.is_dataclass(annotation):
        return _struct_reader(annotation, strict, any_case)
    return _SCALARS[annotation]


def _struct_reader(kind: type, strict: bool, any_case: bool) -> _Reader:
    fields: dict[str, tuple[str, _Reader]] = {}
    for name, annotation in get_type_hints(kind, include_extras=True).items():
        key = _json_name(name, annotation)
        fields[key.lower() if any_case else key] = name, _reader(annotation, strict, any_case)

    def read_struct(value: Any) -> Any:
        found = {}
        for key, given in _exactly(dict, value).items():
            field = fields.get(str(key).lower() if any_case else key)
            if field is None and strict:
                raise Mismatch('unknown field', f'.{key}')
            if field is not None and given is not None:
                name, reader = field
                found[name] = _at(key, reader, given)
        return kind(**found)

    return read_struct


def _at(step: str | int, reader: _Reader, value: Any) -> Any:
    """Read a part of a value, and add the step that leads there to the path of an error."""
    try:
        return reader(value)
    except Mismatch as e:
        raise Mismatch(e.problem, (f'[{step}]' if isinstance(step, int) else f'.{step}') + e.path) from None


def _exactly(kind: type, value: Any) -> Any:
    if value is None:
        return kind()
    if type(value) is not kind:
        raise Mismatch(f'must be {_WORDS[kind]}, not {_WORDS.get(type(value), "another type")}')
    return value


def _integer(value: Any) -> int:
    number: int = _exactly(int, value)
    if number not in _INT64:
        raise Mismatch('must fit in 64 bits')
    return number


def _bytes(value: Any) -> bytes:
    if isinstance(value, list):  # Go also takes a list of the bytes' numbers
        numbers = read(tuple[int, ...], value)
        if all(number in range(256) for number in numbers):
            return bytes(numbers)
    text = _exactly(str, value)
    try:
        return base64.b64decode(text.replace('\r', '').replace('\n', ''), validate=True)
    except ValueError:
        raise Mismatch('must be base64') from None


def _duration(value: Any) -> timedelta:
    text = _exactly(str, value)
    try:
        nanoseconds = duration_ns(text)
    except ValueError:
        raise Mismatch('must be a duration, such as 1m30s') from None
    # This rounds away from zero, because zero often stands for a default, and `1ns` is how people disable a cache.
    size = timedelta(microseconds=(abs(nanoseconds) + 999) // 1000)
    return size if nanoseconds >= 0 else -size


_SCALARS: dict[Any, _Reader] = {
    Any: lambda value: value,
    str: partial(_exactly, str),
    bool: partial(_exactly, bool),
    int: _integer,
    float: lambda value: float(value) if type(value) is int else _exactly(float, value),
    bytes: _bytes,
    timedelta: _duration,
}
