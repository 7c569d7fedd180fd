"""Functions that Kubernetes does not enable. The rules and policies of a cluster with lenient CEL may call them.

Source: cel-go ext/{math,encoders}.go.
"""

import base64
import math
import operator
from collections.abc import Callable
from functools import partial
from typing import Any

from kcore.cel.library.lists import extreme, flatten, total
from kcore.cel.library.operators import NUMBER, has_key, in_list
from kcore.cel.library.table import Table
from kcore.cel.library.times import Duration
from kcore.cel.library.units import compare
from kcore.cel.values import INT_MIN, UINT_MAX, EvalError, UInt, int64


def _spread(function: Callable[[list[Any]], Any]) -> Callable[..., Any]:
    """Wrap `function` so that it takes either a list or the list's elements as arguments."""
    return lambda *given: function(given[0] if len(given) == 1 and isinstance(given[0], list) else list(given))


def _rounded(to_whole: Callable[[float], float], number: float) -> float:
    return float(to_whole(number)) if math.isfinite(number) else number


def _bits(compute: Callable[..., int], first: int, *rest: int) -> int:
    bits = compute(first & UINT_MAX, *rest) & UINT_MAX
    return UInt(bits) if type(first) is UInt else ((bits - INT_MIN) & UINT_MAX) + INT_MIN


def _shift(compute: Callable[..., int], number: int, by: int) -> int:
    if by < 0:
        raise EvalError(f'negative offset: {by}')
    return _bits(compute, number, min(by, 64))


def _decode(text: str) -> bytes:
    try:
        return base64.b64decode(text + '=' * (-len(text) % 4), validate=True)
    except ValueError:
        raise EvalError('illegal base64 data') from None


EXTRAS: Table = {
    **dict.fromkeys(('math/greatest(...) dyn', 'max(...) dyn'), _spread(partial(extreme, max))),
    **dict.fromkeys(('math/least(...) dyn', 'min(...) dyn'), _spread(partial(extreme, min))),
    'sum(...) dyn': _spread(total),
    f'math/abs({NUMBER}) dyn': lambda n: int64(abs(n)) if type(n) is int else type(n)(abs(n)),
    f'math/sign({NUMBER}) dyn': lambda n: type(n)(compare(n, 0)),
    f'math/ceil({NUMBER}) double': partial(_rounded, math.ceil),
    f'math/floor({NUMBER}) double': partial(_rounded, math.floor),
    f'math/trunc({NUMBER}) double': partial(_rounded, math.trunc),
    f'math/round({NUMBER}) double': partial(_rounded, lambda n: math.trunc(n + math.copysign(0.5, n))),
    f'math/sqrt({NUMBER}) double': lambda n: math.sqrt(n) if n >= 0 else math.nan,
    f'math/isNaN({NUMBER}) bool': math.isnan,
    f'math/isInf({NUMBER}) bool': math.isinf,
    f'math/isFinite({NUMBER}) bool': math.isfinite,
    'math/bitOr(int|uint, int|uint) dyn': partial(_bits, operator.or_),
    'math/bitAnd(int|uint, int|uint) dyn': partial(_bits, operator.and_),
    'math/bitXor(int|uint, int|uint) dyn': partial(_bits, operator.xor),
    'math/bitNot(int|uint) dyn': partial(_bits, operator.invert),
    'math/bitShiftLeft(int|uint, int) dyn': partial(_shift, operator.lshift),
    'math/bitShiftRight(int|uint, int) dyn': partial(_shift, operator.rshift),
    'base64/encode(bytes) string': lambda data: base64.b64encode(data).decode(),
    'base64/encode(string) string': lambda text: base64.b64encode(text.encode()).decode(),
    'base64/decode(string) bytes': _decode,
    'string.reverse() string': lambda text: text[::-1],
    'list<T>.contains(dyn) bool': lambda items, item: in_list(item, items),
    'map<K,V>.contains(dyn) bool': lambda mapping, key: has_key(key, mapping),
    'list<T>.flatten() list<dyn>': flatten,
    'kubernetes.Quantity.sign() int': lambda q: compare(q.amount, 0),
    'string(type<T>) string': lambda t: t.name,
    '-_(duration) duration': lambda d: Duration(-d.ns),
    'net.CIDR.family() int': lambda cidr: cidr.ip.address.version,
}
