"""Patterns of file names: the wildcards of COPY, and the lists of `.dockerignore` and `--exclude`.

They are matched by RE2, whose time is linear in the name. Source: Go's path/filepath.Match, moby/patternmatcher.
"""

import posixpath
import re
from collections.abc import Callable, Iterable
from itertools import groupby
from typing import Any

import re2

from kubeling.build.errors import BuildError

PARTS_MAX = 20_000
"""Limit of the names between slashes in all patterns of a list. Each may need an expression of its own."""
_PART = re.compile(r'\*\*/?|\\.|\[(?:\\.|[^\]\\])+\]|\[.*|.', re.DOTALL)
_WILDCARD = re.compile(r'(?:\\.|[^*?[\\])*+[*?[]', re.DOTALL)


def compiled(expression: str) -> Any:
    """Compile a regular expression with RE2, so that a dot also matches a line break. Raises BuildError."""
    options = re2.Options()
    options.log_errors = False
    options.dot_nl = True
    try:
        return re2.compile(expression.encode(errors='replace').decode(), options)
    except re2.error:
        raise BuildError('a pattern is malformed or too large') from None


def literal(char: str) -> str:
    return f'\\x{{{ord(char):x}}}'


def has_wildcard(text: str) -> bool:
    return bool(_WILDCARD.match(text))


def matcher(pattern: str) -> Callable[[str], bool]:
    """A test of whether a whole name or path fits the pattern. Raises BuildError."""
    return _test(_expression(pattern))


def _test(expression: str) -> Callable[[str], bool]:
    match = compiled(expression).fullmatch
    return lambda name: match(name.encode(errors='replace')) is not None


def _expression(pattern: str) -> str:
    parts = _PART.findall(pattern)
    expression = []
    for n, part in enumerate(parts, 1):
        if part.startswith('**'):
            expression.append('.*' if n == len(parts) or (n == 1 and part == '**') else '(?:.*/)?')
        elif part in {'*', '?'}:
            expression.append('[^/]*' if part == '*' else '[^/]')
        elif not part.startswith('['):
            expression.append(literal(part[-1]))
        elif len(part) > 2 and part.endswith(']'):
            members = re.findall(r'\\.|.', part[1:-1].removeprefix('^'), re.DOTALL)
            inner = ''.join(member if member == '-' else literal(member[-1]) for member in members)
            negation = '^' if part.startswith('[^') else ''
            expression.append(f'[{negation}{inner}]')
        else:
            raise BuildError(f'the pattern {pattern[:80]} has a [ without a ]')
    return ''.join(expression)


class Patterns:
    """A list in which the last pattern that fits a path or one of its parents decides. `!` marks an exception."""

    def __init__(self, lines: Iterable[str] = ()) -> None:
        """Compile the lines of a pattern list. Raises BuildError."""
        texts = [(not line.startswith('!'), line.removeprefix('!').strip()) for line in map(str.strip, lines)]
        rules = [(chosen, posixpath.normpath(text).lstrip('/')) for chosen, text in texts if text]
        if sum(text.count('/') + 1 for _, text in rules) > PARTS_MAX:
            raise BuildError(f'the patterns have more than {PARTS_MAX} parts')
        self._runs: list[tuple[bool, Callable[[str], bool]]] = [
            (chosen, _test(f'(?:{"|".join(_expression(text) for _, text in run)})(?:/.*)?'))
            for chosen, run in groupby(rules, key=lambda rule: rule[0])
        ][::-1]
        self._exceptions = [_Depths(text) for chosen, text in rules if not chosen]

    def matches(self, path: str) -> bool:
        for chosen, fits in self._runs:
            if fits(path):
                return chosen
        return False

    def excepts_below(self, directory: str) -> bool:
        """Whether a pattern with `!` may match a path in this directory."""
        return any(exception.reaches_below(directory) for exception in self._exceptions)


class _Depths:
    """The parts of a pattern, one for each level of directories."""

    def __init__(self, pattern: str) -> None:
        self._parts = [None if '**' in part else matcher(part) for part in pattern.split('/')]

    def reaches_below(self, directory: str) -> bool:
        names = directory.split('/')
        for fits, name in zip(self._parts, names, strict=False):
            if fits is None or not fits(name):
                return fits is None
        return len(self._parts) > len(names)
