"""Evaluates expressions. Each node of the tree becomes a closure, which charges its cost as it runs.

Source: the CEL language definition (evaluation); apiserver pkg/apis/cel/config.go for the limits.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from kcore import effort
from kcore.caches import sized_cache
from kcore.cel.library import implementation
from kcore.cel.library.lists import sorted_by
from kcore.cel.library.operators import has_key
from kcore.cel.library.withdrawn import advice
from kcore.cel.names import unescape
from kcore.cel.parser import EXPRESSIONS_KEPT, Expr, TooDeep, parse
from kcore.cel.prices import PRICES, TURNS
from kcore.cel.releases import NOT_EVERYWHERE, libraries_of_release
from kcore.cel.values import (
    OPTIONAL_NONE,
    TYPE_NAMES,
    Domains,
    EvalError,
    NoOverload,
    NoSuchKey,
    OptionalValue,
    UInt,
    UnreadableValue,
)
from kcore.features import ungated
from kcore.features.gates import Gates

CALL_COST_MAX = 1_000_000
"""The cost limit of one evaluation, in cel-go's units: 1 for an access or a simple call."""
BUDGET = 10_000_000
"""The cost limit of all rules on one object, or of all expressions of one policy."""
_EVALUATION_EFFORT = 8
_ABSENT = object()
_LONG_SORT = 'Kubernetes charges a sort for each pair of its items, so about 700 exceed the cost limit; bound the list'


class OverBudget(Exception):
    """The cost limit is exceeded. This ends the evaluation, and no operator ignores it."""


class Budget:
    """The remaining cost budget of a series of evaluations."""

    def __init__(self, gates: Gates) -> None:
        self.gates = gates
        self.left = BUDGET
        self.has_sorted = False
        self.withdrawn = ''
        """The cause and the remedy, once a call has failed that an earlier release of Kubeling evaluated.

        The expression may have refused the request there, so no failure policy may ignore an error after that.
        An error cannot carry this, because `&&` and `||` raise only the first of several.
        """

    def evaluate(self, source: str, names: Mapping[str, Any]) -> Any:
        """Evaluate an expression and charge its cost. Raises CompileError, EvalError, OverBudget."""
        allowed = min(self.left, CALL_COST_MAX)
        afforded = effort.affordable(allowed)
        frame = _Frame(dict(names), afforded, self)
        try:
            return _program(source)(frame)
        except RecursionError:
            raise TooDeep from None
        except OverBudget:
            if self.has_sorted:
                self.withdrawn = _LONG_SORT
            if allowed == CALL_COST_MAX:
                raise OverBudget(f'operation cancelled: actual cost limit exceeded ({CALL_COST_MAX})') from None
            why = 'validation failed due to running out of cost budget, no further validation rules will be run'
            raise OverBudget(f'{why} (the budget is {BUDGET})') from None
        finally:
            self.left -= afforded - frame.left
            # A call over the limit has not run. If the meter was the limit, this raises Exhausted instead.
            effort.spend(_EVALUATION_EFFORT + afforded - max(frame.left, 0))


@dataclass(slots=True)
class _Frame:
    names: dict[str, Any]
    left: int
    budget: Budget


Step = Callable[[_Frame], Any]


@sized_cache(EXPRESSIONS_KEPT)
def _program(source: str) -> Step:
    return _compile(parse(source))


def _compile(e: Expr) -> Step:
    parts = list(map(_compile, e.parts))
    match e.kind:
        case 'literal':
            return lambda _: e.value
        case 'name':
            return _name(e.word)
        case 'select':
            return _select(e.word, parts[0], optional=e.optional)
        case 'has':
            return _has(_select(e.word, parts[0], optional=True))
        case 'index':
            return _index(*parts, optional=e.optional)
        case 'item':
            return _item(parts, optional=e.optional)
        case 'list':
            return lambda f: [item[0] for part in parts if (item := part(f))]
        case 'map':
            return lambda f: _map(item for part in parts if (item := part(f)))
        case 'choice':
            condition, then, otherwise = parts
            return lambda f: then(f) if _bool(condition(f)) else otherwise(f)
        case 'loop':
            return _loop(e, parts)
        case 'operator' if e.word in {'&&', '||'}:
            return lambda f: _decide(f, parts, decisive=e.word == '||')
        case 'method' if e.word in {'or', 'orValue'} and len(parts) == 2:
            return _fallback(*parts, unwrap=e.word == 'orValue')
        case 'method' if e.binds:
            return _bind(e.parts[1].word, *parts[2:])
        case 'method' if e.word == 'lastIndexOf' and len(parts) == 2:
            return _last_index(*parts)
        case 'operator' if e.word == 'in' and _is_constant(e.parts[1]):
            return _call(e.function, parts, None)
    return _call(e.function, parts, PRICES.get(e.function))


