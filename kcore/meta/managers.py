"""The entries of `metadata.managedFields`: a manager, the time of its last change, and the fields that it owns.

Source: apimachinery/pkg/util/managedfields/internal/managedfields.go.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Literal

from kcore.meta.fieldsets import Path, Tree, contains, decode, encode, is_set, subtract, union
from kcore.meta.objects import Obj


@dataclass(frozen=True, slots=True)
class Manager:
    """A field manager: its name, operation and API version. Each distinct one has its own entry."""

    name: str
    operation: Literal['Apply', 'Update']
    api_version: str
    subresource: str = ''

    def identity(self) -> tuple[str, ...]:
        """The key that tells managers apart.

        A manager that applies in a new API version keeps what it applied in an old one.

        Source: managedfields.go, BuildManagerIdentifier.
        """
        version = '' if self.operation == 'Apply' else self.api_version
        return self.name, self.operation, version, self.subresource


_recent_manager = lru_cache(maxsize=1024)(Manager)


def manager(name: str, operation: Literal['Apply', 'Update'], api_version: str, subresource: str) -> Manager:
    """A `Manager`, shared unless its texts are long. A cluster has few managers, and every write names several."""
    short = len(name) + len(api_version) + len(subresource) <= 512
    return (_recent_manager if short else Manager)(name, operation, api_version, subresource)


class Owned:
    """One entry of managedFields. Writes use `gain` and `lose`, which do not take its FieldsV1 apart into paths."""

    __slots__ = ('_fields', '_paths', 'manager', 'time')

    def __init__(self, manager: Manager, paths: set[Path] | None = None, time: str = '', *, fields: Any = None) -> None:
        self.manager = manager
        self.time = time
        self._paths = paths
        self._fields = fields

    @property
    def paths(self) -> set[Path]:
        """The owned paths, as a set that the caller may change."""
        if self._paths is None:
            self._paths = decode(self._fields)
        return self._paths

    @paths.setter
    def paths(self, paths: set[Path]) -> None:
        self._paths = paths

    def holds(self, path: Path) -> bool:
        return contains(self._fields, path) if self._paths is None else path in self._paths

    @property
    def fields(self) -> Obj:
        """FieldsV1, empty when nothing is owned."""
        if self._paths is not None:
            return encode(self._paths)
        return self._fields if isinstance(self._fields, dict) else {}

    @fields.setter
    def fields(self, fields: Obj) -> None:
        self._fields = fields
        self._paths = None

    def gain(self, more: Tree) -> bool:
        """Add these fields to the owned ones, and return whether any of them is new."""
        before = self.fields or None
        self._fields = union(before, more)
        self._paths = None
        return self._fields is not before

    def lose(self, less: Tree) -> None:
        if less:
            self._fields = subtract(self.fields or None, less)
            self._paths = None


def read_managed(entries: Any) -> list[Owned]:
    """Entries of `metadata.managedFields`; malformed ones are left out."""
    found: list[Owned] = []
    for entry in entries if isinstance(entries, list) else ():
        if not isinstance(entry, dict) or entry.get('operation') not in {'Apply', 'Update'}:
            continue
        who = manager(
            str(entry.get('manager') or ''),
            entry['operation'],
            str(entry.get('apiVersion') or ''),
            str(entry.get('subresource') or ''),
        )
        found.append(Owned(who, time=str(entry.get('time') or ''), fields=entry.get('fieldsV1')))
    return found


def write_managed(owned: Iterable[Owned]) -> list[Obj]:
    """`metadata.managedFields`: applies first, then by time; entries that own nothing are dropped."""
    order = sorted(
        owned, key=lambda o: (o.manager.operation, o.time, o.manager.name, o.manager.api_version, o.manager.subresource)
    )
    return [entry_of(o.manager, o.time, fields) for o in order if (fields := o.fields)]


def entry_of(who: Manager, time: str, owned: Obj) -> Obj:
    entry: Obj = {'manager': who.name, 'operation': who.operation, 'apiVersion': who.api_version}
    if not who.name:
        del entry['manager']
    if time:
        entry['time'] = time
    entry['fieldsType'] = 'FieldsV1'
    entry['fieldsV1'] = owned
    if who.subresource:
        entry['subresource'] = who.subresource
    return entry


def is_reset(entries: Any) -> bool:
    """Whether a client asks for managedFields to be emptied."""
    return entries in ([], [{}])


def are_entries(entries: Any) -> bool:
    """Whether these managedFields can be read."""
    return isinstance(entries, list) and all(map(_is_entry, entries))


def _is_entry(entry: Any) -> bool:
    return (
        isinstance(entry, dict)
        and entry.get('operation') in {'Apply', 'Update'}
        and bool(entry.get('apiVersion'))
        and entry.get('fieldsType') == 'FieldsV1'
        and is_set(entry.get('fieldsV1') or {})
    )
