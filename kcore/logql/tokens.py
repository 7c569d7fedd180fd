"""Splits a query into tokens, and reports errors with their position."""

import re
from collections.abc import Callable
from typing import NoReturn

from kcore.logql.model import QueryError
from kcore.regexes import Budget

QUERY_CHARS_MAX = 16_384
"""The length limit of a query. A query beyond it, or beyond one of the limits below, gets 400."""
TOKENS_MAX = 400
NESTING_MAX = 20
REGEXES_MAX = 32
PROGRAM_MAX = 5000
"""Instructions of a compiled regular expression. At worst, each runs once for each byte of text."""
_TOKEN = re.compile(
    r'#.*|(?P<string>"(?:[^"\\]|\\.)*+"|`[^`]*`)|(?P<name>[A-Za-z_][A-Za-z0-9_]*)|(?P<number>[0-9][\w.]*)'
    r'|(?P<symbol>[|!=][=~]|[<>]=|\S)'
)
_ESCAPE = re.compile(r'\\(x[0-7][0-9a-fA-F]|u(?![dD][89a-fA-F])[0-9a-fA-F]{4}|.)')
_ESCAPED = dict(zip('abfnrtv"\\', '\a\b\f\n\r\t\v"\\', strict=True))


class Tokens:
    """The tokens of a query, consumed in order. All methods raise QueryError."""

    def __init__(self, text: str) -> None:
        if len(text) > QUERY_CHARS_MAX:
            raise QueryError(f'the query has {len(text)} characters, the limit is {QUERY_CHARS_MAX}')
        self._text = text
        self._at = 0
        self._depth = 0
        self._regexes = 0
        self._budget = Budget(PROGRAM_MAX)
        self._tokens: list[re.Match[str]] = []
        for token in _TOKEN.finditer(text):
            if token.lastgroup:
                self._tokens.append(token)
            if len(self._tokens) > TOKENS_MAX:
                raise QueryError(f'the query has more than {TOKENS_MAX} tokens')

    def peek(self, ahead: int = 0) -> str:
        """The text of the next token, or of a later one, without consuming it; empty at the end."""
        return self._tokens[self._at + ahead][0] if self._at + ahead < len(self._tokens) else ''

    @property
    def kind(self) -> str | None:
        """The kind of the next token: string, name, number or symbol."""
        return self._tokens[self._at].lastgroup if self.peek() else None

    def accept(self, *choices: str) -> str:
        """Consume the next token if it is one of `choices`. Empty if it is not."""
        token = self.peek()
        if token not in choices:
            return ''
        self._at += 1
        self._depth += (token == '(') - (token == ')')  # noqa: S105 — no secret
        if self._depth > NESTING_MAX:
            raise QueryError(f'the query nests more than {NESTING_MAX} parentheses')
        return token

    def expect(self, *choices: str) -> str:
        return self.accept(*choices) or self.fail(' or '.join(choices))

    def take(self, kind: str) -> str:
        return self.accept(self.peek()) if self.kind == kind else self.fail(f'a {kind}')

    def string(self) -> str:
        if self.kind != 'string':
            self.fail('a string in double quotes or backticks')
        quoted = self.take('string')
        return quoted[1:-1] if quoted[0] == '`' else _ESCAPE.sub(_unescape, quoted[1:-1])

    def regex(self, translate: Callable[[str], str] = str) -> str:
        """Consume a string that is a regular expression. Compiling one takes milliseconds and up to 1 MiB."""
        self._regexes += 1
        if self._regexes > REGEXES_MAX:
            raise QueryError(f'the query has more than {REGEXES_MAX} regular expressions')
        pattern = translate(self.string())
        try:
            self._budget.admit(pattern.encode())
        except ValueError as e:
            raise QueryError(f'error parsing regexp: {e}') from None
        return pattern

    def separated[T](self, item: Callable[[], T], *separators: str) -> list[T]:
        items = [item()]
        while self.accept(*separators):
            items.append(item())
        return items

    def enclosed[T](self, opening: str, item: Callable[[], T], closing: str) -> list[T]:
        """Consume a comma-separated list of items between `opening` and `closing`."""
        self.expect(opening)
        items = [] if self.peek() == closing else self.separated(item, ',')
        self.expect(closing)
        return items

    def fail(self, expected: str) -> NoReturn:
        lines = self._text[: self._tokens[self._at].start() if self.peek() else None].split('\n')
        raise QueryError(
            f'parse error at line {len(lines)}, col {len(lines[-1]) + 1}: '
            f'unexpected {self.peek() or "end of query"}, expecting {expected}'
        )


def _unescape(found: re.Match[str]) -> str:
    if len(found[1]) > 1:
        return chr(int(found[1][1:], 16))
    if found[1] not in _ESCAPED:
        raise QueryError(f'parse error: invalid escape {found[0]}: double the backslash, or quote with backticks')
    return _ESCAPED[found[1]]
