"""Finds unknown names, fields and functions, and operands of the wrong type. The messages are cel-go's.

What the checker cannot infer is `dyn`, which fits everywhere. So it may miss a mistake, but must not report a false
one. Source: cel-go checker/checker.go, cel/validator.go; apiserver pkg/cel/openapi.
"""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from kapi.cel.lexer import CompileError, located
from kapi.cel.library import FUNCTIONS, result_type, strings, times
from kapi.cel.library.table import succeeds
from kapi.cel.names import unescape
from kapi.cel.parser import Expr, TooDeep, parse
from kapi.cel.values import TYPE_NAMES
from kcore.meta.schema import Node


@dataclass(frozen=True)
class Type:
    name: str
    of: tuple[Type, ...] = ()
    """The element of a list or an optional, or a map's key and value."""
    fields: Callable[[str], Type | None] | None = field(default=None, compare=False)
    """Looks up a field of an object."""

    def __str__(self) -> str:
        return f'{self.name}({", ".join(map(str, self.of))})' if self.of else self.name


DYN, BOOL, INT, STRING, NULL = map(Type, ('dyn', 'bool', 'int', 'string', 'null_type'))
OPTIONAL = 'optional_type'
_PARAMETERS = {'list': (DYN,), OPTIONAL: (DYN,), 'map': (DYN, DYN)}
_SCALARS = {
    'string': 'string', 'int32': 'int', 'int64': 'int', 'number': 'double', 'boolean': 'bool', 'time': 'timestamp',
    'micro-time': 'timestamp', 'bytes': 'bytes',
}  # fmt: skip
"""Quantities and int-or-string are `dyn`."""
_LITERAL_ARGUMENTS: Mapping[str, Callable[[str], object]] = {
    'duration': times.duration, 'timestamp': times.timestamp, 'matches': strings.regex, 'find': strings.regex,
    'findAll': strings.regex,
}  # fmt: skip
"""Functions whose last argument is checked when it is a string literal."""


def type_of(node: Node | None) -> Type:
    if node is None:
        return DYN
    match node.type:
        case 'object' if node.fields and not node.preserve_unknown:
            return Type('object', fields=lambda name: type_of(node.fields[name]) if name in node.fields else None)
        case 'array':
            return Type('list', (type_of(node.items),))
        case 'map':
            return Type('map', (STRING, type_of(node.items)))
    return Type(_SCALARS.get(node.type, 'dyn'))


