"""JSON as Go reads it, for the bodies that orjson refuses: Go repairs broken text, and has its own words for errors.

Source of texts: encoding/json `scanner.go`.
"""

import re

EXPLAINED_BYTES_MAX = 64 * 1024
"""A syntax error is put in Go's words only within so many bytes, because the scan is slow."""
_END = 'unexpected end of JSON input'
_ESCAPE = re.compile(r'\\(?:ud[89ab]..\\ud[c-f]..|(ud[89a-f][0-9a-f]{2})|.)', re.IGNORECASE)
_SPACE = re.compile(r'[ \t\r\n]*')
_STRING = re.compile(r'"(?:[^"\\\x00-\x1f]|\\["\\/bfnrt]|\\u[0-9a-fA-F]{4})*+(\\u[0-9a-fA-F]*|\\)?')
_NUMBER = re.compile(r'-?(?:(?:0|[1-9][0-9]*)(?:\.(?![0-9])|(?:\.[0-9]+)?(?:[eE][-+]?[0-9]*)?))?')
_LITERALS = {'t': 'true', 'f': 'false', 'n': 'null'}
_AFTER = {'}': 'after object key:value pair', ']': 'after array element'}


def repaired(body: bytes) -> bytes:
    """The body with U+FFFD in place of each byte that is not UTF-8, and of each unpaired surrogate."""
    text = body.decode(errors='surrogateescape').translate(dict.fromkeys(range(0xDC80, 0xDD00), 0xFFFD))
    return _ESCAPE.sub(lambda found: '\ufffd' if found[1] else found[0], text).encode()


def syntax_error(body: bytes) -> str:
    """Go's message for the body's JSON syntax error; empty if the body has none, or is too long."""
    try:
        if len(body) <= EXPLAINED_BYTES_MAX:
            _Scanner(body.decode('latin-1')).document()
    except ValueError as error:
        return str(error)
    return ''


class _Scanner:
    """Finds the first JSON syntax error as Go's scanner does. Its methods raise ValueError."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._at = 0

    def document(self) -> None:
        closers: list[str] = []
        while True:
            closer = {'{': '}', '[': ']'}.get(self._peek())
            if closer is None:
                self._scalar()
            else:
                self._at += 1
                if not self._takes(closer):
                    closers.append(closer)
                    self._key(closer)
                    continue
            while closers and self._takes(closers[-1]):
                closers.pop()
            if not closers:
                break
            if not self._takes(','):
                raise self._error(_AFTER[closers[-1]])
            self._key(closers[-1])
        if self._peek():
            raise self._error('after top-level value')

    def _key(self, closer: str) -> None:
        if closer == '}':
            if self._peek() != '"':
                raise self._error('looking for beginning of object key string')
            self._scalar()
            if not self._takes(':'):
                raise self._error('after object key')

    def _scalar(self) -> None:
        first = self._peek()
        if first == '"':
            escape = self._match(_STRING)[1]
            if escape or not self._text.startswith('"', self._at):
                hexadecimal = 'in \\u hexadecimal character escape'
                raise self._error({None: 'in string literal', '\\': 'in string escape code'}.get(escape, hexadecimal))
            self._at += 1
        elif first in _LITERALS:
            word = _LITERALS[first]
            for letter in word:
                if not self._text.startswith(letter, self._at):
                    raise self._error(f"in literal {word} (expecting '{letter}')")
                self._at += 1
        else:
            number = self._match(_NUMBER)[0]
            if not number:
                raise self._error('looking for beginning of value')
            if number == '-':
                raise self._error('in numeric literal')
            if not number[-1].isdigit():
                place = 'after decimal point in' if number[-1] == '.' else 'in exponent of'
                raise self._error(f'{place} numeric literal')

    def _match(self, pattern: re.Pattern[str]) -> re.Match[str]:
        found = pattern.match(self._text, self._at)
        assert found is not None
        self._at = found.end()
        return found

    def _peek(self) -> str:
        self._match(_SPACE)
        return self._text[self._at : self._at + 1]

    def _takes(self, mark: str) -> bool:
        found = self._peek() == mark
        self._at += found
        return found

    def _error(self, where: str) -> ValueError:
        letter = self._text[self._at : self._at + 1]
        shown = "\\'" if letter == "'" else repr(letter)[1:-1]
        return ValueError(f"invalid character '{shown}' {where}" if letter else _END)
