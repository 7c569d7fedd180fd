r"""Paths in Kubernetes' dialect of JSONPath, as the columns of a CRD and kubectl's templates use them.

    .name  .a\.b  ['name']  .*  ..name  [0]  [-1]  [1:5:2]  [*]  [0,'name']  [?(@.type=="Ready")]  [?(@.name)]

`$` and `@` both mean the value at which the path starts. Source: client-go util/jsonpath (parser.go, jsonpath.go).
"""

import math
import operator
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any

QUOTED_PATTERN = r"""(?:"(?:\\.|[^"\\])*+"|'(?:\\.|[^'\\])*+')"""
_STEP = re.compile(
    rf"""[\s@$]++ | \[\?\((?P<filter>(?:{QUOTED_PATTERN}|[^)'"])*+)\)\] | \[(?P<union>(?:{QUOTED_PATTERN}|[^\]'"])*+)\]
    | \.(?P<deep>\.)?(?P<name>(?:\\.|[^\s.,\[\]{{}}\\])*+)""",
    re.VERBOSE,
)
_MEMBER = re.compile(rf'(?:{QUOTED_PATTERN}|[^,])++')
_INDEX = r'(-?[0-9]{1,18})?'
_SLICE = re.compile(rf'{_INDEX}(?P<colon>:{_INDEX}(?::([0-9]{{1,18}})?)?)?')
_COMPARISON = re.compile(rf'((?:{QUOTED_PATTERN}|[^!<>=])++)([!<>=]++)(.+)')
_NUMBER = re.compile(r'[-+]?[0-9]{1,30}(\.[0-9]*)?')
_ESCAPE = re.compile(r'\\(x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|.)')
_ESCAPED = {'a': '\a', 'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t', 'v': '\v', '\\': '\\', '"': '"', "'": "'"}
_OPERATORS: dict[str, Callable[[Any, Any], bool]] = {
    '==': operator.eq,
    '!=': operator.ne,
    '<': operator.lt,
    '<=': operator.le,
    '>': operator.gt,
    '>=': operator.ge,
}


class PathError(ValueError):
    """A path is malformed, or does not fit the value."""


class NoSuchIndex(PathError):
    """A path names a single index past the end of a list."""


@dataclass(slots=True)
class _Search:
    tolerant: bool
    visits_left: float

    def visit(self, count: int) -> None:
        self.visits_left -= count
        if self.visits_left < 0:
            raise PathError('the path visits too many values')

    def mismatch(self, why: str) -> None:
        if not self.tolerant:
            raise PathError(why)

    def follow(self, steps: Iterable[_Step], start: Any) -> list[Any]:
        """Apply the steps to a value. The results of a union come in the order of its members."""
        values = [start]
        for union in steps:
            before = values
            values = []
            for select in union:
                for value in before:
                    found = select(value, self)
                    values += found
                    self.visit(1 + len(found))
        return values


_Select = Callable[[Any, _Search], list[Any]]
_Step = tuple[_Select, ...]


class JsonPath:
    def __init__(self, text: str) -> None:
        """Parse a path. Raises PathError."""
        self._steps = _steps(text)

    def find(self, value: Any, *, tolerant: bool = False, visits_max: float = math.inf) -> list[Any]:
        """All results. A missing field gives none. Raises PathError where client-go fails.

        tolerant: a step goes on with what it can select from a value of another type, or from a shorter list.
        Then only NoSuchIndex is raised.
        """
        return _Search(tolerant, visits_max).follow(self._steps, value)


def unquote(text: str) -> str:
    """The text in single or double quotes, with Go's escapes."""

    def character(found: re.Match[str]) -> str:
        return chr(int(found[1][1:], 16)) if len(found[1]) > 1 else _ESCAPED.get(found[1], found[0])

    return _ESCAPE.sub(character, text[1:-1])


def _steps(text: str) -> list[_Step]:
    steps: list[_Step] = []
    at = 0
    while at < len(text):
        found = _STEP.match(text, at)
        if found is None:
            raise PathError(f'unrecognized character at {text[at:]!r}')
        at = found.end()
        if found['deep']:
            steps.append((_containers,))
        if found['name'] == '*':
            steps.append((lambda value, _: _children(value),))
        elif found['name']:
            steps.append((partial(_fields, [found['name'].replace('\\', '')]),))
        elif found['filter'] is not None:
            steps.append((_filter(found['filter']),))
        elif found['union'] is not None:
            steps.append(tuple(_member(part.strip()) for part in _MEMBER.findall(found['union']) or ['0']))
    return steps