def _is_constant(e: Expr) -> bool:
    """Whether a list or map literal is constant. Upstream builds such a value once, and searches it at no cost."""
    return e.kind == 'literal' or (
        e.kind in {'list', 'map', 'item'} and not e.optional and all(map(_is_constant, e.parts))
    )


def _bool(value: Any) -> bool:
    if not isinstance(value, bool):
        raise NoOverload
    return value


def _list(value: Any) -> list[Any]:
    if not isinstance(value, list):
        raise NoOverload
    return value


def _maybe(value: Any) -> OptionalValue:
    if not isinstance(value, OptionalValue):
        raise NoOverload
    return value


def _name(name: str) -> Step:
    default = TYPE_NAMES.get(name, _ABSENT)

    def run(f: _Frame) -> Any:
        f.left -= 1
        value = f.names.get(name, default)
        if value is _ABSENT:
            raise EvalError(f'no such attribute(s): {name}')
        return value

    return run


def _select(field: str, target: Step, *, optional: bool) -> Step:
    unescaped = unescape(field)

    def run(f: _Frame) -> Any:
        f.left -= 1
        on = target(f)
        if type(on) is dict and field in on:
            return OptionalValue(on[field]) if optional else on[field]
        return _look_up(on, unescaped, optional=optional)

    return run


def _has(select: Step) -> Step:
    def run(f: _Frame) -> Any:
        found = select(f)
        if isinstance(found.value, UnreadableValue):
            raise EvalError(found.value.error)
        return found.present

    return run


def _index(target: Step, key: Step, *, optional: bool) -> Step:
    def run(f: _Frame) -> Any:
        f.left -= 1
        return _look_up(target(f), key(f), optional=optional)

    return run


def _look_up(on: Any, key: Any, *, optional: bool) -> Any:
    if isinstance(on, OptionalValue):
        return _look_up(on.value, key, optional=True) if on.present else OPTIONAL_NONE
    if isinstance(on, list):
        if type(key) not in {int, UInt} and not (type(key) is float and key.is_integer()):
            raise NoOverload
        key = int(key)
        present = 0 <= key < len(on)
    elif type(on) is Domains and type(key) is str:
        present = True
    else:
        present = isinstance(on, Mapping) and has_key(key, on)
    if optional:
        return OptionalValue(on[key]) if present else OPTIONAL_NONE
    if not present:
        raise EvalError(f'index out of bounds: {key}') if isinstance(on, list) else NoSuchKey(f'no such key: {key}')
    return on[key]


def _item(parts: list[Step], *, optional: bool) -> Step:
    """Compile one item of a list or map literal. It gives [value] or [key, value], or nothing for an empty optional."""

    def run(f: _Frame) -> list[Any]:
        f.left -= 1
        item = [part(f) for part in parts]
        if not optional:
            return item
        last = _maybe(item.pop())
        return [*item, last.value] if last.present else []

    return run


def _map(entries: Iterable[Any]) -> dict[Any, Any]:
    found = {}
    for key, value in entries:
        if not isinstance(key, str | int):
            raise EvalError('unsupported key type')
        if key in found:
            raise EvalError(f'insert failed: key {key} already exists')
        found[key] = value
    return found


def _fallback(first: Step, second: Step, *, unwrap: bool) -> Step:
    def run(f: _Frame) -> Any:
        maybe = _maybe(first(f))
        if not maybe.present:
            return second(f)
        return maybe.value if unwrap else maybe

    return run


def _bind(name: str, value: Step, result: Step) -> Step:
    """Compile `cel.bind`. An error in the value counts only if the result needs the value."""

    def run(f: _Frame) -> Any:
        outer = f.names
        error = None
        try:
            bound = value(f)
        except EvalError as e:
            bound = _ABSENT
            error = e
        f.names = {**outer, name: bound}
        try:
            return result(f)
        except EvalError as e:
            raise error or e from None
        finally:
            f.names = outer

    return run


