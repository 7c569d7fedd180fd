"""Parses an expression into the tree that the evaluator, the type checker and the cost estimate walk.

Source: the CEL language definition (syntax); cel-go parser/macro.go, ext/comprehensions.go.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, Literal

from kcore.caches import sized_cache
from kcore.cel.lexer import CompileError, Token, Tokens
from kcore.cel.library import FUNCTIONS
from kcore.cel.names import RESERVED_WORDS, unescape
from kcore.cel.values import TYPE_NAMES, type_name

Kind = Literal[
    'literal', 'name', 'select', 'has', 'call', 'method', 'index', 'list', 'map', 'item', 'operator', 'choice', 'loop'
]
DEPTH_MAX = 250
"""The depth limit of the syntax tree; cel-go's figure."""
NESTING_MAX = 64
"""The nesting limit of brackets. Each level takes a dozen frames of Python's stack."""
EXPRESSIONS_KEPT = 2_048
_MACROS = {
    **{(name, 1 + n): n for name in ('all', 'exists', 'exists_one', 'existsOne') for n in (1, 2)},
    **dict.fromkeys((('map', 2), ('map', 3), ('filter', 2), ('sortBy', 2), ('optMap', 2), ('optFlatMap', 2)), 1),
    **{(name, n): 2 for name in ('transformList', 'transformMap', 'transformMapEntry') for n in (3, 4)},
}
"""The number of loop variables of each macro, by its name and number of arguments."""
_BINARY = (('||',), ('&&',), ('==', '!=', '<', '<=', '>', '>=', 'in'), ('+', '-'), ('*', '/', '%'))
"""The binary operators, lowest precedence first."""
_OPERAND = (
    "{'[', '{', '(', '.', '-', '!', 'true', 'false', 'null', NUM_FLOAT, NUM_INT, NUM_UINT, STRING, BYTES, IDENTIFIER}"
)
_CONSTANTS = {'true': True, 'false': False, 'null': None}
_DOTTED_NAMES = frozenset({*TYPE_NAMES, 'authorizer.requestResource'})


class TooDeep(CompileError):
    def __init__(self) -> None:
        super().__init__(f'expression recursion limit exceeded: {DEPTH_MAX} levels, or {NESTING_MAX} nested brackets')


@dataclass(frozen=True, slots=True)
class Expr:
    kind: Kind
    offset: int
    """Where cel-go reports errors: at an operator, at the dot of a field, at the parenthesis of a call."""
    word: str = ''
    """A name, field, function, operator or macro; the type of a literal or of an object literal."""
    parts: tuple[Expr, ...] = ()
    """Operands, a receiver first. Lists and maps have items, whose parts are a value, or a key and a value."""
    bound: tuple[str, ...] = ()
    """The variables of a loop."""
    value: Any = None
    optional: bool = False
    """Written with a question mark: `a.?b`, `a[?b]`, `[?a]`, `{?a: b}`."""

    @property
    def function(self) -> str:
        """The name of a call or an operator in the library."""
        if self.kind != 'operator':
            return self.word
        if self.word == 'in':
            return '@in'
        return f'_{self.word}_' if len(self.parts) == 2 else f'{self.word}_'

    @property
    def binds(self) -> bool:
        """Whether this is the macro `cel.bind(name, value, result)`, which only device selectors have."""
        named = [part.word for part in self.parts[:2] if part.kind == 'name']
        return (self.kind, self.word, len(self.parts), len(named)) == ('method', 'bind', 4, 2) and named[0] == 'cel'

    def levels(self) -> Iterator[list[Expr]]:
        level = [self]
        while level:
            yield level
            level = [part for e in level for part in e.parts]

    def mentions(self, name: str) -> bool:
        return any(e.kind == 'name' and e.word == name for level in self.levels() for e in level)


@sized_cache(EXPRESSIONS_KEPT)
def parse(source: str, *, strict: bool = False) -> Expr:
    """Parse an expression. `strict` refuses syntax that only an older Kubeling accepted. Raises CompileError."""
    tokens = Tokens(source, strict=strict)
    try:
        tree = _choice(tokens)
    except RecursionError:
        raise TooDeep from None
    if tokens.next.kind != 'end':
        raise tokens.mismatch('<EOF>')
    if sum(1 for _ in tree.levels()) > DEPTH_MAX:
        raise TooDeep
    return tree


def _choice(t: Tokens) -> Expr:
    condition = _binary(t, 0)
    mark = t.take('?')
    if not mark:
        return condition
    then = _binary(t, 0)
    t.need(':')
    return Expr('choice', mark.offset, '_?_:_', (condition, then, _choice(t)))


def _binary(t: Tokens, level: int) -> Expr:
    if level == len(_BINARY):
        t.nesting += 1
        if t.nesting > NESTING_MAX:
            raise TooDeep
        operand = _unary(t)
        t.nesting -= 1
        return operand
    operands = [_binary(t, level + 1)]
    signs = []
    while sign := t.take(*_BINARY[level]):
        signs.append(sign)
        operands.append(_binary(t, level + 1))
    if signs and signs[0].text in {'&&', '||'}:
        return _balanced(operands, signs)
    left = operands[0]
    for sign, right in zip(signs, operands[1:], strict=True):
        left = Expr('operator', sign.offset, sign.text, (left, right))
    return left


def _balanced(operands: list[Expr], signs: list[Token]) -> Expr:
    """A chain of `&&` or `||` as a shallow tree with the same order of evaluation."""
    if not signs:
        return operands[0]
    half = len(operands) // 2
    parts = _balanced(operands[:half], signs[: half - 1]), _balanced(operands[half:], signs[half:])
    return Expr('operator', signs[half - 1].offset, signs[0].text, parts)


