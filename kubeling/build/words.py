"""Variables, quotes and escapes in the arguments of an instruction.

Source: BuildKit's frontend/dockerfile/shell/lex.go, and "Environment replacement" in its Dockerfile reference.
"""

import re
from collections.abc import Mapping

from kubeling.build.budget import ENTRY, OBJECT, SCANNED_CHAR, Budget
from kubeling.build.errors import BuildError
from kubeling.build.patterns import compiled, literal

CHARS_MAX = 1 << 20
"""Limit of an expanded argument. Each line could otherwise double a variable."""
DEPTH_MAX = 32
"""The deepest nesting of variables that a Dockerfile may have."""
_NAME = re.compile(r'\d+|[@*#?$!-]|\w*')
_OPERATOR = re.compile(r':?[-+?]|##?|%%?|//?|}')
_PATTERN_PART = re.compile(r'\\.|.', re.DOTALL)


def expand(text: str, variables: Mapping[str, str], budget: Budget, escape: str = '\\', *, quotes: bool = True) -> str:
    """Replace the variables, and remove quotes and escapes. Raises BuildError.

    quotes:  False for a here-document, in which they are ordinary characters.
    """
    try:
        budget.spend(ENTRY + SCANNED_CHAR * len(text))
        return _Scanner(text, variables, budget, escape, quotes).until('')
    except BuildError as e:
        raise BuildError(f'{e}, in {text[:80]!r}') from None


class _Scanner:
    """Expands one argument, character by character."""

    def __init__(self, text: str, variables: Mapping[str, str], budget: Budget, escape: str, quotes: bool) -> None:
        self._budget = budget
        self._text = text
        self._variables = variables
        self._escape = escape
        self._quotes = quotes
        self._at = self._depth = 0

    def until(self, end: str, *, raw: bool = False) -> str:
        """The text up to the character `end`, or all the rest if that is empty. raw: escapes stay, for a pattern."""
        parts = []
        size = 0
        quoted = end == '"'
        depth = self._depth
        if depth == DEPTH_MAX:
            raise BuildError(f'variables are nested more than {DEPTH_MAX} deep')
        self._depth += 1
        while (char := self._take()) != end:
            if not char:
                raise BuildError(f'a closing {end} is missing')
            if char == '$':
                part = self._variable()
            elif char == self._escape and (not quoted or self._text.startswith(('"', '$', char), self._at)):
                part = char + self._take() if raw else self._take()
            elif char == '"' and self._quotes:
                part = self.until('"', raw=raw)
            elif char == "'" and self._quotes and not quoted:
                part = self._single_quoted()
            else:
                part = char
            size += len(part)
            _check_size(size)
            parts.append(part)
        self._depth = depth
        self._budget.spend(size)
        return ''.join(parts)

    def _take(self) -> str:
        self._at += 1
        return self._text[self._at - 1 : self._at]

    def _match(self, expression: re.Pattern[str]) -> str:
        found = expression.match(self._text, self._at)
        text = found[0] if found else ''
        self._at += len(text)
        return text

    def _single_quoted(self) -> str:
        start = self._at
        end = self._text.find("'", self._at)
        if end < 0:
            raise BuildError("a closing ' is missing")
        self._at = end + 1
        return self._text[start:end]

    def _variable(self) -> str:
        if not self._text.startswith('{', self._at):
            name = self._match(_NAME)
            return self._variables.get(name, '') if name else '$'
        self._at += 1
        name = self._match(_NAME)
        operator = self._match(_OPERATOR)
        if not name or not operator:
            raise BuildError('bad substitution' if self._at < len(self._text) else 'a closing } is missing')
        value = self._variables.get(name, '')
        if operator == '}':
            return value
        if operator[0] == '/':
            pattern = self._pattern('/', value)
            return _replace(value, pattern, self.until('}', raw=True), self._budget, every=operator == '//')
        if operator[0] in '#%':
            return _trim(value, self._pattern('}', value), operator)
        word = self.until('}')
        is_set = bool(value) if operator[0] == ':' else name in self._variables
        if operator[-1] == '+':
            return word if is_set else ''
        if operator[-1] == '?' and not is_set:
            raise BuildError(f'{name}: {word or "a value is required"}')
        return value if is_set else word

    def _pattern(self, end: str, value: str) -> str:
        """Read a pattern up to the character `end`, and charge the budget for matching it against a value."""
        pattern = self.until(end, raw=True)
        self._budget.spend(OBJECT + (len(pattern) + 1) * (len(value) + ENTRY))
        return pattern


def _check_size(size: int) -> None:
    if size > CHARS_MAX:
        raise BuildError(f'the value has more than {CHARS_MAX} characters')


def _parts(pattern: str, *, greedy: bool) -> list[str]:
    special = {'*': '.*' if greedy else '.*?', '?': '.'}
    return [special.get(part) or literal(part[-1]) for part in _PATTERN_PART.findall(pattern)]


def _trim(value: str, pattern: str, operator: str) -> str:
    """Remove a prefix (#) or a suffix (%): the longest if the operator is doubled, else the shortest."""
    order = 1 if operator[0] == '#' else -1
    found = compiled(''.join(_parts(pattern, greedy=len(operator) == 2)[::order])).match(_valid(value[::order]))
    return value[::order][found.end() :][::order] if found else value


def _replace(value: str, pattern: str, replacement: str, budget: Budget, *, every: bool) -> str:
    parts = []
    at = 0
    for count, found in enumerate(compiled(''.join(_parts(pattern, greedy=True))).finditer(_valid(value))):
        if count and (not every or found.end() == at):
            break
        _check_size(count * len(replacement))
        budget.spend(4 * ENTRY)
        parts += [value[at : found.start()], replacement]
        at = found.end()
    return ''.join(parts) + value[at:]


def _valid(text: str) -> str:
    """The text with a question mark for each byte that is no UTF-8, which RE2 refuses."""
    return text.encode(errors='replace').decode()
