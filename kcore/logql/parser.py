"""Parses the text of a query into a `LogQuery` or a `Metric`, by recursive descent."""

import contextlib
import re
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from kcore.logql import fields, metrics, pipeline
from kcore.logql.metrics import Aggregation, Binary, Constant, Grouping, Metric, Range
from kcore.logql.model import Labels, QueryError
from kcore.logql.pipeline import COMPARISONS, Condition, LineFilter, LogQuery, Matcher, Stage
from kcore.logql.tokens import Tokens
from kcore.logql.values import duration, size

_MATCHES = ('=', '!=', '=~', '!~')
_PRECEDENCE = (('or',), ('and', 'unless'), tuple(COMPARISONS), ('+', '-'), ('*', '/'))
_FUNCTIONS = (*metrics.RANGE_FUNCTIONS, *metrics.AGGREGATIONS, *metrics.RANKINGS, 'vector')
_PATH_STEP = re.compile(r'\[([0-9]{1,9})\]|\["([^"]*)"\]|([^.\[\]]+)')


def parse(text: str) -> LogQuery | Metric:
    """Parse a log query or a metric query. Raises QueryError."""
    tokens = Tokens(text)
    query = _logs(tokens) if tokens.peek() == '{' else _binary(tokens)
    if tokens.peek():
        tokens.fail('the end of the query')
    return query


def parse_logs(text: str) -> LogQuery:
    """Parse a log query. Raises QueryError."""
    query = parse(text)
    if not isinstance(query, LogQuery):
        raise QueryError('a log query is expected here, not a metric query')
    return query


# --- log queries


def _logs(t: Tokens) -> LogQuery:
    if t.accept('('):
        query = _logs(t)
        t.expect(')')
        return query
    return LogQuery(t.enclosed('{', lambda: _matcher(t), '}'), _stages(t))


def _matcher(t: Tokens) -> Matcher:
    name = t.take('name')
    op = t.expect(*_MATCHES)
    return Matcher(name, op, t.regex() if '~' in op else t.string())


def _stages(t: Tokens) -> list[Stage]:
    stages = []
    while op := t.accept('|', '|=', '|~', '!=', '!~'):
        if op == '|':
            stages.append(_stage(t))
        else:
            operand = t.regex if '~' in op else t.string
            stages.append(LineFilter(op, t.separated(operand, 'or')))
    return stages


def _stage(t: Tokens) -> Stage:
    name = t.accept(*_STAGES)
    if name:
        return _STAGES[name](t)
    if t.peek() != '(' and t.peek(1) not in (*_MATCHES, *COMPARISONS):
        t.fail(f'a label filter or a supported stage: {", ".join(_STAGES)}')
    condition = _condition(t)
    return lambda line, labels: line if condition(labels) else None


def _condition(t: Tokens) -> Condition:
    def conjunction() -> Condition:
        return pipeline.combined(all, t.separated(lambda: _label_filter(t), 'and', ','))

    return pipeline.combined(any, t.separated(conjunction, 'or'))


def _label_filter(t: Tokens) -> Condition:
    if t.accept('('):
        condition = _condition(t)
        t.expect(')')
        return condition
    if t.peek(1) in _MATCHES and not re.match(r'[-0-9]', t.peek(2)):
        return _matcher(t)
    name = t.take('name')
    op = '==' if t.accept('=') else t.expect(*COMPARISONS)
    literal = t.accept('-') + t.take('number')
    for convert in (float, duration, size):
        with contextlib.suppress(ValueError):
            return pipeline.comparison(name, op, convert(literal), convert)
    raise QueryError(f'"{literal}" is not a number, a duration or a size')


def _wanted_fields(t: Tokens) -> dict[str, str]:
    """Parse a list like `status, first="servers[0]"` into the field of each label."""

    def pair() -> tuple[str, str]:
        name = t.take('name')
        return name, t.string() if t.accept('=') else name

    return dict(t.separated(pair, ',')) if t.kind == 'name' else {}


def _json(t: Tokens) -> Stage:
    paths = {
        name: [int(index) if index else quoted or key for index, quoted, key in _PATH_STEP.findall(path)]
        for name, path in _wanted_fields(t).items()
    }
    return pipeline.extraction(partial(fields.json, paths=paths))


