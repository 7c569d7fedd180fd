"""Says in our own words what pydantic has found wrong with a user's flags or file.

Pydantic's messages speak of Python's types and of our classes, which the user has never seen. The value is never
repeated, because it may be a secret.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from pydantic_core import ValidationError

UNKNOWN_FIELD = 'unknown field'
_BY_ERROR = {
    'missing': 'is required',
    'missing_argument': 'is required',
    'extra_forbidden': UNKNOWN_FIELD,
    'unexpected_keyword_argument': UNKNOWN_FIELD,
    'invalid_key': UNKNOWN_FIELD,
    'value_error': '{error}',  # the text of one of our own checks
    'greater_than': 'must be more than {gt}',
    'greater_than_equal': 'must be at least {ge}',
    'less_than': 'must be less than {lt}',
    'less_than_equal': 'must be at most {le}',
    'finite_number': 'must be a finite number',
    'literal_error': 'must be {expected}',
    'enum': 'must be {expected}',
    'too_short': 'has too few values; the minimum is {min_length}',
    'too_long': 'has too many values; the limit is {max_length}',
    'string_too_short': 'must have at least {min_length} characters',
    'string_too_long': 'must have at most {max_length} characters',
    'string_pattern_mismatch': 'must match {pattern}',
    'string_unicode': 'is not UTF-8',
    'json_invalid': 'is not valid JSON',
    'timezone_aware': 'must have a time zone',
}
"""The text for a type of error. Source: the list of validation errors in pydantic's manual."""
_BY_TYPE = {
    'int': 'a whole number',
    'float': 'a number',
    'bool': 'true or false',
    'string': 'a string',
    'path': 'a path',
    'datetime': 'a date and time',
    **dict.fromkeys(('list', 'tuple', 'set'), 'a list'),
    **dict.fromkeys(('dict', 'mapping', 'model', 'dataclass'), 'a mapping'),
}
"""What a value must be, by the first word of the other types of errors, such as `int_parsing` and `int_type`."""


class Mistake(NamedTuple):
    """One wrong value. As text it reads `nodes[0].role: is required`."""

    path: tuple[str | int, ...]
    problem: str

    def __str__(self) -> str:
        steps = (f'[{step}]' if isinstance(step, int) else f'.{step}' for step in self.path)
        field = ''.join(steps).removeprefix('.')
        return f'{field}: {self.problem}' if field else self.problem


def mistakes(error: ValidationError) -> list[Mistake]:
    """The mistakes behind a failed validation. There is at least one."""
    errors = error.errors(include_url=False, include_input=False)
    # A list whose items are wrong is also reported as too short, because only the valid ones are counted.
    parents = {one['loc'][:depth] for one in errors for depth in range(len(one['loc']))}
    problems: dict[tuple[tuple[str | int, ...], str], list[str]] = {}
    for one in errors:
        if one['type'] != 'too_short' or one['loc'] not in parents:
            subject = 'the key ' if '[key]' in one['loc'] else ''
            problems.setdefault((_path(one), subject), []).append(_problem(one['type'], one.get('ctx', {})))
    # A value that may have several types fails once for each of them.
    return [Mistake(path, subject + ', or '.join(dict.fromkeys(texts))) for (path, subject), texts in problems.items()]


def describe(error: Exception) -> str:
    """The text of an exception that may be a failed validation, which is a ValueError too."""
    return str(mistakes(error)[0]) if isinstance(error, ValidationError) else str(error)


def _path(error: Mapping[str, Any]) -> tuple[str | int, ...]:
    """The path of a value, without the steps that name a type of a union, such as `int` or `list[str]`, or `[key]`."""
    path: tuple[str | int, ...] = error['loc']
    if _BY_ERROR.get(error['type']) == UNKNOWN_FIELD:  # the user has chosen that name
        return path
    plain_types = {'str', 'int', 'float', 'bool'}
    return tuple(s for s in path if '[' not in str(s) and str(s).removeprefix('constrained-') not in plain_types)


def _problem(kind: str, context: Mapping[str, Any]) -> str:
    if context.get('min_length') == 1:
        return 'must not be empty'
    if kind in _BY_ERROR:
        # The bounds of a float are floats, also where they were written as whole numbers.
        shown = {name: f'{value:.15g}' if isinstance(value, float) else value for name, value in context.items()}
        return _BY_ERROR[kind].format_map(shown)
    expected = _BY_TYPE.get(kind.partition('_')[0])
    return f'must be {expected}' if expected else 'is not valid'