def _unary(t: Tokens) -> Expr:
    sign = t.take('!', '-')
    if not sign:
        return _member(t, _primary(t))
    odd = True
    while t.take(sign.text):
        odd = not odd
    if t.next.text in {'!', '-'} and not (t.next.text == '-' and t.before_number()):
        t.tolerate(t.next.offset, f"Syntax error: no viable alternative at input '{t.next.text}'")
    if odd and sign.text == '-' and t.next.kind in {'int', 'double'}:
        return _member(t, _literal(sign.offset, t.literal('-')))
    return Expr('operator', sign.offset, sign.text, (_unary(t),)) if odd else _unary(t)


def _member(t: Tokens, found: Expr) -> Expr:
    while mark := t.take('.', '[', '{'):
        if mark.text == '{':
            found = _object(t, _dotted(found), mark.offset)
            continue
        optional = bool(t.take('?'))
        if mark.text == '[':
            found = Expr('index', mark.offset, '_[?_]' if optional else '_[_]', (found, _choice(t)), optional=optional)
            t.need(']')
            continue
        if t.next.text in {*_CONSTANTS, 'in'}:
            t.tolerate(t.next.offset, f"Syntax error: no viable alternative at input '.{t.next.text}'")
        name = t.name()
        paren = None if optional else t.take('(')
        dotted = '' if optional or paren else f'{_dotted(found)}.{name}'
        if paren:
            found = _method(t, found, name, paren.offset)
        elif dotted in _DOTTED_NAMES:
            found = Expr('name', found.offset, dotted)
        else:
            found = Expr('select', mark.offset, name, (found,), optional=optional)
    return found


def _dotted(e: Expr) -> str:
    """The text of a path such as `a.b.c`; empty when the expression is more than a path."""
    path = ''
    for _ in range(DEPTH_MAX):
        if e.kind != 'select':
            return e.word + path if e.kind == 'name' else ''
        path = f'.{e.word}{path}'
        e = e.parts[0]
    raise TooDeep


def _method(t: Tokens, receiver: Expr, name: str, offset: int) -> Expr:
    given = _sequence(t, _choice, ')')
    if receiver.kind == 'name':
        qualified = f'{receiver.word}.{name}'
        if qualified in FUNCTIONS:
            return Expr('call', offset, qualified, given)
    count = _MACROS.get((name, len(given)))
    if count is None:
        return Expr('method', offset, name, (receiver, *given))
    if (name, count) == ('existsOne', 1):
        t.tolerate(offset, "undeclared reference to 'existsOne' (in container '')")
    bound = tuple(e.word for e in given[:count] if e.kind == 'name')
    if len(set(bound)) != count:
        raise t.error(given[0].offset, 'argument must be a simple name')
    return Expr('loop', offset, name.replace('exists_one', 'existsOne'), (receiver, *given[count:]), bound)


def _object(t: Tokens, name: str, offset: int) -> Expr:
    """Parse an object literal of a mutating policy, which is evaluated as a map."""
    if name.partition('.')[0] not in {'Object', 'JSONPatch'}:
        raise t.error(offset, f"undeclared reference to '{name}' (in container '')")
    return Expr('map', offset, name, _items(t, '}', lambda t: _literal(t.next.offset, unescape(t.name()))))


def _sequence(t: Tokens, element: Callable[[Tokens], Expr], end: str) -> tuple[Expr, ...]:
    found = []
    while not t.take(end):
        found.append(element(t))
        if not t.take(','):
            t.need(end)
            break
        if t.next.text == end == ')':
            t.tolerate(t.next.offset, f"Syntax error: mismatched input ')' expecting {_OPERAND}")
    return tuple(found)


def _items(t: Tokens, end: str, key: Callable[[Tokens], Expr] | None = None) -> tuple[Expr, ...]:
    def item(t: Tokens) -> Expr:
        offset = t.next.offset
        optional = bool(t.take('?'))
        keys = []
        if key is not None:
            keys.append(key(t))
            t.need(':')
        return Expr('item', offset, parts=(*keys, _choice(t)), optional=optional)

    return _sequence(t, item, end)


def _literal(offset: int, value: Any) -> Expr:
    return Expr('literal', offset, type_name(type(value)), value=value)


def _primary(t: Tokens) -> Expr:
    offset = t.next.offset
    if t.next.kind in {'int', 'uint', 'double', 'text'}:
        return _literal(offset, t.literal())
    if t.take('('):
        found = _choice(t)
        t.need(')')
        return found
    if t.take('['):
        return Expr('list', offset, parts=_items(t, ']'))
    if t.take('{'):
        return Expr('map', offset, parts=_items(t, '}', _choice))
    if t.next.kind != 'name' and not t.take('.'):
        raise t.mismatch(_OPERAND)
    name = t.name()
    if name in _CONSTANTS:
        return _literal(offset, _CONSTANTS[name])
    if name in RESERVED_WORDS:
        t.tolerate(offset, f'reserved identifier: {name}')
    paren = t.take('(')
    if not paren:
        return Expr('name', offset, name)
    given = _sequence(t, _choice, ')')
    if name != 'has':
        return Expr('call', paren.offset, name, given)
    if len(given) != 1 or given[0].kind != 'select' or given[0].optional:
        raise t.error(given[0].offset if given else paren.offset, 'invalid argument to has() macro')
    return Expr('has', paren.offset, given[0].word, given[0].parts)
