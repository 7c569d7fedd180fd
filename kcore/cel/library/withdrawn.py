"""Functions that earlier releases of Kubeling evaluated, and that Kubernetes lacks. A call of one fails.

Their signatures are known so that an object with such an expression can still be updated and deleted, and so that the
call can be named with its remedy.
"""

from collections.abc import Mapping

from kcore.cel.library.operators import NUMBER, only_typed
from kcore.cel.library.table import Table

_WITHOUT = 'rewrite the expression without it'
_ROUNDINGS = ('ceil', 'floor', 'trunc', 'round', 'sqrt')
WITHDRAWN: Table = dict.fromkeys(
    (
        *(f'{name}(...) dyn' for name in ('math/greatest', 'math/least', 'max', 'min', 'sum')),
        *(f'math/{name}({NUMBER}) dyn' for name in ('abs', 'sign')),
        *(f'math/{name}({NUMBER}) double' for name in _ROUNDINGS),
        *(f'math/{name}({NUMBER}) bool' for name in ('isNaN', 'isInf', 'isFinite')),
        *(f'math/{name}(int|uint, int|uint) dyn' for name in ('bitOr', 'bitAnd', 'bitXor')),
        *(f'math/{name}(int|uint, int) dyn' for name in ('bitShiftLeft', 'bitShiftRight')),
        'math/bitNot(int|uint) dyn',
        'base64/encode(bytes|string) string',
        'base64/decode(string) bytes',
        'string.reverse() string',
        'list<T>|map<K,V>.contains(dyn) bool',
        'string(type<T>) string',
        '-_(duration) duration',
        'net.CIDR.family() int',
    ),
    only_typed,
)
STORED_FORMS: Table = dict.fromkeys(('list<T>.flatten() list<dyn>', 'kubernetes.Quantity.sign() int'), only_typed)
"""Signatures that only a stored expression may use. A function of Kubernetes takes their arguments at run time."""
_REMEDIES: Mapping[str, str] = {
    'contains': 'for a list or a map, write `x in y` in place of `y.contains(x)`',
    **dict.fromkeys(('math.greatest', 'max'), 'write `[a, b].max()`'),
    **dict.fromkeys(('math.least', 'min'), 'write `[a, b].min()`'),
    'sum': 'write `[a, b].sum()`',
    'math.abs': 'write `x < 0 ? -x : x`',
    'string': 'compare the type itself, as in `type(x) == int`',
    '-_': "write `duration('0s') - x`",
    'family': 'write `x.ip().family()`',
    'includes': 'write `x in y`, or move the cluster to a later Kubernetes',
}


def advice(name: str, library: str) -> str:
    """The sentence about a call of a function whose library this release of Kubernetes does not evaluate."""
    usual = _WITHOUT if library == 'withdrawn' else f'{_WITHOUT}, or move the cluster to a later Kubernetes'
    shown = 'the minus sign' if name == '-_' else f'{name}()'
    return f'Kubernetes fails on this use of {shown}; {_REMEDIES.get(name, usual)}'
