"""A cursor into an object under validation. It knows its path and its stored value, and collects the errors.

Reading never fails: an absent field has the value None, and so have its children. Paths are built only for errors.
"""

from collections.abc import Container, Iterable, Iterator, Sequence
from decimal import Decimal
from typing import Any

from kapi.errors import Tally
from kapi.kinds.compare import differences
from kapi.registry import broken
from kapi.registry.strategy import Invalid
from kcore.features.gates import Gates
from kcore.meta import names
from kcore.meta.objects import Obj
from kcore.meta.quantity import parse

IMMUTABLE = 'field is immutable'
NOT_NEGATIVE = 'must be greater than or equal to 0'
POSITIVE = 'must be greater than zero'
INT32_MAX = 2**31 - 1
_blank = object.__new__
"""Creates a cursor without `__init__`, which would double the cost of the two methods that make most cursors."""


class Field:
    """A cursor on one field, used as in `spec['replicas'].at_least(0)`.

    It is true when its value is, and iteration yields the items of a list.
    """

    __slots__ = ('key', 'parent', 'value')

    def __init__(self, value: Any, parent: Field, key: Any) -> None:
        self.value = value
        self.parent = parent
        self.key = key

    # — reading —

    def __getitem__(self, key: str) -> Field:
        child = _blank(Field)
        child.value = self.value.get(key) if self.value else None
        child.parent = self
        child.key = key
        return child

    def __iter__(self) -> Iterator[Field]:
        items: list[Field] = []
        for value in self.value or ():
            item = _blank(Field)
            item.value = value
            item.parent = self
            item.key = len(items)
            items.append(item)
        return iter(items)

    def __len__(self) -> int:
        return len(self.value or ())

    def __bool__(self) -> bool:
        return bool(self.value)

    def __contains__(self, key: object) -> bool:
        return bool(self.value) and key in self.value

    def get(self, key: str) -> Any:
        """The plain value of a child."""
        return self.value.get(key) if self.value else None

    def present(self, *keys: str) -> Sequence[Field]:
        """The named children that are set, even to a zero value."""
        value = self.value
        if not value or value.keys().isdisjoint(keys):
            return ()
        return [self[key] for key in keys if value.get(key) is not None]

    def filled(self, *keys: str) -> Sequence[Field]:
        """The named children that are neither absent nor zero."""
        value = self.value
        return [self[key] for key in keys if value.get(key)] if value else ()

    def each(self, *keys: str) -> Sequence[Field]:
        """The items of the named lists."""
        items: list[Field] = []
        for key in keys if self.value else ():
            if self.value.get(key):
                items += iter(self[key])
        return items

    def entry(self, key: str) -> Field:
        return MapEntry(self.get(key), self, key)

    def entries(self) -> Sequence[Field]:
        return [MapEntry(value, self, key) for key, value in self.value.items()] if self.value else ()

    def holding(self, value: Any) -> Field:
        """A cursor with the same path and another value, to check a part of a text or the key of an entry."""
        return type(self)(value, self.parent, self.key)

    def named(self, key: str | int) -> Field:
        """A cursor with the same value under another key, for fields that upstream's errors misname."""
        return Field(self.value, self.parent, key)

    def at(self, path: str) -> Field:
        """A cursor with the same value at another path from the root."""
        above = self.parent
        while not isinstance(above, Root):
            above = above.parent
        return Field(self.value, above, path)

    @property
    def given(self) -> bool:
        return self.value is not None

    @property
    def text(self) -> str:
        return self.value or ''

    @property
    def number(self) -> int:
        return self.value or 0

    @property
    def amount(self) -> Decimal:
        return parse(self.value or 0)

    @property
    def path(self) -> str:
        above = self.parent.path
        if isinstance(self.key, int):
            return f'{above}[{self.key}]'
        return f'{above}.{self.key}' if above else self.key

    @property
    def old(self) -> Any:
        """The value at this path in the stored object."""
        above = self.parent.old
        if isinstance(above, list):
            return above[self.key] if self.key < len(above) else None
        return above.get(self.key) if above else None

    @property
    def gates(self) -> Gates:
        """The gates of the cluster that checks the object."""
        return self.parent.gates

    @property
    def stored(self) -> Field:
        """A cursor into the stored value."""
        return self.holding(self.old)

    @property
    def changed(self) -> bool:
        return bool(differences(self.old, self.value))

    # — reporting —

    def report(self, error: Invalid) -> None:
        self.parent.report(error)

    @property
    def reported(self) -> int:
        """The number of errors in the whole object so far."""
        return self.parent.reported

    def required(self, detail: str = '') -> None:
        self.report(broken.required(self.path, detail))

    def invalid(self, detail: str) -> None:
        self.report(broken.invalid(self.path, '' if self.value is None else self.value, detail))

    def wrong(self, detail: str) -> None:
        """Report the field as invalid, without showing its value."""
        self.report(Invalid(self.path, f'Invalid value: {detail}'))

    def forbidden(self, detail: str) -> None:
        self.report(broken.forbidden(self.path, detail))

    def unsupported(self, *supported: str) -> None:
        self.report(broken.not_supported(self.path, self.value or '', supported))

    def internal_error(self, detail: str) -> None:
        self.report(Invalid(self.path, f'Internal error: {detail}', 'InternalError'))

    def duplicate(self) -> None:
        self.report(broken.duplicate(self.path, self.value))

    def not_found(self) -> None:
        self.report(broken.not_found(self.path, self.text))

    def too_long(self, limit: int) -> None:
        self.report(broken.too_long(self.path, limit))

    def warn(self, text: str) -> None:
        self.report(Invalid(self.path, text))

    # — checking —

    def require(self, detail: str = '') -> bool:
        """Report an error if the field is empty. Returns whether it is filled."""
        if not self.value:
            self.required(detail)
        return bool(self.value)

    def forbid(self, detail: str) -> None:
        if self.value is not None:
            self.forbidden(detail)

    def matches(self, check: names.NameCheck) -> None:
        """Report the complaints of `check` about the text. An absent text is checked as the empty one."""
        for complaint in check(self.value or ''):
            self.invalid(complaint)

    def name(self, check: names.NameCheck = names.dns_subdomain) -> None:
        """Require a text that passes `check`."""
        if self.value:
            self.matches(check)
        else:
            self.required()

    def optional(self, check: names.NameCheck = names.dns_subdomain) -> None:
        """Check the text's format, unless it is absent or empty."""
        if self.value:
            self.matches(check)

    def if_set(self, check: names.NameCheck = names.dns_subdomain) -> None:
        """Check the text's format, unless it is absent. An empty text is checked too."""
        if self.value is not None:
            self.matches(check)

    def one_of(self, *supported: str) -> None:
        """Require one of the given values, unless the field is absent."""
        if self.value is not None and self.value not in supported:
            self.unsupported(*supported)

    def choice(self, *supported: str) -> None:
        """Require one of the given values."""
        if self.value not in supported and self.require():
            self.unsupported(*supported)

    def exactly(self, *supported: str) -> None:
        """Require one of the given values, and report an empty field as unsupported rather than as missing."""
        if self.value not in supported:
            self.unsupported(*supported)

    def has_name(self, key: str, check: names.NameCheck) -> None:
        """Do `self[key].name(check)`. Like the other `has` methods, this makes a cursor only for an error."""
        text = self.value.get(key) if self.value else None
        if not text or check(text):
            self[key].name(check)

    def has_choice(self, key: str, supported: Sequence[str]) -> None:
        if not self.value or self.value.get(key) not in supported:
            self[key].choice(*supported)

    def has(self, key: str) -> None:
        if not self.value or not self.value.get(key):
            self[key].required()

    def at_least(self, low: int, detail: str = '') -> None:
        if self.value is not None and self.value < low:
            self.invalid(detail or f'must be greater than or equal to {low}')

    def at_most(self, high: int, detail: str = '') -> None:
        if self.value is not None and self.value > high:
            self.invalid(detail or f'must be less than or equal to {high}')

    def between(self, low: int, high: int, detail: str = '') -> None:
        if self.value is not None and not low <= self.value <= high:
            self.invalid(detail or f'must be between {low} and {high}, inclusive')

    def positive(self, detail: str = POSITIVE) -> None:
        """Require a number of at least 1. An absent number counts as zero."""
        self.holding(self.number).at_least(1, detail)

    def not_negative(self, *keys: str) -> None:
        for key in keys if self.value else ():
            if (self.value.get(key) or 0) < 0:
                self[key].at_least(0)

    def port(self) -> None:
        """Require a valid port, by number or by name."""
        if isinstance(self.value, str):
            self.matches(names.port_name)
        elif not 0 < self.number < 2**16:
            self.holding(self.number).invalid(names.PORT_RANGE)

    def max_items(self, limit: int) -> None:
        if len(self) > limit:
            self.report(broken.too_many(self.path, len(self), limit))

    def max_bytes(self, limit: int) -> None:
        """Limit the size of a text, or of the keys and values of a map together."""
        parts = (*self.value, *self.value.values()) if isinstance(self.value, dict) else (self.text,)
        if sum(len(part.encode()) for part in parts) > limit:
            self.too_long(limit)

    def immutable(self, *keys: str) -> None:
        for key in keys:
            if self[key].changed:
                self[key].invalid(IMMUTABLE)


