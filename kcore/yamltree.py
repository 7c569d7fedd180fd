"""JSON-like values from YAML, put together from the parser's events: no recursion, and a bound on each step.

PyYAML's own composer is recursive C, which a deeply nested text brings down together with the process, and its
constructors take half a minute for some megabytes. Source of the rules and of the texts of errors: sigs.k8s.io/yaml.
"""

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import yaml

from kcore.effort import spend

DEPTH_MAX = 254
"""The deepest nesting of lists and maps. orjson writes no deeper one."""
ALIASED_MAX = 400_000
"""The weight that aliases may add to a stream, beyond ten times the weight of what it spells out."""
_TEXT_PER_WEIGHT = 64
"""Each value weighs 1, and a text weighs 1 more for this many characters."""
_WEIGHT_EFFORT = 8
"""What the reader's caller will spend on a weight of 1, in the unit of `kcore.effort`."""
MERGE = object()
"""The value of the plain scalar `<<`."""


class Refused(yaml.MarkedYAMLError):
    """Well-formed YAML that has no value, or one beyond a limit."""

    def __init__(self, problem: str, event: yaml.Event, *, in_go: str = '') -> None:
        super().__init__(problem=problem, problem_mark=event.start_mark)  # type: ignore[arg-type]  # libyaml's mark
        self.in_go = in_go or f'yaml: line {line_of(event)}: {problem}'
        """The error as Kubernetes words it."""


class Repetition(NamedTuple):
    key: str
    first_line: int
    event: yaml.Event


class Document(NamedTuple):
    value: Any
    repetitions: list[Repetition]
    """The keys that a map has more than once. Their last value counts."""
    start: yaml.Event


class _Item(NamedTuple):
    """A completely parsed YAML value. Its count of values, weight and depth are measured with all aliases expanded."""

    value: Any
    values: int = 1
    weight: int = 1
    depth: int = 0


@dataclass(slots=True)
class _Open:
    """A list or map that is being read."""

    value: list[Any] | dict[str, Any]
    anchor: str | None
    values: int = 1
    weight: int = 1
    depth: int = 1
    key: Any = None
    """The key of a map that waits for its value."""
    lines: dict[str, int] = field(default_factory=dict)
    """The line of each key that the map spells out."""


def line_of(event: yaml.Event) -> int:
    return event.start_mark.line + 1 if event.start_mark else 0


def _too_deep(event: yaml.Event) -> Refused:
    problem = f'is nested too deeply: the limit is {DEPTH_MAX} levels'
    return Refused(problem, event, in_go=f'yaml: exceeded max depth of {DEPTH_MAX}')


def _events(text: bytes | str) -> Iterator[yaml.Event]:
    try:
        yield from yaml.parse(text, Loader=yaml.CSafeLoader)
    except yaml.MarkedYAMLError as e:
        # The scanner of PyYAML 6.0.5 has a limit of 1,000 levels. It reads ahead, so that can come before ours.
        if e.problem == 'exceeded maximum nesting depth':
            raise _too_deep(yaml.Event(e.problem_mark)) from e
        raise


