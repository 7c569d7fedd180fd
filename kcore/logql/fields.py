"""Extracts fields from a log line: its level, and the keys of JSON or logfmt."""

from __future__ import annotations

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
    'trace': 'trace trc', 'debug': 'debug dbg', 'info': 'info inf notice', 'warn': 'warn warning wrn',
    'error': 'error err', 'critical': 'critical crit', 'fatal': 'fatal panic emerg',
}  # fmt: skip
_WORDS = {word.encode(): level for level, words in _NAMES.items() for word in words.split()}
_LEVELS = _WORDS | {b'i': 'info', b'w': 'warn', b'e': 'error', b'f': 'fatal', b'information': 'info'}
_KLOG = re.compile(rb'([iwef])\d{4} \d\d:')
_LEVEL, _SEVERITY = (re.compile(key + rb'(?:": ?"|="?)([a-z]+)') for key in (b'l(?:evel|vl)', b'severity'))
_DELIMITERS = bytes.maketrans(b'[]()<>|:', b' ' * 8)
_ESCAPE = re.compile(rb'\x1b\[[0-9;:?]*[A-Za-z]')
_PAIR = re.compile(r'([^\s="]+)(?:=("(?:[^"\\]|\\.)*+"?|\S*))?')


def plain(text: bytes) -> bytes:
    """Without the terminal's escape sequences for colours and the cursor."""
    return _ESCAPE.sub(b'', text)


def level(line: bytes) -> str:
    """A line's level: from a klog header, else a level field in the first 1,024 bytes, else a word in the first 128."""
    head = line[:1024].lower()
    if found := _KLOG.match(head) or _LEVEL.search(head) or _SEVERITY.search(head):
        return _LEVELS.get(found[1], 'unknown')
    return next(filter(None, map(_WORDS.get, head[:128].translate(_DELIMITERS).split())), 'unknown')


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
    except (orjson.JSONDecodeError, orjson.JSONEncodeError):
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
    except (LookupError, TypeError):
        return ''
    return '' if value is None else _text(value)


def _text(value: Any) -> str:
    return value if isinstance(value, str) else orjson.dumps(value).decode()
