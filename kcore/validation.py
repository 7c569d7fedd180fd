"""Makes the schemas of pydantic's core from type annotations, for the few types that settings and messages have.

The package `pydantic` does this for every type, but importing it would be a third of a store member's start. Its core
validates in both cases, so conversions and errors are the same. Code that no start needs uses `pydantic` itself.
"""

import dataclasses
import inspect
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, NamedTuple, TypedDict, Union, cast, get_args, get_origin

from pydantic_core import CoreSchema, PydanticCustomError, core_schema


class ConvertedBy(NamedTuple):
    """In `Annotated`: a function that converts the given value before its type is checked. It may raise ValueError."""

    function: Callable[[Any], object]


class CheckedBy(NamedTuple):
    """In `Annotated`: a function that gets a value of the right type, and returns it or raises ValueError."""

    function: Callable[[Any], object]


class Bounds(TypedDict, total=False):
    """In `Annotated`: the limits of a number, a text or a list, by their names in pydantic's core."""

    gt: float
    ge: float
    lt: float
    le: float
    min_length: int
    max_length: int
    pattern: str


def schema_of(annotation: Any, bounds: Bounds | None = None) -> CoreSchema:
    """The schema for values of this type. Raises TypeError for a type that this module does not know."""
    origin = get_origin(annotation)
    arguments = get_args(annotation)
    if origin is Annotated:
        match arguments:
            case inner, ConvertedBy(function):
                return core_schema.no_info_before_validator_function(function, schema_of(inner, bounds))
            case inner, CheckedBy(function):
                return core_schema.no_info_after_validator_function(function, schema_of(inner, bounds))
            case inner, dict() as more:
                return schema_of(inner, cast(Bounds, {**(bounds or {}), **more}))
    if origin in (Union, UnionType):
        choices = [schema_of(choice, bounds) for choice in arguments if choice is not NoneType]
        schema = choices[0] if len(choices) == 1 else core_schema.union_schema([*choices])
        return core_schema.nullable_schema(schema) if NoneType in arguments else schema
    return cast(CoreSchema, {**_unbounded(annotation), **(bounds or {})})


def _unbounded(annotation: Any) -> Mapping[str, object]:
    origin = get_origin(annotation)
    arguments = get_args(annotation)
    if annotation in (str, int, float, bool):
        return {'type': annotation.__name__}
    if annotation is Any:
        return core_schema.any_schema()
    if annotation is Path:
        in_json = core_schema.no_info_after_validator_function(Path, core_schema.str_schema())
        return core_schema.json_or_python_schema(in_json, core_schema.no_info_plain_validator_function(_path))
    if origin is Literal:
        return core_schema.literal_schema(list(arguments))
    if origin is list:
        return core_schema.list_schema(schema_of(arguments[0]))
    if origin is tuple and arguments[-1] is ...:
        return core_schema.tuple_schema([schema_of(arguments[0])], variadic_item_index=0)
    if origin is dict:
        return core_schema.dict_schema(schema_of(arguments[0]), schema_of(arguments[1]))
    if isinstance(annotation, type) and dataclasses.is_dataclass(annotation):
        return _dataclass(annotation)
    raise TypeError(f'there is no schema for {annotation}')


def _dataclass(kind: type) -> CoreSchema:
    """The schema that makes a dataclass from a mapping. Unknown keys are ignored."""
    annotations = inspect.get_annotations(kind, eval_str=True)
    fields = {
        name: core_schema.typed_dict_field(schema_of(annotations[name]), required=parameter.default is parameter.empty)
        for name, parameter in inspect.signature(kind).parameters.items()
    }
    mapping = core_schema.typed_dict_schema(fields)
    return core_schema.no_info_after_validator_function(lambda values: kind(**values), mapping)


def _path(value: object) -> Path:
    if not isinstance(value, str | os.PathLike):
        raise PydanticCustomError('path_type', 'must be a path')
    return Path(value)
