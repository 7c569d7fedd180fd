"""Expands macros into the loops that they stand for. Their types, errors and estimated cost follow from those.

The evaluator runs macros directly. Source: cel-go parser/macro.go, ext/comprehensions.go.
"""

from kcore.cel.parser import Expr
from kcore.cel.values import type_name

ACCUMULATOR_NAME = '@result'


def expand(e: Expr) -> tuple[Expr, Expr, Expr, Expr]:
    """Expand a macro into the accumulator's first value, the loop's condition, its step, and the macro's value."""

    def call(name: str, *parts: Expr) -> Expr:
        return Expr('call', e.offset, name, parts)

    def constant(value: int) -> Expr:
        return Expr('literal', e.offset, type_name(type(value)), value=value)

    *filters, body = e.parts[1:]
    result = Expr('name', e.offset, ACCUMULATOR_NAME)
    first = Expr('name', e.offset, e.bound[0])
    always = constant(True)
    match e.word:
        case 'all':
            return always, call('@not_strictly_false', result), call('_&&_', result, body), result
        case 'exists':
            return constant(False), call('@not_strictly_false', call('!_', result)), call('_||_', result, body), result
        case 'existsOne':
            step = call('_?_:_', body, call('_+_', result, constant(1)), result)
            return constant(0), always, step, call('_==_', result, constant(1))
        case 'filter':
            filters = [body]
            body = first
    if 'Map' in e.word:
        start = Expr('map', e.offset)
        step = call('cel.@mapInsert', result, *((body,) if e.word == 'transformMapEntry' else (first, body)))
    else:
        start = Expr('list', e.offset)
        step = call('_+_', result, Expr('list', e.offset, parts=(Expr('item', e.offset, parts=(body,)),)))
    return start, always, call('_?_:_', filters[0], step, result) if filters else step, result
