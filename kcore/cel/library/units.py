"""Quantities and semantic versions. Source: apiserver pkg/cel/library/{quantity,semverlib}.go; semver.org 2.0.0."""

import operator
import re
from dataclasses import dataclass, field
from fractions import Fraction
from functools import partial
from typing import Any

from kcore.cel.library.table import Table, succeeds
from kcore.cel.values import INT_MAX, EvalError
from kcore.meta.quantity import QuantityError, parse

_NUMBER = '0|[1-9][0-9]{0,18}'
_PRE = f'(?:{_NUMBER}|[0-9]*+[A-Za-z-][0-9A-Za-z-]*+)'
_BUILD = '[0-9A-Za-z-]++'
_QUANTITY = re.compile(r'[+-]?0*+([0-9]*+)\.?([0-9]*+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,9})?')
_SEMVER = re.compile(rf'({_NUMBER})\.({_NUMBER})\.({_NUMBER})(?:-({_PRE}(?:\.{_PRE})*))?(?:\+{_BUILD}(?:\.{_BUILD})*)?')


@dataclass(frozen=True, slots=True, order=True)
class Quantity:
    cel_type = 'kubernetes.Quantity'
    amount: Fraction
    whole: bool = field(compare=False)
    """Whether upstream holds the quantity as an integer.

    That depends on the notation: `1000m` and `1.5Gi` are not integers.
    """


@dataclass(frozen=True, slots=True, order=True)
class Semver:
    """A semantic version. The order of the fields is the order of precedence."""

    cel_type = 'kubernetes.Semver'
    major: int
    minor: int
    patch: int
    released: bool
    prerelease: tuple[tuple[str, int], ...]


def _quantity(text: str) -> Quantity:
    try:
        return Quantity(Fraction(parse(text)), _is_whole(text))
    except QuantityError as e:
        raise EvalError(str(e)) from None


def _is_whole(text: str) -> bool:
    parts = _QUANTITY.fullmatch(text)
    digits, fraction, suffix = parts.groups('') if parts else ('', '', '')
    length = max(len(digits), 1)
    if suffix.endswith('i'):
        return not fraction and length + 3 * ' KMGTPE'.index(suffix[0]) < 15
    exponent = int(suffix[1:]) if len(suffix) > 1 else 3 * ('num kMGTPE'.index(suffix or ' ') - 3)
    return length + len(fraction) <= 18 and len(fraction) <= exponent


def _sum(sign: int, a: Quantity, b: Quantity | int) -> Quantity:
    b = Quantity(Fraction(b), whole=True) if isinstance(b, int) else b
    return Quantity(a.amount + sign * b.amount, all(q.whole or not q.amount for q in (a, b)))


def _as_integer(q: Quantity) -> int:
    if not q.whole or abs(q.amount) >= INT_MAX:  # parsing caps larger amounts at INT_MAX
        raise EvalError('cannot convert value to integer')
    return int(q.amount)


def _semver(text: str, normalize: bool = False) -> Semver:
    """Parse a semantic version.

    `normalize` allows a leading `v`, leading zeros, and a missing minor or patch number.
    """
    if normalize:
        parts = [re.sub('^0+(?=[0-9])', '', part) for part in text.removeprefix('v').split('.', 2)]
        text = '.'.join([*parts, '0', '0'][:3])
    found = _SEMVER.fullmatch(text)
    if found is None:
        raise EvalError(f'"{text}" is no semantic version')
    labels = tuple(('', int(p)) if p.isdigit() else (p, 0) for p in (found[4] or '').split('.') if p)
    return Semver(int(found[1]), int(found[2]), int(found[3]), not labels, labels)


def compare(a: Any, b: Any) -> int:
    return int(a > b) - int(a < b)


def _ordering(t: str) -> Table:
    return {
        f'{t}.isGreaterThan({t}) bool': operator.gt,
        f'{t}.isLessThan({t}) bool': operator.lt,
        f'{t}.compareTo({t}) int': compare,
    }


_Q = Quantity.cel_type
_V = Semver.cel_type
QUANTITIES: Table = {
    **_ordering(_Q),
    f'quantity(string) {_Q}': _quantity,
    'isQuantity(string) bool': succeeds(_quantity),
    f'sign({_Q}) int': lambda q: compare(q.amount, 0),
    f'{_Q}.isInteger() bool': succeeds(_as_integer),
    f'{_Q}.asInteger() int': _as_integer,
    f'{_Q}.asApproximateFloat() double': lambda q: float(q.amount),
    f'{_Q}.add({_Q}|int) {_Q}': partial(_sum, 1),
    f'{_Q}.sub({_Q}|int) {_Q}': partial(_sum, -1),
}
SEMVER: Table = {
    **_ordering(_V),
    f'semver(string, bool?) {_V}': _semver,
    'isSemver(string, bool?) bool': succeeds(_semver),
    **{f'{_V}.{part}() int': operator.attrgetter(part) for part in ('major', 'minor', 'patch')},
}