class MapEntry(Field):
    """A cursor on an entry of a map, whose path is written as in `limits[cpu]`."""

    __slots__ = ()

    @property
    def path(self) -> str:
        return f'{self.parent.path}[{self.key}]'


class Root(Field):
    """The cursor on the whole object."""

    __slots__ = ('_gates', '_old', 'errors')

    def __init__(self, value: Obj, old: Obj | None = None, gates: Gates | None = None) -> None:
        """Start the validation of `value` against the stored `old`. `gates` is needed if any check asks for a gate."""
        self.value = value
        self._old = old
        self._gates = gates
        self.errors: list[Invalid] = []

    @property
    def path(self) -> str:
        return ''

    @property
    def old(self) -> Any:
        return self._old

    @property
    def gates(self) -> Gates:
        assert self._gates is not None, 'a check asks for a gate, but its Root was given none'
        return self._gates

    def report(self, error: Invalid) -> None:
        self.errors.append(error)

    @property
    def reported(self) -> int:
        return len(self.errors)


class Enough(Exception):
    """Ends the checks of an object that has enough errors for a 422."""


class BoundedRoot(Root):
    """A root that raises Enough. Errors that are `tolerated` do not count towards that."""

    __slots__ = ('_tally', '_tolerated')

    def __init__(self, value: Obj, old: Obj | None, gates: Gates, tolerated: Container[Invalid] = ()) -> None:
        Root.__init__(self, value, old, gates)
        self._tolerated = tolerated
        self._tally: Tally | None = None

    def report(self, error: Invalid) -> None:
        self.errors.append(error)
        self._tally = self._tally or Tally()
        if error not in self._tolerated and self._tally.is_last(error):
            raise Enough


def repeated(fields: Iterable[Field], *keys: str) -> Iterator[Field]:
    """The fields that equal an earlier one: in their value, or in the children `keys`."""
    seen = set()
    for field in fields:
        identity = tuple([field.get(key) or None for key in keys]) if keys else field.value
        if identity in seen:
            yield field
        seen.add(identity)


def repeats(items: Sequence[Obj], key: str) -> bool:
    """Whether two of the plain `items` have the same value at `key`. Unlike `repeated`, this needs no cursors."""
    return len(items) > 1 and len({item.get(key) or None for item in items}) < len(items)


def unique(items: Iterable[Field], key: str = '') -> None:
    """Report each repeated item of a list as a duplicate, or each repetition of the items' non-empty field `key`."""
    if isinstance(items, (Field, tuple)) and len(items) < 2:
        return
    for field in repeated([item[key] for item in items if item.get(key)] if key else items):
        field.duplicate()
