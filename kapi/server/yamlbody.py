"""YAML of a request as JSON-like values, put together from the parser's events: no recursion, and a bound on each step.

PyYAML's own composer is recursive C, which a deeply nested body brings down together with the process, and its
constructors take half a minute for the megabytes that a body may have.
Scalars follow Go's grammar (`kcore.goyaml`). Texts of errors: sigs.k8s.io/yaml.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import yaml

from kapi.schemas.decode import MAX_DEPTH
from kcore.goyaml import TAG, TEXT, scalar, tag_of

NODES_MAX = 100_000
"""Values of a document with its aliases written out. JSON has no such limit."""

_MERGE = f'{TAG}merge'
_SCALAR_TAGS = {f'{TAG}{name}' for name in ('binary', 'bool', 'float', 'int', 'merge', 'null')}
"""The tags that give a scalar a type. Go takes a scalar with any other tag for text."""
_NOT_NUMBERS = dict.fromkeys(('.nan', '.NaN', '.NAN'), 'NaN') | {
    f'{sign}.{word}': f'{sign or "+"}Inf' for sign in ('', '+', '-') for word in ('inf', 'Inf', 'INF')
}


class NotYaml(ValueError):
    """The body is not valid YAML; the text says where and why."""


@dataclass(slots=True)
class _Open:
    """A list or map that is being read."""

    value: list[Any] | dict[Any, Any]
    anchor: str | None
    nodes: int = 1
    depth: int = 1
    """The nesting depth of the collection so far, itself included."""
    key: Any = None
    keyed: bool = False
    """Whether a map has read `key` and waits for its value."""
    merges: bool = False
    """The key is `<<`."""
    merged: list[dict[Any, Any]] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class _Closed:
    value: Any
    nodes: int
    depth: int


class _Document:
    """One YAML document while it is being read."""

    def __init__(self) -> None:
        self.root: Any = None
        self.repeated: list[str] = []
        self._open: list[_Open] = []
        self._anchors: dict[str, _Closed | None] = {}
        """The value of each anchor; None while that value is still being read."""

    def take(self, event: yaml.Event) -> None:
        if isinstance(event, yaml.ScalarEvent):
            self._scalar(event)
        elif isinstance(event, yaml.SequenceStartEvent | yaml.MappingStartEvent):
            self._start(event)
        elif isinstance(event, yaml.SequenceEndEvent | yaml.MappingEndEvent):
            self._end(event)
        elif isinstance(event, yaml.AliasEvent):
            found = self._anchors.get(event.anchor or '')
            if found is None:
                name = f"anchor '{event.anchor}'"
                known = event.anchor in self._anchors
                raise NotYaml(f'yaml: {name} value contains itself' if known else f'yaml: unknown {name} referenced')
            self._put(found, event)

    def _scalar(self, event: yaml.ScalarEvent) -> None:
        text: str = event.value
        tag = event.tag
        if tag in {None, '!'}:
            tag = tag_of(text) if event.implicit[0] else TEXT
            if event.implicit[0] and text in _NOT_NUMBERS:
                raise NotYaml(f'json: unsupported value: {_NOT_NUMBERS[text]}')
        elif tag not in _SCALAR_TAGS:
            tag = TEXT
        above = self._open[-1] if self._open else None
        if tag == _MERGE and above is not None and isinstance(above.value, dict) and not above.keyed:
            above.keyed = above.merges = True
            return
        closed = _Closed(text if tag == TEXT else _made(tag, text, event), 1, 1)
        if event.anchor:
            self._anchors[event.anchor] = closed
        self._put(closed, event)

    def _start(self, event: yaml.CollectionStartEvent) -> None:
        if len(self._open) >= MAX_DEPTH:
            raise NotYaml(f'yaml: exceeded max depth of {MAX_DEPTH}')
        value: list[Any] | dict[Any, Any] = [] if isinstance(event, yaml.SequenceStartEvent) else {}
        if event.anchor:
            self._anchors[event.anchor] = None
        self._open.append(_Open(value, event.anchor))

    def _end(self, event: yaml.CollectionEndEvent) -> None:
        done = self._open.pop()
        if isinstance(done.value, dict):
            for other in done.merged:
                for key, value in other.items():
                    done.value.setdefault(key, value)
        closed = _Closed(done.value, done.nodes, done.depth)
        if done.anchor:
            self._anchors[done.anchor] = closed
        self._put(closed, event)

    def _put(self, item: _Closed, event: yaml.Event) -> None:
        if not self._open:
            self.root = item.value
            return
        above = self._open[-1]
        above.nodes += item.nodes
        above.depth = max(above.depth, item.depth + 1)
        if above.nodes > NODES_MAX:
            raise NotYaml(f'yaml: document contains excessive aliasing, or too many values: YAML may have {NODES_MAX}')
        if len(self._open) + item.depth > MAX_DEPTH + 1:
            raise NotYaml(f'yaml: exceeded max depth of {MAX_DEPTH}')
        if isinstance(above.value, list):
            above.value.append(item.value)
        elif above.keyed:
            self._entry(above, item.value, event)
        else:
            if item.value is None:
                raise NotYaml('unsupported map key of type: %!s(<nil>), key: <nil>')
            if isinstance(item.value, dict | list):
                raise NotYaml(f'yaml: {_line(event)}: a key must be a scalar')
            key = item.value if isinstance(item.value, str) else json.dumps(item.value)  # else 1 and true collide
            if key in above.value:
                self.repeated.append(f'{_line(event)}: key "{key}" already set in map')
            above.key, above.keyed = key, True

    def _entry(self, above: _Open, value: Any, event: yaml.Event) -> None:
        assert isinstance(above.value, dict)
        above.keyed = False
        if not above.merges:
            above.value[above.key] = value
            return
        above.merges = False
        given = value if isinstance(value, list) else [value]
        if not all(isinstance(v, dict) for v in given):
            raise NotYaml(f'yaml: {_line(event)}: map merge requires map or sequence of maps as the value')
        above.merged += given


def _made(tag: str, text: str, event: yaml.Event) -> Any:
    try:
        return scalar(tag, text)
    except ValueError as e:
        raise NotYaml(f'yaml: {_line(event)}: {e}') from None


def _line(event: yaml.Event) -> str:
    return f'line {event.start_mark.line + 1 if event.start_mark else 0}'


def read(data: bytes) -> tuple[Any, list[str]]:
    """The value of the first YAML document, and a line for each repeated key. Go reads no further. Raises NotYaml."""
    document = _Document()
    for event in _events(data):
        if isinstance(event, yaml.DocumentEndEvent):
            break
        document.take(event)
    return document.root, document.repeated


def _events(data: bytes) -> Iterator[yaml.Event]:
    try:
        yield from yaml.parse(data, Loader=yaml.CSafeLoader)
    except yaml.MarkedYAMLError as e:
        # Go counts lines from 0, adds 1 only for an error of the scanner, and does not name line 0.
        line = e.problem_mark.line if e.problem_mark else 0
        place = f'line {line + isinstance(e, yaml.scanner.ScannerError)}: ' if line else ''
        raise NotYaml(f'yaml: {place}{e.problem}') from None
    except (yaml.YAMLError, UnicodeError) as e:
        raise NotYaml(f'yaml: {" ".join(str(e).split())}') from None