def _member(text: str) -> _Select:
    """Parse one of the comma-separated parts between brackets."""
    if text == '*':
        return _all_items
    if re.fullmatch(QUOTED_PATTERN, text):
        return partial(_quoted, text[1:-1], [name.replace('\\', '') for name in re.split(r'(?<!\\)\.', text[1:-1])])
    found = _SLICE.fullmatch(text)
    if found is None:
        raise PathError(f'invalid array index {text}')
    start, end, stride = (int(number) if number else None for number in found.group(1, 3, 4))
    if stride == 0:
        raise PathError('step must be > 0')
    return partial(_slice, slice(start, end, stride)) if found['colon'] else partial(_item, start or 0)


def _children(value: Any) -> list[Any]:
    if isinstance(value, dict):
        return list(value.values())
    return value if isinstance(value, list) else []


def _containers(value: Any, search: _Search) -> list[Any]:
    """The value and all its descendants that have children, in document order."""
    found = []
    stack = [value]
    while stack:
        top = stack.pop()
        children = _children(top)
        if children:
            search.visit(len(children))
            found.append(top)
            stack += reversed(children)
    return found


def _fields(names: list[str], value: Any, search: _Search) -> list[Any]:
    for name in names:
        if not isinstance(value, dict) or name not in value:
            return []
        value = value[name]
    return [value]


def _quoted(whole: str, names: list[str], value: Any, search: _Search) -> list[Any]:
    """Look up a quoted name, in which dots separate names too. A tolerant search also tries the whole text."""
    return _fields(names, value, search) or (_fields([whole], value, search) if search.tolerant else [])


def _is_list(value: Any, search: _Search) -> bool:
    if value is not None and not isinstance(value, list):
        search.mismatch(f'{type(value).__name__} is not array or slice')
    return isinstance(value, list)


def _all_items(value: Any, search: _Search) -> list[Any]:
    _is_list(value, search)
    return _children(value)


def _item(index: int, value: Any, search: _Search) -> list[Any]:
    if not _is_list(value, search):
        return []
    if not -len(value) <= index < len(value):
        raise NoSuchIndex(f'array index out of bounds: index {index}, length {len(value)}')
    return [value[index]]


def _slice(part: slice, value: Any, search: _Search) -> list[Any]:
    if not _is_list(value, search):
        return []
    size = len(value)
    start, end = (n + size if n < 0 else n for n in (part.start or 0, size if part.stop is None else part.stop))
    if start != end and not 0 <= start < end <= size:
        search.mismatch(f'array index out of bounds: [{start}:{end}], length {size}')
    return list(value[part])


def _filter(text: str) -> _Select:
    """Parse a filter. It ends at its first parenthesis outside quotes, so filters cannot be nested."""
    found = _COMPARISON.fullmatch(text)
    if found and found[2] not in _OPERATORS:
        raise PathError(f'unrecognized filter operator {found[2]}')
    operands = [_operand(part.strip()) for part in (found.group(1, 3) if found else [text])]

    def sides(item: Any, search: _Search) -> Iterator[list[Any]]:
        for steps in operands:
            try:
                yield search.follow(steps, item)
            except NoSuchIndex as e:
                search.mismatch(str(e))
                yield []

    def holds(item: Any, search: _Search) -> bool:
        search.visit(1)
        left, *right = sides(item, search)
        if not found or not left or not right[0]:
            return bool(left and not found)
        if len(left) > 1 or len(right[0]) > 1:
            search.mismatch('can only compare one element at a time')
        return _compare(left[0], found[2], right[0][0], search)

    return lambda value, search: [
        item for item in (value if _is_list(value, search) else [value]) if holds(item, search)
    ]


def _operand(text: str) -> list[_Step]:
    """Parse a filter's operand: a path or a constant. A word without quotes counts as text."""
    constant: Any
    if text.startswith(('@', '$', '.', '[')):
        return _steps(text)
    number = _NUMBER.fullmatch(text)
    if re.fullmatch(QUOTED_PATTERN, text):
        constant = unquote(text)
    elif number:
        constant = float(text) if number[1] else int(text)
    elif text:
        constant = {'true': True, 'false': False, 'null': None}.get(text, text)
    else:
        raise PathError('a filter lacks an operand')
    return [(lambda value, search: [constant],)]


def _compare(left: Any, sign: str, right: Any, search: _Search) -> bool:
    types = {type(left), type(right)}
    is_equality = sign in ('==', '!=')
    if types not in ({str}, {int}, {float}) and not (types == {bool} and is_equality):
        search.mismatch('incompatible types for comparison')
    return (is_equality or types == {str} or types <= {int, float}) and _OPERATORS[sign](left, right)
