"""The text of a log line without its colours, and the line's level.

The dashboard imports `RULE` for the lines that it streams, so the patterns must also be valid in JavaScript.
"""

from __future__ import annotations

import re

_NAMES = {
    'trace': 'trace trac trc', 'debug': 'debug debu dbg', 'info': 'info inf notice', 'warn': 'warn warning wrn',
    'error': 'error erro err severe', 'critical': 'critical crit', 'fatal': 'fatal fata ftl panic pani emerg',
}  # fmt: skip
_VALUES = {
    'trace': '10', 'debug': '20', 'info': 'i information 30', 'warn': 'w 40', 'error': 'e 50', 'fatal': 'f 60',
}  # fmt: skip
"""Further levels in a header or a field: the letters of klog, and the numbers of pino and bunyan."""
_FIELD = r'(?:(?:": ?"|="?)(?=[a-z])|": ?(?=[1-6]0\b))([a-z]+|\d+)'
FIELD_BYTES, WORD_BYTES = 1024, 128
"""How far into a line a field and a word are searched for."""
_ESCAPES = r'\x1b(?:\[[0-9;:?]*[A-Za-z]|\(B)'
_PATTERNS = (r'^([iwef])\d{4} \d\d:', rf'l(?:evel(?:name)?|vl){_FIELD}', f'severity{_FIELD}')
_DELIMITERS = '[]()<>|:'


def _inverted(names: dict[str, str]) -> dict[str, str]:
    return {word: level for level, words in names.items() for word in words.split()}


RULE = {
    'escapes': _ESCAPES, 'patterns': _PATTERNS, 'delimiters': _DELIMITERS, 'words': _inverted(_NAMES),
    'values': _inverted(_NAMES) | _inverted(_VALUES), 'fieldChars': FIELD_BYTES, 'wordChars': WORD_BYTES,
}  # fmt: skip
_ESCAPE, _KLOG, _LEVEL, _SEVERITY = (re.compile(pattern.encode()) for pattern in (_ESCAPES, *_PATTERNS))
_WORDS = {word.encode(): level for word, level in _inverted(_NAMES).items()}
_LEVELS = _WORDS | {word.encode(): level for word, level in _inverted(_VALUES).items()}
_SPACES = bytes.maketrans(_DELIMITERS.encode(), b' ' * len(_DELIMITERS))
_ESC = 0x1B


def plain(text: bytes) -> bytes:
    """Remove the terminal's escape sequences for colours and the cursor. No line ends are removed."""
    return _ESCAPE.sub(b'', text) if _ESC in text else text


def level(line: bytes) -> str:
    """Detect the level from a klog header, else from a level field, else from a word near the start."""
    head = plain(line)[:FIELD_BYTES].lower()
    if found := _KLOG.match(head) or _LEVEL.search(head) or _SEVERITY.search(head):
        return _LEVELS.get(found[1], 'unknown')
    return next(filter(None, map(_WORDS.get, head[:WORD_BYTES].translate(_SPACES).split())), 'unknown')
