"""CEL's values. JSON values stand for themselves; every other type is a class that has its name in `cel_type`."""

from collections import Counter
from collections.abc import Hashable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, ClassVar

from kcore.effort import spend

INT_MIN = -(2**63)
INT_MAX = 2**63 - 1
UINT_MAX = 2**64 - 1
_BUILT_IN = {
    bool: 'bool',
    int: 'int',
    float: 'double',
    str: 'string',
    bytes: 'bytes',
    list: 'list',
    tuple: 'list',
    dict: 'map',
    type(None): 'null_type',
}


class EvalError(Exception):
    """An error at run time. `&&`, `||`, `all` and `exists` ignore it when another operand decides the result."""


class NoSuchKey(EvalError):
    """A map lacks a key, or an object a field."""


class NoOverload(EvalError):
    def __init__(self) -> None:
        super().__init__('no such overload')


class UnreadableValue:
    """A value that does not fit its schema. An expression that uses it fails with `error`."""

    cel_type = 'error'
    error: ClassVar[str]

    def __eq__(self, other: object) -> bool:
        raise EvalError(self.error)

    def __hash__(self) -> int:
        raise EvalError(self.error)


class UInt(int):
    cel_type = 'uint'


@dataclass(frozen=True, slots=True)
class TypeValue:
    """The result of `type(x)`."""

    cel_type = 'type'
    name: str


@dataclass(frozen=True, slots=True)
class OptionalValue:
    """An optional value."""

    cel_type = 'optional_type'
    value: Any
    present: bool = True


ITEM_EFFORT = 2
"""What a walk over a value spends on each item, in the unit of `kcore.effort`."""
OPTIONAL_NONE = OptionalValue(None, present=False)
PROTOBUF_NAMES = {'timestamp': 'google.protobuf.Timestamp', 'duration': 'google.protobuf.Duration'}
"""The protobuf names of the types timestamp and duration."""
TYPE_NAMES: Mapping[str, TypeValue] = {
    **{name: TypeValue(name) for name in (*_BUILT_IN.values(), 'uint', 'type', 'optional_type', 'net.IP', 'net.CIDR')},
    **{full: TypeValue(name) for name, full in PROTOBUF_NAMES.items()},
}
"""Identifiers that stand for types."""


class UnorderedList(list[Any]):  # noqa: PLW1641 — lists have no hash
    """A list whose `x-kubernetes-list-type` is set or map. Source: apiserver pkg/cel/common/values.go."""

    cel_type = 'list'

    def __init__(self, items: Iterable[Any], keys: Iterable[str] = ()) -> None:
        super().__init__(items)
        self._keys = tuple(keys)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, list) and Counter(map(equality_key, self)) == Counter(map(equality_key, other))

    def __add__(self, other: list[Any]) -> UnorderedList:
        """The union: an element of `other` replaces the one with its key."""
        return UnorderedList({self._key(item): item for item in (*self, *other)}.values(), self._keys)

    def _key(self, item: Any) -> Hashable:
        return equality_key([item.get(k) for k in self._keys] if self._keys and isinstance(item, dict) else item)


class IncomparableList(UnorderedList):  # noqa: PLW1641 — lists have no hash
    """A set or keyed list in which upstream cannot look up the elements, so that it equals no list.

    With a `failure`, the look-up is an error.
    """

    def __init__(self, items: Iterable[Any], keys: Iterable[str], failure: str = '') -> None:
        super().__init__(items, keys)
        self._failure = failure

    def __eq__(self, other: object) -> bool:
        if self._failure and isinstance(other, list) and len(other) == len(self):
            raise EvalError(self._failure)
        return False


class WithNulls(dict[str, Any]):  # noqa: PLW1641 — maps have no hash
    """An object without its fields that are null. As upstream, equality still counts them.

    If not `is_comparable`, it equals no object at all.
    """

    cel_type = 'map'

    def __init__(self, fields: dict[str, Any], nulls: int, *, is_comparable: bool) -> None:
        super().__init__(fields)
        self.nulls = nulls
        self.is_comparable = is_comparable

    def __eq__(self, other: object) -> bool:
        return isinstance(other, WithNulls) and equality_key(self) == equality_key(other)


class Domains(dict[str, dict[str, Any]]):
    """A device's attributes or capacities by domain. Looking up any other domain gives an empty map."""

    cel_type = 'map'

    def __missing__(self, domain: str) -> dict[str, Any]:
        return {}


def type_name(python_type: Any) -> str:
    return _BUILT_IN.get(python_type) or python_type.cel_type


def equal(a: Any, b: Any) -> bool:
    """CEL's equality: Python's `==`, except that a bool equals no number.

    Its price in CEL counts only the outermost items, although a few calls can nest a list to any size.
    """
    kind = type(a)
    if kind is type(b):
        if kind is dict:
            spend(ITEM_EFFORT * len(a))
            return a.keys() == b.keys() and all(map(equal, a.values(), map(b.get, a), strict=False))
        if kind is list:
            spend(ITEM_EFFORT * len(a))
            return len(a) == len(b) and all(map(equal, a, b, strict=False))
        if kind is OptionalValue:
            return a.present == b.present and equal(a.value, b.value)
    return bool(a == b) and (kind is bool) == (type(b) is bool)


def equality_key(value: Any) -> Hashable:
    """A key that is the same for equal values."""
    if isinstance(value, list | dict):
        spend(2 * ITEM_EFFORT * len(value))
    match value:
        case bool():
            return bool, value
        case WithNulls():
            return (value.nulls, equality_key({**value})) if value.is_comparable else object()
        case IncomparableList():
            return object()
        case UnorderedList():
            return UnorderedList, frozenset(map(equality_key, value))
        case list():
            return tuple(map(equality_key, value))
        case Mapping():
            return frozenset((key, equality_key(item)) for key, item in value.items())
        case OptionalValue():
            return OptionalValue(equality_key(value.value), value.present)
    hashable: Hashable = value
    return hashable


def int64(number: int) -> int:
    if not INT_MIN <= number <= INT_MAX:
        raise EvalError('integer overflow')
    return int(number)


def uint64(number: int) -> UInt:
    if not 0 <= number <= UINT_MAX:
        raise EvalError('unsigned integer overflow')
    return UInt(number)


def quotient(a: int, b: int) -> int:
    """Integer division that rounds towards zero, as in Go."""
    if not b:
        raise EvalError('division by zero')
    return a // b if (a < 0) == (b < 0) else -(-a // b)