def _pruning(t: Tokens, *, keep: bool) -> Stage:
    matchers = t.separated(lambda: _matcher(t) if t.peek(1) in _MATCHES else Matcher(t.take('name'), '!=', ''), ',')
    return pipeline.pruning(matchers, keep=keep)


def _line_format(t: Tokens) -> Stage:
    fill = pipeline.template(t.string())
    return pipeline.Rewrite(lambda line, labels: fill(line, labels).encode())


def _label_format(t: Tokens) -> Stage:
    def pair() -> tuple[str, Callable[[bytes, Labels], str]]:
        name = t.take('name')
        t.expect('=')
        if t.kind == 'string':
            return name, pipeline.template(t.string())
        old = t.take('name')
        return name, lambda _, labels: labels.pop(old, '')

    return pipeline.assignment(dict(t.separated(pair, ',')))


_STAGES: dict[str, Callable[[Tokens], Stage]] = {
    'json': _json,
    'logfmt': lambda t: pipeline.extraction(partial(fields.logfmt, keys=_wanted_fields(t))),
    'regexp': lambda t: pipeline.extraction(pipeline.captures(t.regex())),
    'pattern': lambda t: pipeline.extraction(pipeline.captures(t.regex(pipeline.pattern_regex))),
    'drop': partial(_pruning, keep=False),
    'keep': partial(_pruning, keep=True),
    'line_format': _line_format,
    'label_format': _label_format,
    'decolorize': lambda _: pipeline.DECOLORIZE,
}


# --- metric queries


def _binary(t: Tokens, level: int = 0) -> Metric:
    if level == len(_PRECEDENCE):
        return _operand(t)
    left = _binary(t, level + 1)
    while op := t.accept(*_PRECEDENCE[level]):
        right = _binary(t, level + 1)
        if isinstance(left, float) and isinstance(right, float) and op in metrics.ARITHMETIC:
            left = metrics.ARITHMETIC[op](left, right)
        else:
            left = Binary(op, left, right)
    return left


def _operand(t: Tokens) -> Metric:
    if t.kind == 'number' or t.peek() == '-':
        return _number(t)
    function = t.accept(*_FUNCTIONS)
    if function in metrics.AGGREGATIONS or function in metrics.RANKINGS:
        return _aggregation(t, function)
    if not function and t.peek() != '(':
        t.fail(f'a selector such as {{app="web"}} or a supported function: {", ".join(_FUNCTIONS)}')
    t.expect('(')
    inner: Metric
    if function == 'vector':
        inner = Constant(_number(t))
    elif function:
        inner = _range(t, function)
    else:
        inner = _binary(t)
    t.expect(')')
    return inner


def _number(t: Tokens) -> float:
    sign = t.accept('-')
    if not re.fullmatch(r'[0-9]{1,20}(\.[0-9]*)?(e[0-9]{1,2})?', t.peek()):
        t.fail('a number')
    return float(sign + t.take('number'))


def _range(t: Tokens, function: str) -> Range:
    logs = _logs(t)
    t.expect('[')
    window = duration(t.take('number'))
    if not window:
        raise QueryError('a range must be longer than 0')
    t.expect(']')
    offset = duration(t.take('number')) if t.accept('offset') else 0
    return Range(function, replace(logs, stages=[*logs.stages, *_stages(t)]), window, offset)


def _aggregation(t: Tokens, function: str) -> Metric:
    grouping = _grouping(t)
    count = 0
    t.expect('(')
    if function in metrics.RANKINGS:
        count = int(_number(t))
        if count < 1:
            raise QueryError(f'the first parameter of {function} must be at least 1')
        t.expect(',')
    operand = _binary(t)
    t.expect(')')
    grouping = grouping or _grouping(t) or Grouping()
    if function == 'sum' and isinstance(operand, Range) and operand.grouping == metrics.EACH:
        return replace(operand, grouping=grouping)
    return Aggregation(function, grouping, operand, count)


def _grouping(t: Tokens) -> Grouping | None:
    word = t.accept('by', 'without')
    return Grouping(frozenset(t.enclosed('(', lambda: t.take('name'), ')')), word == 'without') if word else None
