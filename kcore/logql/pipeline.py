"""A log query: a stream selector, and the stages that each line passes."""

import operator
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import takewhile

from kcore.logql.fields import ERROR, plain
from kcore.logql.model import Labels, QueryError
from kcore.logql.values import regex

FORMATTED_CHARS_MAX = 256 << 10
"""The longest text that a query's template may yield; with a longer one the query gets 400."""
COMPARISONS: Mapping[str, Callable[[float, float], bool]] = {
    '==': operator.eq,
    '!=': operator.ne,
    '>': operator.gt,
    '>=': operator.ge,
    '<': operator.lt,
    '<=': operator.le,
}
_PLACEHOLDER = re.compile(r'\{\{ *(?:\.|(?=__line__))(\w+) *\}\}')

Stage = Callable[[bytes, Labels], bytes | None]
"""One stage of a pipeline. It returns the line, or None to drop it, and may change the labels."""
Condition = Callable[[Labels], bool]


class Matcher:
    """A label matcher: `name="value"`, or with `!=`, `=~` or `!~`. A missing label counts as empty."""

    def __init__(self, name: str, op: str, value: str) -> None:
        self.name = name
        self.op = op
        self.value = value
        self._regex = regex(value) if '~' in op else None

    def __call__(self, labels: Labels) -> bool:
        value = labels.get(self.name, '')
        matches = bool(self._regex.fullmatch(value.encode())) if self._regex else value == self.value
        return matches != (self.op[0] == '!')


class LineFilter:
    """A line filter: `|= "a" or "b"`, or with `!=`, `|~` or `!~`."""

    def __init__(self, op: str, texts: Sequence[str]) -> None:
        self.keeps = op[0] == '|'
        self.is_regex = op[1] == '~'
        self.texts = texts
        self._tests = [
            regex(t).search if self.is_regex else operator.methodcaller('__contains__', t.encode()) for t in texts
        ]

    def __call__(self, line: bytes, labels: Labels) -> bytes | None:
        text = plain(line)
        return line if any(test(text) for test in self._tests) == self.keeps else None


@dataclass(frozen=True, slots=True)
class LogQuery:
    matchers: Sequence[Matcher]
    stages: Sequence[Stage]

    def selects(self, labels: Labels) -> bool:
        return all(matcher(labels) for matcher in self.matchers)

    def exact(self, name: str) -> str:
        """The value that the selector demands for a label; empty: none."""
        return next((m.value for m in self.matchers if (m.name, m.op) == (name, '=')), '')

    def required(self) -> list[LineFilter]:
        """Filters that the stored text of every resulting line matches."""
        leading = takewhile(lambda stage: not isinstance(stage, Rewrite), self.stages)
        return [stage for stage in leading if isinstance(stage, LineFilter) and stage.keeps and all(stage.texts)]

    def apply(self, line: bytes, labels: Labels) -> bytes | None:
        for stage in self.stages:
            passed = stage(line, labels)
            if passed is None:
                return None
            line = passed
        return line


@dataclass(frozen=True, slots=True)
class Rewrite:
    """A stage that changes the line."""

    change: Callable[[bytes, Labels], bytes]

    def __call__(self, line: bytes, labels: Labels) -> bytes:
        return self.change(line, labels)


DECOLORIZE = Rewrite(lambda line, _: plain(line))


def comparison(name: str, op: str, bound: float, convert: Callable[[str], float]) -> Condition:
    """A label comparison. As in Loki, a value that cannot be converted passes with an error label."""

    def holds(labels: Labels) -> bool:
        try:
            return name in labels and COMPARISONS[op](convert(labels[name]), bound)
        except ValueError:
            labels.setdefault(ERROR, 'LabelFilterErr')
            return True

    return holds


def combined(quantifier: Callable[[Iterable[bool]], bool], parts: Sequence[Condition]) -> Condition:
    return parts[0] if len(parts) == 1 else lambda labels: quantifier(part(labels) for part in parts)


def extraction(fields: Callable[[bytes], Labels]) -> Stage:
    """A stage that adds a line's fields as labels. A field whose name is taken gets the suffix `_extracted`."""

    def extract(line: bytes, labels: Labels) -> bytes:
        for name, value in fields(plain(line)).items():
            if name and value and labels.setdefault(name, value) != value:
                labels[f'{name}_extracted'] = value
        return line

    return extract


def captures(pattern: str) -> Callable[[bytes], Labels]:
    """The named groups of a regular expression. Raises QueryError."""
    compiled = regex(pattern)
    groups = {name.decode(): index for name, index in compiled.groupindex.items()}
    if not groups:
        raise QueryError('at least one named capture must be supplied')

    def fields(line: bytes) -> Labels:
        found = compiled.search(line)
        return {name: (found[i] or b'').decode(errors='replace') for name, i in groups.items()} if found else {}

    return fields


def pattern_regex(pattern: str) -> str:
    """The regular expression for `<ip> - <_> "<method>`."""
    parts = re.split(r'<([A-Za-z_]\w*)>', pattern)
    parts[::2] = map(re.escape, parts[::2])
    parts[1::2] = ['.*?' if name == '_' else f'(?P<{name}>.*?)' for name in parts[1::2]]
    end = '' if parts[-1] else '$'
    return '^' + ''.join(parts) + end


def pruning(matchers: Sequence[Matcher], *, keep: bool) -> Stage:
    """The stage for `| drop` or `| keep`. The latter also keeps the error label."""

    def prune(line: bytes, labels: Labels) -> bytes:
        named = {m.name for m in matchers if m.name in labels and m(labels)}
        for name in labels.keys() - named - {ERROR} if keep else named:
            del labels[name]
        return line

    return prune


def template(text: str) -> Callable[[bytes, Labels], str]:
    """Compile a template with `{{.label}}` and `{{__line__}}`. Raises QueryError."""
    parts = _PLACEHOLDER.split(text)
    if any('{{' in literal for literal in parts[::2]):
        raise QueryError('templates support only {{.label}} and {{__line__}}')

    def fill(line: bytes, labels: Labels) -> str:
        filled = parts.copy()
        values = labels | {'__line__': line.decode(errors='replace')}
        filled[1::2] = [values.get(name, '') for name in parts[1::2]]
        length = sum(map(len, filled))
        if length > FORMATTED_CHARS_MAX:
            raise QueryError(f'a template produces {length} characters, the limit is {FORMATTED_CHARS_MAX}')
        return ''.join(filled)

    return fill


def assignment(sources: Mapping[str, Callable[[bytes, Labels], str]]) -> Stage:
    def assign(line: bytes, labels: Labels) -> bytes:
        for name, source in sources.items():
            value = source(line, labels)
            if value:
                labels[name] = value
        return line

    return assign
