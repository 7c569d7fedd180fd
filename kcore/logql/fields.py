"""Extracts from a log line its text without colours, its level, and the keys of JSON or logfmt.

The dashboard imports `LEVEL_RULES` for the lines that it streams, so its patterns must also be valid in JavaScript.

The level comes from a klog header. Otherwise it comes from a field `level`, `levelname`, `lvl` or `severity`, which may
hold one of pino's numbers, and last from a word near the start of the line.
"""

import contextlib
import re
from collections.abc import Mapping, Sequence
from typing import Any

import orjson

from kcore.logql.model import Labels, label_name

ERROR = '__error__'
NAME_CHARS_MAX = 256
"""The longest name of a nested JSON key, which repeats the names of its parents."""
_NAMES = {
    'trace': 'trace trac trc',
    'debug': 'debug debu dbg',
    'info': 'info inf notice',
    'warn': 'warn warning wrn',
    'error': 'error erro err severe',
    'critical': 'critical crit',
    'fatal': 'fatal fata ftl panic pani emerg',
}
_VALUES = {
    'trace': '10',
    'debug': '20',
    'info': 'i information 30',
    'warn': 'w 40',
    'error': 'e 50',
    'fatal': 'f 60',
}
"""Further levels in a header or a field: the letters of klog, and the numbers of pino and bunyan."""
_FIELD = r'(?:(?:": ?"|="?)(?=[a-z])|": ?(?=[1-6]0\b))([a-z]+|\d+)'
FIELD_BYTES = 1024
"""How far into a log line a level field is searched for."""
WORD_BYTES = 128
"""How far into a log line a word that names a level is searched for."""
_ESCAPES = r'\x1b(?:\[[0-9;:?]*[A-Za-z]|\(B)'
_PATTERNS = (r'^([iwef])\d{4} \d\d:', rf'l(?:evel(?:name)?|vl){_FIELD}', f'severity{_FIELD}')
_DELIMITERS = '[]()<>|:'


def _inverted(names: dict[str, str]) -> dict[str, str]:
    return {word: level for level, words in names.items() for word in words.split()}


LEVEL_RULES = {
    'escapes': _ESCAPES,
    'patterns': _PATTERNS,
    'delimiters': _DELIMITERS,
    'words': _inverted(_NAMES),
    'values': _inverted(_NAMES) | _inverted(_VALUES),
    'fieldChars': FIELD_BYTES,
    'wordChars': WORD_BYTES,
}
_ESCAPE, _KLOG, _LEVEL, _SEVERITY = (re.compile(pattern.encode()) for pattern in (_ESCAPES, *_PATTERNS))
_WORDS = {word.encode(): level for word, level in _inverted(_NAMES).items()}
_LEVELS = _WORDS | {word.encode(): level for word, level in _inverted(_VALUES).items()}
_SPACES = bytes.maketrans(_DELIMITERS.encode(), b' ' * len(_DELIMITERS))
_ESC = 0x1B
_PAIR = re.compile(r'([^\s="]+)(?:=("(?:[^"\\]|\\.)*+"?|\S*))?')


def plain(text: bytes) -> bytes:
    """Remove the terminal's escape sequences for colours and the cursor. No line ends are removed."""
    return _ESCAPE.sub(b'', text) if _ESC in text else text


def level(line: bytes) -> str:
    """Detect the level from a klog header, else from a level field, else from a word near the start."""
    head = plain(line)[:FIELD_BYTES].lower()
    found = _KLOG.match(head) or _LEVEL.search(head) or _SEVERITY.search(head)
    if found:
        return _LEVELS.get(found[1], 'unknown')
    return next(filter(None, map(_WORDS.get, head[:WORD_BYTES].translate(_SPACES).split())), 'unknown')


def logfmt(line: bytes, keys: Mapping[str, str] | None = None) -> Labels:
    """The values of `keys`, by label. By default all values."""
    fields: Labels = {}
    for key, written in _PAIR.findall(line.decode(errors='replace')):
        value = written
        if written.startswith('"'):
            with contextlib.suppress(orjson.JSONDecodeError):  # broken quoting stays as it is written
                value = orjson.loads(written)
        if value:
            fields.setdefault(label_name(key), value)
    return {name: fields.get(label_name(key), '') for name, key in keys.items()} if keys else fields


def json(line: bytes, paths: Mapping[str, Sequence[str | int]] | None = None) -> Labels:
    """The values at `paths`, by label. By default all values outside arrays, with nested keys joined by `_`."""
    try:
        document = orjson.loads(line)
        if isinstance(document, dict):
            return {name: _at(document, path) for name, path in paths.items()} if paths else _flat(document, '')
    except orjson.JSONDecodeError, orjson.JSONEncodeError:
        pass  # reported as a label
    return {ERROR: 'JSONParserErr'}


def _flat(document: dict[str, Any], prefix: str) -> Labels:
    fields: Labels = {}
    for key, value in document.items():
        if len(prefix) + len(key) > NAME_CHARS_MAX:
            continue
        if isinstance(value, dict):
            fields |= _flat(value, f'{prefix}{key}_')
        elif value is not None and not isinstance(value, list):
            fields[label_name(prefix + key)] = _text(value)
    return fields


def _at(value: Any, path: Sequence[str | int]) -> str:
    try:
        for step in path:
            value = value[step]
    except LookupError, TypeError:
        return ''
    return '' if value is None else _text(value)


def _text(value: Any) -> str:
    return value if isinstance(value, str) else orjson.dumps(value).decode()
