"""Quantities and semantic versions. Source: apiserver pkg/cel/library/{quantity,semverlib}.go; semver.org 2.0.0."""

from __future__ import annotations

import operator
import re
from dataclasses import dataclass
from fractions import Fraction
from typing import Any

from kapi.cel.library.table import Table, succeeds
from kapi.cel.values import INT_MAX, EvalError
from kcore.meta.quantity import QuantityError, parse

_NUMBER = '0|[1-9][0-9]{0,18}'
_PRE = f'(?:{_NUMBER}|[0-9]*+[A-Za-z-][0-9A-Za-z-]*+)'
_BUILD = '[0-9A-Za-z-]++'
_SEMVER = re.compile(rf'({_NUMBER})\.({_NUMBER})\.({_NUMBER})(?:-({_PRE}(?:\.{_PRE})*))?(?:\+{_BUILD}(?:\.{_BUILD})*)?')


@dataclass(frozen=True, slots=True, order=True)
class Quantity:
    cel_type = 'kubernetes.Quantity'
    amount: Fraction


@dataclass(frozen=True, slots=True, order=True)
class Semver:
    """The order of the fields is the order of precedence."""

    cel_type = 'kubernetes.Semver'
    major: int
    minor: int
    patch: int
    released: bool
    prerelease: tuple[tuple[str, int], ...]


def _quantity(text: str) -> Quantity:
    try:
        return Quantity(Fraction(parse(text)))
    except QuantityError as e:
        raise EvalError(str(e)) from None


def _as_integer(q: Quantity) -> int:
    if q.amount.denominator != 1 or abs(q.amount) >= INT_MAX:  # parsing caps larger amounts at INT_MAX
        raise EvalError('cannot convert value to integer')
    return int(q.amount)


def _semver(text: str, normalize: bool = False) -> Semver:
    """normalize: allow a leading `v`, leading zeros, and a missing minor or patch number."""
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


_Q, _V = Quantity.cel_type, Semver.cel_type
TABLE: Table = {
    **{f'{t}.isGreaterThan({t}) bool': operator.gt for t in (_Q, _V)},
    **{f'{t}.isLessThan({t}) bool': operator.lt for t in (_Q, _V)},
    **{f'{t}.compareTo({t}) int': compare for t in (_Q, _V)},
    f'quantity(string) {_Q}': _quantity,
    'isQuantity(string) bool': succeeds(_quantity),
    f'sign({_Q}) int': lambda q: compare(q.amount, 0),
    f'{_Q}.sign() int': lambda q: compare(q.amount, 0),
    f'{_Q}.isInteger() bool': succeeds(_as_integer),
    f'{_Q}.asInteger() int': _as_integer,
    f'{_Q}.asApproximateFloat() double': lambda q: float(q.amount),
    f'{_Q}.add({_Q}) {_Q}': lambda a, b: Quantity(a.amount + b.amount),
    f'{_Q}.add(int) {_Q}': lambda a, b: Quantity(a.amount + b),
    f'{_Q}.sub({_Q}) {_Q}': lambda a, b: Quantity(a.amount - b.amount),
    f'{_Q}.sub(int) {_Q}': lambda a, b: Quantity(a.amount - b),
    f'semver(string, bool?) {_V}': _semver,
    'isSemver(string, bool?) bool': succeeds(_semver),
    **{f'{_V}.{part}() int': operator.attrgetter(part) for part in ('major', 'minor', 'patch')},
}
