"""A metric query. Nodes count the lines of each `Range`; the API server adds the counts and evaluates the rest."""

import math
import operator
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from kcore.logql.model import SECOND, Labels
from kcore.logql.pipeline import COMPARISONS, LogQuery

Key = tuple[tuple[str, str], ...]
"""The sorted labels of a series."""
Vector = dict[Key, float]

RANGE_FUNCTIONS = ('count_over_time', 'rate', 'bytes_over_time', 'bytes_rate')
RANKINGS = ('topk', 'bottomk')
AGGREGATIONS: Mapping[str, Callable[[list[float]], float]] = {
    'sum': sum,
    'min': min,
    'max': max,
    'count': len,
    'avg': lambda values: sum(values) / len(values),
}
ARITHMETIC: Mapping[str, Callable[[float, float], float]] = {
    '+': operator.add,
    '-': operator.sub,
    '*': operator.mul,
    '/': lambda a, b: a / b if b else math.nan,
}


@dataclass(frozen=True, slots=True)
class Grouping:
    names: frozenset[str] = frozenset()
    without: bool = False

    def key(self, labels: Labels) -> Key:
        kept = labels.keys() - self.names if self.without else labels.keys() & self.names
        return tuple([(name, labels[name]) for name in sorted(kept)])


EACH = Grouping(without=True)


@dataclass(frozen=True, slots=True, eq=False)
class Range:
    function: str
    logs: LogQuery
    window: int
    offset: int = 0
    grouping: Grouping = EACH
    """The grouping of a `sum` directly around this range, which the nodes compute."""


@dataclass(frozen=True, slots=True)
class Aggregation:
    function: str
    grouping: Grouping
    operand: Metric
    count: int = 0
    """The number of series that a ranking such as `topk` keeps."""


@dataclass(frozen=True, slots=True)
class Binary:
    op: str
    left: Metric
    right: Metric


@dataclass(frozen=True, slots=True)
class Constant:
    """A constant, written as `vector(1)`."""

    value: float


Metric = Range | Aggregation | Binary | Constant | float


def ranges(metric: Metric) -> Iterator[Range]:
    match metric:
        case Range():
            yield metric
        case Aggregation():
            yield from ranges(metric.operand)
        case Binary():
            yield from ranges(metric.left)
            yield from ranges(metric.right)


def evaluate(metric: Metric, counts: Mapping[Range, Vector]) -> Vector:
    """The value at one point in time. counts: the lines or bytes in the window of each range."""
    match metric:
        case Range():
            seconds = metric.window / SECOND if metric.function.endswith('rate') else 1
            return {key: count / seconds for key, count in counts[metric].items() if count}
        case Aggregation():
            return _aggregate(metric, evaluate(metric.operand, counts))
        case Binary():
            return _combine(metric, evaluate(metric.left, counts), evaluate(metric.right, counts))
        case Constant():
            return {(): metric.value}
    return {(): metric}


def _aggregate(how: Aggregation, vector: Vector) -> Vector:
    groups: dict[Key, list[Key]] = defaultdict(list)
    for key in vector:
        groups[how.grouping.key(dict(key))].append(key)
    if how.function in RANKINGS:
        ranked = (sorted(keys, key=vector.__getitem__, reverse=how.function == 'topk') for keys in groups.values())
        return {key: vector[key] for keys in ranked for key in keys[: how.count]}
    return {group: AGGREGATIONS[how.function]([vector[key] for key in keys]) for group, keys in groups.items()}


def _combine(how: Binary, left: Vector, right: Vector) -> Vector:
    if how.op == 'or':
        return right | left
    if how.op in ('and', 'unless'):
        return {key: value for key, value in left.items() if (key in right) == (how.op == 'and')}
    series = left
    if isinstance(how.left, float):
        series = right
        left = dict.fromkeys(right, how.left)
    elif isinstance(how.right, float):
        right = dict.fromkeys(left, how.right)
    both = left.keys() & right.keys()
    if how.op in COMPARISONS:
        return {key: series[key] for key in both if COMPARISONS[how.op](left[key], right[key])}
    return {key: ARITHMETIC[how.op](left[key], right[key]) for key in both}
