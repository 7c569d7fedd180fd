"""Keeps text that a pod or another user wrote from rewriting the user's screen.

A command escapes all text that it prints, so that no message has to think of it. Its own colours, and the formats that
stay raw in kubectl, are printed inside `raw()`. Bytes that go to a stream's `buffer`, such as logs, are not touched.
"""

import io
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TextIO

# kubectl escapes only ESC and CR. The others get JSON's form, in which a printed document keeps its meaning.
_ESCAPES = {code: f'\\u{code:04x}' for code in (*range(0x09), *range(0x0B, 0x20), *range(0x7F, 0xA0))}
_ESCAPES |= {0x1B: '^[', 0x0D: '\\r'}
_is_raw = ContextVar('is_raw', default=False)


def for_terminal(text: str) -> str:
    """Spell out all control characters apart from tabs and line feeds."""
    return text.translate(_ESCAPES)


class EscapingStream(io.TextIOWrapper):
    def write(self, text: str, /) -> int:
        super().write(text if _is_raw.get() else str.translate(text, _ESCAPES))  # click expects TypeError for bytes
        return len(text)


def escape_output() -> None:
    """From now on, escape the text that is written to standard output or standard error."""
    sys.stdout = _escaping(sys.stdout)
    sys.stderr = _escaping(sys.stderr)


@contextmanager
def raw() -> Iterator[None]:
    """Print control characters as they are."""
    token = _is_raw.set(True)
    try:
        yield
    finally:
        _is_raw.reset(token)


def _escaping(stream: TextIO) -> TextIO:
    if not isinstance(stream, io.TextIOWrapper):  # None, if the descriptor is closed
        return stream
    return EscapingStream(stream.detach(), stream.encoding, stream.errors, line_buffering=stream.line_buffering)