class Checker:
    """The type and the mistakes of one expression. `variables` are those that a policy declares."""

    def __init__(self, text: str, names: Mapping[str, Type], variables: Mapping[str, Type] | None = None) -> None:
        self._text = text
        self._names = ChainMap(dict(names))
        if variables is not None:
            self._names['variables'] = Type('object', fields=variables.get)
        self.mistakes: list[str] = []
        self.type = DYN
        try:
            self.type = self._of(parse(text))
        except CompileError as e:
            self.mistakes.append(str(e))
        except RecursionError:
            self.mistakes.append(str(TooDeep()))

    def _wrong(self, e: Expr, why: str) -> Type:
        self.mistakes.append(located(self._text, e.offset, why))
        return DYN

    def _undeclared(self, e: Expr) -> Type:
        return self._wrong(e, f"undeclared reference to '{e.word}' (in container '')")

    def _no_overload(self, e: Expr, given: list[Type]) -> Type:
        receiver, rest = (f'{given[0]}.', given[1:]) if e.kind == 'method' else ('', given)
        applied = f'{receiver}({", ".join(map(str, rest))})'
        return self._wrong(e, f"found no matching overload for '{e.function}' applied to '{applied}'")

    def _of(self, e: Expr) -> Type:
        if e.kind == 'loop':
            return self._loop(e)
        given = list(map(self._of, e.parts))
        match e.kind:
            case 'literal':
                return Type(e.word)
            case 'name':
                return self._names.get(e.word) or (Type('type') if e.word in TYPE_NAMES else self._undeclared(e))
            case 'select' | 'has' | 'index':
                on = _unwrapped(given[0])
                found = self._index(e, on, given[1]) if e.kind == 'index' else self._select(e, on)
                optional = e.optional or given[0].name == OPTIONAL
                return BOOL if e.kind == 'has' else Type(OPTIONAL, (found,)) if optional else found
            case 'choice':
                fine = given[0] in {BOOL, DYN} and _fits(*given[1:])
                return _common(given[1:]) if fine else self._no_overload(e, given)
            case 'item':
                return Type('item', (*given[:-1], _unwrapped(given[-1]) if e.optional else given[-1]))
            case 'list' | 'map':
                columns = range(len(_PARAMETERS[e.kind]))
                return DYN if e.word else Type(e.kind, tuple(_common([t.of[i] for t in given]) for i in columns))
        return self._call(e, given)

    def _select(self, e: Expr, on: Type) -> Type:
        if on.fields is not None:
            return on.fields(unescape(e.word)) or self._wrong(e, f"undefined field '{e.word}'")
        if on.name == 'map':
            return on.of[1]
        return DYN if on == DYN else self._wrong(e, f"type '{on}' does not support field selection")

    def _index(self, e: Expr, on: Type, key: Type) -> Type:
        if (on.name == 'list' and _fits(INT, key)) or (on.name == 'map' and _fits(on.of[0], key)):
            return on.of[-1]
        return DYN if on == DYN else self._no_overload(e, [on, key])

    def _loop(self, e: Expr) -> Type:
        over = self._of(e.parts[0])
        if over != DYN and over.name not in ({OPTIONAL} if e.word.startswith('opt') else {'list', 'map'}):
            why = f"expression of type '{over}' cannot be range of a comprehension (must be list, map, or dynamic)"
            return self._wrong(e.parts[0], why)
        types = (INT, *over.of) if over.name == 'list' and len(e.bound) == 2 else over.of or (DYN, DYN)
        self._names = self._names.new_child(dict(zip(e.bound, types, strict=False)))
        *_, body = map(self._of, e.parts[1:])
        self._names = self._names.parents
        match e.word:
            case 'map' | 'transformList':
                return Type('list', (body,))
            case 'transformMap':
                return Type('map', (types[0], body))
            case 'optMap':
                return Type(OPTIONAL, (body,))
            case 'transformMapEntry' | 'optFlatMap':
                return body
        if body not in {BOOL, DYN}:
            return self._wrong(e.parts[-1], f"expected type 'bool' but found '{body}'")
        return Type('list', types[:1]) if e.word == 'filter' else BOOL

    def _call(self, e: Expr, given: list[Type]) -> Type:
        match e.word, given:
            case '&&' | '||', _:
                return BOOL if set(given) <= {BOOL, DYN} else self._no_overload(e, given)
            case 'or' | 'orValue', [first, second] if first.name in {OPTIONAL, 'dyn'}:
                found = first if e.word == 'or' else _unwrapped(first)
                return _common([found, second]) if _fits(found, second) else self._no_overload(e, given)
            case 'value', [only] if only.name == OPTIONAL:
                return only.of[0]
            case '==' | '!=', [left, right] if not _fits(left, right):
                return self._no_overload(e, given)
            case 'in', [item, container] if container.of and not _fits(item, container.of[0]):
                return self._no_overload(e, given)
        if e.function not in FUNCTIONS:
            return self._undeclared(e)
        result = result_type(e.function, [t.name for t in given], method=e.kind == 'method')
        if result is None:
            return self._no_overload(e, given)
        check = _LITERAL_ARGUMENTS.get(e.word)
        if check and isinstance(text := e.parts[-1].value, str) and not succeeds(check)(text):
            return self._wrong(e.parts[-1], f'invalid {e.word} argument')
        return Type(result, _PARAMETERS.get(result, ()))


def _unwrapped(t: Type) -> Type:
    return t.of[0] if t.name == OPTIONAL else t


def _common(types: list[Type]) -> Type:
    """Objects of different schemas compare equal, so several of them have no common type."""
    alike = len(types) == 1 or (len(set(types)) == 1 and 'object' not in str(types[0]))
    return types[0] if alike else DYN


def _fits(a: Type, b: Type) -> bool:
    """Whether two values may be of one type."""
    return bool({a, b} & {DYN, NULL}) or (a.name == b.name and all(map(_fits, a.of, b.of)))