class Reader:
    """Builds JSON-like values from one YAML stream.

    scalar:           gives the value of a scalar, or MERGE. It raises Refused.
    values_max:       the most values that one document may have.
    merges_override:  whether `<<` replaces the keys before it, as in Kubernetes' library and against YAML's rules.
    """

    def __init__(
        self, scalar: Callable[[yaml.ScalarEvent], Any], *, values_max: int | None = None, merges_override: bool = True
    ) -> None:
        self._scalar = scalar
        self._values_max = values_max
        self._merges_override = merges_override
        self._values = 1
        """The values of the current document so far, also in lists and maps that have not ended."""
        self._alias_budget = ALIASED_MAX
        self._open: list[_Open] = []
        self._anchors: dict[str, _Item | None] = {}
        """The value of each anchor; None while that value is still being read."""
        self._repetitions: list[Repetition] = []

    def documents(self, text: bytes | str) -> Iterator[Document]:
        """Yield each document as soon as it has ended. Raises yaml.YAMLError, UnicodeError."""
        events = _events(text)
        for event in events:
            if isinstance(event, yaml.DocumentStartEvent):
                self._values = 1
                self._anchors = {}
                self._repetitions = []
                value = self._root(events)
                next(events)  # the parser refuses what follows the value before it reports the end of the document
                yield Document(value, self._repetitions, event)

    def _root(self, events: Iterator[yaml.Event]) -> Any:
        while True:
            event = next(events)
            if isinstance(event, yaml.ScalarEvent):
                item = self._of_scalar(event)
            elif isinstance(event, yaml.CollectionStartEvent):
                self._start(event)
                continue
            elif isinstance(event, yaml.AliasEvent):
                item = self._of_alias(event)
            else:
                item = self._end()
            if not self._open:
                return item.value
            self._put(item, event)

    def _of_scalar(self, event: yaml.ScalarEvent) -> _Item:
        value = self._scalar(event)
        if value is MERGE and not self._awaits_key():
            value = event.value
        item = _Item(value, 1, 1 + len(event.value) // _TEXT_PER_WEIGHT)
        self._alias_budget += 10 * item.weight
        if event.anchor:
            self._anchors[event.anchor] = item._replace(value=event.value) if value is MERGE else item
        return item

    def _awaits_key(self) -> bool:
        return bool(self._open) and isinstance(self._open[-1].value, dict) and self._open[-1].key is None

    def _of_alias(self, event: yaml.AliasEvent) -> _Item:
        item = self._anchors.get(event.anchor or '')
        if item is None:
            name = f"anchor '{event.anchor}'"
            problem = f'{name} value contains itself' if event.anchor in self._anchors else f'unknown {name} referenced'
            raise Refused(problem, event, in_go=f'yaml: {problem}')
        spend(_WEIGHT_EFFORT * item.weight)
        self._alias_budget -= item.weight
        if self._alias_budget < 0:
            problem = 'document contains excessive aliasing'
            raise Refused(problem, event, in_go=f'yaml: {problem}')
        self._check_depth(item.depth, event)
        return item

    def _check_depth(self, added: int, event: yaml.Event) -> None:
        if len(self._open) + added > DEPTH_MAX:
            raise _too_deep(event)

    def _start(self, event: yaml.CollectionStartEvent) -> None:
        self._check_depth(1, event)
        if event.anchor:
            self._anchors[event.anchor] = None
        self._open.append(_Open([] if isinstance(event, yaml.SequenceStartEvent) else {}, event.anchor))

    def _end(self) -> _Item:
        done = self._open.pop()
        item = _Item(done.value, done.values, done.weight, done.depth)
        if done.anchor:
            self._anchors[done.anchor] = item
        return item

    def _put(self, item: _Item, event: yaml.Event) -> None:
        above = self._open[-1]
        above.values += item.values
        above.weight += item.weight
        above.depth = max(above.depth, item.depth + 1)
        self._values += 1 if isinstance(event, yaml.CollectionEndEvent) else item.values
        if self._values_max is not None and self._values > self._values_max:
            problem = f'document contains excessive aliasing, or too many values: YAML may have {self._values_max}'
            raise Refused(problem, event, in_go=f'yaml: {problem}')
        if isinstance(above.value, list):
            above.value.append(item.value)
            return
        if above.key is None:
            above.key = self._key(item.value, above, event)
            return
        if above.key is MERGE:
            above.value.update(self._merged(item.value, above, event))
        else:
            above.value[above.key] = item.value
        above.key = None

    def _key(self, value: Any, above: _Open, event: yaml.Event) -> Any:
        if value is MERGE:
            return MERGE
        if value is None:
            raise Refused('a key must not be null', event, in_go='unsupported map key of type: %!s(<nil>), key: <nil>')
        if isinstance(value, dict | list):
            raise Refused('a key must be a scalar', event)
        key = value if isinstance(value, str) else json.dumps(value)  # else 1 and true collide
        if key in above.lines:
            self._repetitions.append(Repetition(key, above.lines[key], event))
        else:
            above.lines[key] = line_of(event)
        return key

    def _merged(self, value: Any, above: _Open, event: yaml.Event) -> dict[str, Any]:
        """The entries that `<<` adds. Of several maps, the first one wins."""
        maps = value if isinstance(value, list) else [value]
        if not all(isinstance(one, dict) for one in maps):
            raise Refused('map merge requires map or sequence of maps as the value', event)
        entries = {key: entry for one in reversed(maps) for key, entry in one.items()}
        if self._merges_override:
            return entries
        return {key: entry for key, entry in entries.items() if key not in above.lines}
