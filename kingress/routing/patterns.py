"""Regular expressions of users, with bounds on the time that compiling and matching take."""

import re
from collections.abc import Callable
from typing import Any, NamedTuple

import re2

from kcore.regexes import Budget, within
from kingress.routing.messages import Request

PATTERN_BYTES_MAX = 4096
PROGRAM_MAX = 2000
CAPTURING_PROGRAM_MAX = 500
GROUPS_MAX = 32
MEMORY_BYTES = 1 << 19
"""The memory limit of one expression. RE2 would let the cache of its automaton grow to 8 MiB."""
CALL_STEPS = 500
_START = re.compile(rb'\^?((?:[-/\w~%,;=:@](?![*+?{]|\\[QE]|\(\?[-a-zA-Z]*\)))*)').match
_TOKENS = re.compile(rb'\\Q.*?(?:\\E|\Z)|\\.|\[\^?\]?(?:\[:\^?\w{1,9}:\]|\\.|[^\]])*+\]?|([()|])', re.DOTALL).findall


def regex(pattern: bytes, *, capture: bool = False) -> Any:
    """Compile a pattern with RE2. A match takes at worst text × instructions × groups steps. Raises ValueError."""
    options = re2.Options()
    options.log_errors = False
    options.dot_nl = True
    options.encoding = re2.Options.Encoding.LATIN1
    options.never_capture = not capture
    options.max_mem = MEMORY_BYTES
    try:
        within(len(pattern), PATTERN_BYTES_MAX, 'bytes')
        within(Budget(PROGRAM_MAX).admit(pattern, options.encoding), GROUPS_MAX, 'groups')
    except ValueError as e:
        raise ValueError(f'invalid RE2 expression: {e}') from None
    compiled = re2.compile(pattern, options)
    if compiled.groups:  # named groups always capture
        within(compiled.programsize, CAPTURING_PROGRAM_MAX, 'instructions in an expression that captures groups')
    return compiled


Matcher = Callable[[bytes, Request], Any]


def metered_matcher(compiled: Any, *, whole: bool) -> Matcher:
    """A matcher that charges the request for the worst case of each match."""
    return metered(compiled.fullmatch if whole else compiled.match, compiled.programsize)


def metered(match: Callable[[bytes], Any], size: int) -> Matcher:
    """A matcher for a method of an expression with `size` instructions."""

    def matches(text: bytes, request: Request) -> Any:
        request.spend(CALL_STEPS + size * len(text))
        return match(text)

    return matches


class PathPattern(NamedTuple):
    """A set of URL paths that a rule matches, given by a common start and an optional test."""

    start: bytes
    """The text with which all these paths begin, ignoring case."""
    length: float
    """The pattern's rank: the longer of two patterns wins."""
    matches: Matcher | None = None
    """The test for a path; None matches every path with this start."""


def any_case(start: bytes) -> PathPattern:
    """A pattern for paths with this start in any case. It ranks below a case-sensitive prefix of the same length."""
    return PathPattern(start.lower(), len(start) - 0.5)


def covering_pattern(expression: bytes) -> PathPattern:
    """A pattern that covers at least the paths that an expression matches, even if that cannot be compiled."""
    depth = 0
    start = _START(expression)
    for token in _TOKENS(expression) if b'|' in expression else ():
        depth += (token == b'(') - (token == b')')
        if token == b'|' and depth <= 0:
            start = None
    return PathPattern(start[1].lower() if start and not depth else b'', len(expression))