def _call(name: str, parts: list[Step], price: Callable[..., int] | None) -> Step:
    def run(f: _Frame) -> Any:
        given = [part(f) for part in parts]
        overload = implementation(name, *map(type, given))
        if overload.library in NOT_EVERYWHERE:
            if overload.library not in libraries_of_release(f.budget.gates):
                f.budget.withdrawn = advice(name, overload.library)
                raise NoOverload
            if name in {'sort', 'distinct'}:
                _charge_comparisons(f, given[0])
        f.left -= 1 if price is None else price(*given)
        if f.left < 0:
            raise OverBudget
        return overload.call(*given)

    return run


def _charge_comparisons(f: _Frame, items: list[Any]) -> None:
    """Charge a call for each pair of the items, as upstream does."""
    factor = 2.1 if items and isinstance(items[0], str | bytes) else 2
    f.budget.has_sorted = True
    f.left -= int(factor * len(items) ** 2)
    if f.left < 0:
        raise OverBudget


def _last_index(target: Step, part: Step) -> Step:
    """Compile `lastIndexOf`. In some releases it starts at the last character even if the text has none."""

    def run(f: _Frame) -> Any:
        within = target(f)
        wanted = part(f)
        if within == '' != wanted and not f.budget.gates.is_enabled(ungated.CEL_EMPTY_STRING_FROM_END):
            raise EvalError('index out of range: -1')
        return _call('lastIndexOf', [lambda _: within, lambda _: wanted], PRICES.get('lastIndexOf'))(f)

    return run


def _decide(f: _Frame, operands: Iterable[Step], *, decisive: bool) -> bool:
    """Logical and, or logical or. An operand with the decisive value wins over errors before it."""
    error = None
    for operand in operands:
        try:
            if _bool(operand(f)) is decisive:
                return decisive
        except EvalError as e:
            error = error or e
    if error is not None:
        raise error
    return not decisive


def _loop(e: Expr, parts: list[Step]) -> Step:
    source, *filters, body = parts

    def run(f: _Frame) -> Any:
        over = source(f)
        outer = f.names
        f.names = dict(outer)
        try:
            if e.word in {'optMap', 'optFlatMap'}:
                f.names[e.bound[0]] = _maybe(over).value
                if not over.present:
                    return OPTIONAL_NONE
                return OptionalValue(body(f)) if e.word == 'optMap' else _maybe(body(f))
            rounds = _iterate(f, over, e.bound, max(TURNS[e.word][0], 1))
            if filters:
                rounds = (key for key in rounds if _bool(filters[0](f)))
            found = _fold(e.word, f, rounds, body)
            if e.word != 'sortBy':
                return found
            _charge_comparisons(f, found)
            return sorted_by(_list(over), found)
        finally:
            f.names = outer

    return run


def _iterate(f: _Frame, over: Any, variables: tuple[str, ...], price: int) -> Iterator[Any]:
    """Sets the variables for each iteration and yields the first of them."""
    if not isinstance(over, list | Mapping):
        raise NoOverload
    pairs = len(variables) == 2
    for first in range(len(over)) if pairs and isinstance(over, list) else over:
        f.left -= price
        if f.left < 0:
            raise OverBudget
        f.names[variables[0]] = first
        if pairs:
            f.names[variables[1]] = over[first]
        yield first


def _kept(f: _Frame, macro: str, value: Any) -> Any:
    f.left -= TURNS[macro][1]
    return value


def _fold(macro: str, f: _Frame, rounds: Iterator[Any], body: Step) -> Any:
    match macro:
        case 'all' | 'exists':
            return _decide(f, (body for _ in rounds), decisive=macro == 'exists')
        case 'existsOne':
            return len([_kept(f, macro, None) for _ in rounds if _bool(body(f))]) == 1
        case 'filter':
            return [_kept(f, macro, element) for element in rounds if _bool(body(f))]
        case 'transformMap':
            return {key: _kept(f, macro, body(f)) for key in rounds}
    results = [_kept(f, macro, body(f)) for _ in rounds]
    if macro != 'transformMapEntry':
        return results
    if not all(isinstance(result, dict) for result in results):
        raise NoOverload
    return _map(entry for result in results for entry in result.items())
