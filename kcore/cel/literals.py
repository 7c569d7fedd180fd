"""Checks on the literals of a well-typed expression.

Source: cel-go cel/validator.go, ext/formatting.go, interpreter/decorators.go.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from kcore.cel.checker import Mistake, TypedNode
from kcore.cel.library import implementation
from kcore.cel.library.conversions import check_clause, clauses
from kcore.cel.library.strings import regex
from kcore.cel.library.table import succeeds
from kcore.cel.types import DYN
from kcore.cel.values import EvalError, type_name

_CONVERSIONS = frozenset({'bool', 'bytes', 'double', 'duration', 'dyn', 'int', 'string', 'timestamp', 'type', 'uint'})
_SEARCHES = frozenset({'matches', 'find', 'findAll'})
_VARIABLE = object()


def mixed(node: TypedNode) -> Iterator[Mistake]:
    """Lists and maps whose elements differ in type, except among the arguments of `format`."""
    if node.e.kind == 'method' and node.e.word == 'format':
        return
    if node.e.kind in {'list', 'map'} and not node.e.word and node.parts:
        found = [
            (part.e.offset, f"expected type '{wanted}' but found '{given}'")
            for item in node.parts[1:]
            for part, wanted, given in zip(item.parts, _columns(node.parts[0]), _columns(item), strict=True)
            if wanted != given
        ]
        yield from found[:1] if node.e.kind == 'list' else found
    for part in node.parts:
        yield from mixed(part)


def _columns(item: TypedNode) -> list[Any]:
    return [*(key.type for key in item.parts[:-1]), item.type]


def malformed(node: TypedNode) -> Iterator[Mistake]:
    """Errors for invalid literal durations, timestamps, patterns and format strings."""
    e = node.e
    receivers = 1 if e.kind == 'method' else 0
    arguments = node.parts[receivers:] if e.kind in {'call', 'method'} else ()
    if arguments and arguments[0].e.kind == 'literal':
        first = arguments[0].e
        if e.word in {'duration', 'timestamp'} and not succeeds(_constant)(node):
            yield first.offset, f'invalid {e.word} argument'
        elif e.word == 'matches' and not succeeds(regex)(first.value):
            yield first.offset, 'invalid matches argument'
    elif arguments and e.word == 'format' and e.parts[0].kind == 'literal' and arguments[0].e.kind == 'list':
        yield from _format(e.offset, e.parts[0].value, arguments[0].parts)
    for part in node.parts:
        yield from malformed(part)


def _format(offset: int, template: str, items: Sequence[TypedNode]) -> Iterator[Mistake]:
    at = offset
    used = 0
    try:
        for used, clause in enumerate(clauses(template, len(items)), 1):
            for value in _printed(items[used - 1].parts[0], deep=clause['verb'] == 's'):
                at = value.e.offset
                if value.type != DYN:
                    check_clause(clause['verb'], value.type.name)
            at = offset
    except EvalError as error:
        yield at, str(error)
        return
    if used < len(items):
        yield offset, f'too many arguments supplied to string.format (expected {used}, got {len(items)})'


def _printed(node: TypedNode, *, deep: bool) -> Iterator[TypedNode]:
    yield node
    for item in node.parts if deep and node.e.kind in {'list', 'map'} else ():
        for part in item.parts:
            yield from _printed(part, deep=True)


def fold(tree: TypedNode) -> None:
    """Converts constants and compiles constant patterns, as cel-go does before it runs anything. Raises EvalError."""
    _constant(tree)


def _constant(node: TypedNode) -> Any:
    e = node.e
    given = list(map(_constant, node.parts))
    if e.kind == 'literal':
        return e.value
    if e.kind in {'item', 'list', 'map'}:  # only the fact that it is constant matters
        if _VARIABLE in given:
            return _VARIABLE
        return [] if e.kind == 'list' else {}
    if e.kind == 'index' and not isinstance(given[1], str | int | float) and given[1] is not _VARIABLE:
        raise EvalError(f'invalid qualifier type: {type_name(type(given[1]))}')
    if e.kind == 'call' and e.word in _CONVERSIONS and given[0] is not _VARIABLE:
        return implementation(e.word, *map(type, given)).call(*given)
    if e.kind in {'call', 'method'} and e.word in _SEARCHES and isinstance(given[1], str):
        regex(given[1])
    return _VARIABLE
