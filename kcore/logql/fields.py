"""Extracts the keys of JSON or logfmt from a log line."""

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
_PAIR = re.compile(r'([^\s="]+)(?:=("(?:[^"\\]|\\.)*+"?|\S*))?')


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
