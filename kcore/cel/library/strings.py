"""Strings and regular expressions. Source: cel-go ext/strings.go (version 2), apiserver pkg/cel/library/regex.go."""

from itertools import islice
from typing import Any

from kcore.cel.library.table import Table
from kcore.cel.values import EvalError, NoOverload
from kcore.meta import patterns

_SPACES = '\t\n\v\f\r \x85\xa0\u1680\u2028\u2029\u202f\u205f\u3000' + ''.join(map(chr, range(0x2000, 0x200B)))


def _within(text: str, index: int) -> int:
    if not 0 <= index <= len(text):
        raise EvalError(f'index out of range: {index}')
    return index


def _substring(text: str, start: int, end: int | None = None) -> str:
    if end is not None and start > end:
        raise EvalError(f'invalid substring range. start: {start}, end: {end}')
    return text[_within(text, start) : None if end is None else _within(text, end)]


def _index_of(text: str, part: str, start: int = 0) -> int:
    return text.find(part, _within(text, min(start, len(text)))) if part else start


def _last_index_of(text: str, part: str, start: int) -> int:
    if not part:
        return start
    return -1 if start >= len(text) else text.rfind(part, 0, _within(text, start) + len(part))


def _split(text: str, separator: str, count: int = -1) -> list[str]:
    if count == 0:
        return []
    if separator:
        return text.split(separator, max(count - 1, -1))
    return [*text[: count - 1], text[count - 1 :]] if 0 < count < len(text) else list(text)


def _join(items: list[Any], separator: str = '') -> str:
    if not all(isinstance(item, str) for item in items):
        raise NoOverload
    return separator.join(items)


def regex(pattern: str) -> str:
    """The pattern itself, after checking that it is valid."""
    try:
        patterns.check(pattern)
    except patterns.BadPattern as e:
        raise EvalError(str(e)) from None
    return pattern


def _matches(text: str, pattern: str) -> bool:
    return patterns.matches(regex(pattern), text)


def _find_all(text: str, pattern: str, count: int = -1) -> list[str]:
    return list(islice(patterns.find_all(regex(pattern), text), None if count < 0 else count))


STANDARD: Table = {
    'matches(string, string) bool': _matches,
    'string.matches(string) bool': _matches,
    'string.contains(string) bool': str.__contains__,
    'string.startsWith(string) bool': str.startswith,
    'string.endsWith(string) bool': str.endswith,
}
STRINGS: Table = {
    'string.charAt(int) string': lambda text, index: text[_within(text, index) : index + 1],
    'string.indexOf(string, int?) int': _index_of,
    'string.lastIndexOf(string) int': str.rfind,
    'string.lastIndexOf(string, int) int': _last_index_of,
    'string.lowerAscii() string': lambda text: text.encode().lower().decode(),
    'string.upperAscii() string': lambda text: text.encode().upper().decode(),
    'string.replace(string, string, int?) string': str.replace,
    'string.split(string, int?) list<string>': _split,
    'string.substring(int, int?) string': _substring,
    'string.trim() string': lambda text: text.strip(_SPACES),
    'list<string>.join(string?) string': _join,
}
REGEX: Table = {
    'string.find(string) string': lambda text, pattern: ''.join(_find_all(text, pattern, 1)),
    'string.findAll(string, int?) list<string>': _find_all,
}
PATCHES: Table = {
    'jsonpatch/escapeKey(string) string': lambda key: key.replace('~', '~0').replace('/', '~1'),
}
