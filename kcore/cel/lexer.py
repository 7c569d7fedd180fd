"""The tokens of an expression and the values of its literals. Source: the CEL language definition (lexis)."""

import math
import re
from typing import Any, NamedTuple

from kcore.cel.values import EvalError, int64, uint64

_TOKEN = re.compile(
    r"""(?P<space>(?:\s|//[^\n]*)+)
      | (?P<text>[bB]?(?:[rR](?:"{3}.*?"{3}|'{3}.*?'{3}|"[^"\n\r]*"|'[^'\n\r]*')
          | "{3}(?:[^\\]|\\.)*?"{3} | '{3}(?:[^\\]|\\.)*?'{3} | "(?:[^"\\\n\r]|\\.)*" | '(?:[^'\\\n\r]|\\.)*'))
      | (?P<double>\d*\.\d+(?:[eE][+-]?\d+)?|\d+[eE][+-]?\d+)
      | (?P<uint>(?:0x[0-9a-fA-F]+|\d+)[uU])
      | (?P<int>0x[0-9a-fA-F]+|\d+)
      | (?P<name>`[^`]+`|[A-Za-z_]\w*)
      | (?P<op>&&|\|\||[=!<>]=|[-+*/%!<>?:.,()\[\]{}])""",
    re.VERBOSE | re.DOTALL | re.ASCII,
)
_ESCAPE = re.compile(rb'\\([xX][0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|[0-3][0-7]{2}|.)', re.DOTALL)
_CODE_POINT = re.compile(r'(?<!\\)(?:\\\\)*+\\[uU]')
_SIMPLE_ESCAPES = dict(zip('abfnrtv\\?"\'`', '\a\b\f\n\r\t\v\\?"\'`', strict=True))


class CompileError(ValueError):
    """The text is not a valid expression; the message is for its author."""


def located(source: str, offset: int, why: str) -> str:
    """An error in cel-go's form, with the line and a mark below it."""
    line = source.count('\n', 0, offset)
    column = offset - (source.rfind('\n', 0, offset) + 1)
    shown = source.split('\n')[line].replace('\t', ' ')
    dots = ''.join('.' if c.isascii() else '\N{FULLWIDTH FULL STOP}' for c in shown[:column])
    mark = '^' if shown[column : column + 1].isascii() else '\N{FULLWIDTH CIRCUMFLEX ACCENT}'
    return f'ERROR: <input>:{line + 1}:{column + 1}: {why}\n | {shown}\n | {dots}{mark}'


class Token(NamedTuple):
    kind: str
    text: str
    offset: int


class Tokens:
    """A cursor over the tokens of an expression. Its methods raise CompileError."""

    def __init__(self, source: str, *, strict: bool) -> None:
        self._source = source
        self._strict = strict
        self.nesting = 0
        found = []
        at = 0
        while at < len(source):
            match = _TOKEN.match(source, at)
            if match is None:
                raise self.error(at, f"Syntax error: token recognition error at: '{source[at]}'")
            if match.lastgroup != 'space':
                found.append(Token(str(match.lastgroup), match[0], at))
            at = match.end()
        self._rest = iter([*found, Token('end', '<EOF>', at)])
        self.next = next(self._rest)

    def error(self, offset: int, why: str) -> CompileError:
        return CompileError(located(self._source, offset, why))

    def mismatch(self, wanted: str) -> CompileError:
        return self.error(self.next.offset, f"Syntax error: mismatched input '{self.next.text}' expecting {wanted}")

    def tolerate(self, offset: int, why: str) -> None:
        """Report syntax that a stored expression may have. It is an error only in a new expression."""
        if self._strict:
            raise self.error(offset, why)

    def advance(self) -> Token:
        passed = self.next
        self.next = next(self._rest)
        return passed

    def before_number(self) -> bool:
        """Whether a number follows the next token."""
        return self._source[self.next.offset + len(self.next.text) :].lstrip()[:1].isdigit()

    def take(self, *texts: str) -> Token | None:
        """Consume the next token if it is one of the given ones."""
        return self.advance() if self.next.text in texts else None

    def need(self, text: str) -> None:
        if not self.take(text):
            raise self.mismatch(f"'{text}'")

    def name(self) -> str:
        if self.next.kind != 'name':
            raise self.mismatch('IDENTIFIER')
        if self.next.text[0] == '`':
            self.tolerate(self.next.offset, "unsupported syntax: '`'")
        return self.advance().text.strip('`')

    def literal(self, sign: str = '') -> Any:
        kind, text, offset = self.advance()
        if kind == 'text' and text[0] in 'bB' and text[1] not in 'rR' and _CODE_POINT.search(text):
            self.tolerate(offset, 'unable to unescape string')
        try:
            if kind == 'text':
                return _unquote(text)
            if kind == 'double':
                if math.isinf(float(text)):
                    self.tolerate(offset, 'invalid double literal')
                return float(sign + text)
            number = int(sign + text.rstrip('uU'), 16 if 'x' in text else 10)
            return int64(number) if kind == 'int' else uint64(number)
        except ValueError, OverflowError, KeyError, EvalError:
            raise self.error(offset, f'invalid {kind} literal') from None


def _unquote(text: str) -> str | bytes:
    quoted = text.lstrip('rRbB')
    prefix = text[: -len(quoted)].lower()
    width = 3 if quoted[:3] in {'"""', "'''"} else 1

    def unescape(found: re.Match[bytes]) -> bytes:
        code = found[1].decode()
        if len(code) == 1:
            return _SIMPLE_ESCAPES[code].encode()
        number = int(code, 8) if code[0].isdigit() else int(code[1:], 16)
        return bytes([number]) if 'b' in prefix else chr(number).encode()

    body = quoted[width:-width].encode()
    if 'r' not in prefix:
        body = _ESCAPE.sub(unescape, body)
    return body if 'b' in prefix else body.decode()
