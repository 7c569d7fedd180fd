"""Who set which field: server-side apply and the bookkeeping of every other write, as pure functions.

*Apply*: the live object is merged with a manager's configuration; a field that another manager owns and that would
change is a conflict, unless forced; a field that this manager applied before and now leaves out goes away when no other
manager owns it. *Update*: what a write changed becomes its manager's.
Source: sigs.k8s.io/structured-merge-diff merge/update.go, apimachinery/pkg/util/managedfields/internal/.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import lru_cache
from typing import Any, Literal

import orjson

from kcore.meta.fieldsets import (
    Path,
    Tree,
    changes,
    contains,
    decode,
    describe,
    encode,
    is_set,
    leaves,
    show,
    subtract,
    union,
)
from kcore.meta.merging import FieldsError as FieldsError  # noqa: PLC0414 — a released name
from kcore.meta.merging import merge as merge  # noqa: PLC0414 — a released name
from kcore.meta.merging import prune
from kcore.meta.names import ANNOTATIONS_MAX_BYTES
from kcore.meta.objects import Obj
from kcore.meta.schema import Node
from kcore.meta.times import format_time

UPDATE_MANAGERS_MAX = 10
"""More managers of plain updates than this are merged into one, oldest first."""
ANCIENT = 'ancient-changes'
BEFORE_FIRST_APPLY = 'before-first-apply'
KUBECTL = 'kubectl'
LAST_APPLIED = 'kubectl.kubernetes.io/last-applied-configuration'

_SERVER_METADATA = frozenset(
    (
        'name', 'namespace', 'creationTimestamp', 'selfLink', 'uid', 'clusterName', 'generation', 'managedFields',
        'resourceVersion',
    )
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class Manager:
    """Who writes, and how; each distinct one has an entry of its own."""

    name: str
    operation: Literal['Apply', 'Update']
    api_version: str
    subresource: str = ''

    def identity(self) -> tuple[str, ...]:
        """What tells managers apart. Who applies in a new version goes on with what it has applied in an old one.

        Source: managedfields.go, BuildManagerIdentifier.
        """
        version = '' if self.operation == 'Apply' else self.api_version
        return self.name, self.operation, version, self.subresource


_recent_manager = lru_cache(maxsize=1024)(Manager)


def manager(name: str, operation: Literal['Apply', 'Update'], api_version: str, subresource: str) -> Manager:
    """A shared instance, unless its texts are long. A cluster has few managers, and every write names several."""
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
        """May be changed."""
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

    def gain(self, more: Tree) -> bool:
        """Returns whether any of it is new."""
        before = self.fields or None
        self._fields, self._paths = union(before, more), None
        return self._fields is not before

    def lose(self, less: Tree) -> None:
        if less:
            self._fields, self._paths = subtract(self.fields or None, less), None


@dataclass(frozen=True, slots=True)
class FieldConflict:
    owner: Manager
    time: str
    path: Path

    def cause(self) -> dict[str, str]:
        """A cause of the 409."""
        return {'reason': 'FieldManagerConflict', 'message': f'conflict with {_shown(self)}', 'field': show(self.path)}


@dataclass(slots=True)
class Applied:
    """Result of `apply`; with conflicts, `merged` is not to be stored."""

    merged: Obj
    conflicts: list[FieldConflict] = field(default_factory=list)


def conflict_message(conflicts: Sequence[FieldConflict]) -> str:
    """The message of the 409."""
    if len(conflicts) == 1:
        only = conflicts[0]
        return f'Apply failed with 1 conflict: conflict with {_shown(only)}: {show(only.path)}'
    by_owner: dict[str, list[str]] = {}
    for conflict in conflicts:
        by_owner.setdefault(_shown(conflict), []).append(show(conflict.path))
    lines: list[str] = []
    for owner, paths in sorted(by_owner.items()):
        lines += [f'conflicts with {owner}:', *(f'- {path}' for path in paths)]
    return f'Apply failed with {len(conflicts)} conflicts: ' + '\n'.join(lines)


def _shown(conflict: FieldConflict) -> str:
    owner = conflict.owner
    text = f'"{owner.name}"'
    if owner.subresource:
        text += f' with subresource "{owner.subresource}"'
    if owner.operation == 'Update':
        text += f' using {owner.api_version}'
        if conflict.time:
            text += f' at {conflict.time}'
    return text


# — managedFields —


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
    return [_entry(o.manager, o.time, fields) for o in order if (fields := o.fields)]


def _entry(who: Manager, time: str, owned: Obj) -> Obj:
    entry: Obj = {'manager': who.name, 'operation': who.operation, 'apiVersion': who.api_version}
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


def _stated(given: Any, kept: list[Obj]) -> list[Obj]:
    """The entries that a write goes on with: the client's where it sends its own, else the live object's.

    `[]` and `[{}]` empty them. Source: fieldmanager.go, decodeLiveOrNew.
    """
    if given is None or given == kept or not isinstance(given, list):
        return kept
    if is_reset(given):
        return []
    return write_managed(read_managed(given)) if all(map(_is_entry, given)) else kept


def _is_entry(entry: Any) -> bool:
    return (
        isinstance(entry, dict) and entry.get('operation') in {'Apply', 'Update'} and bool(entry.get('apiVersion'))
        and entry.get('fieldsType') == 'FieldsV1' and is_set(entry.get('fieldsV1') or {})
    )  # fmt: skip


def _own(owned: list[Owned], who: Manager) -> Owned:
    same = [o for o in owned if o.manager.name == who.name and o.manager.identity() == who.identity()]
    found = same[0] if same else Owned(who)
    for other in same[1:]:  # from a release that kept one entry per API version of an applier
        found.paths |= other.paths
        owned.remove(other)
    if not same:
        owned.append(found)
    elif found.manager.api_version != who.api_version:
        found.manager, found.time = who, ''
    return found


def _reset_field(subresource: str, *, has_status: bool) -> str:
    """The field whose changes this endpoint discards. They cause no conflict."""
    return 'status' if has_status and not subresource else 'spec' if subresource == 'status' else ''


def _ownable(obj: Obj, subresource: str, *, has_status: bool) -> Obj:
    """The part that a manager may own through this endpoint: status or the rest, never what the server sets."""
    kept = dict(obj)
    for key in ('apiVersion', 'kind', 'metadata', _reset_field(subresource, has_status=has_status)):
        kept.pop(key, None)
    metadata = obj.get('metadata') or {}
    if not _SERVER_METADATA.issuperset(metadata):
        kept['metadata'] = {k: metadata[k] for k in metadata if k not in _SERVER_METADATA}
    return kept


# — update —


def record_update(
    live: Obj | None, new: Obj, schema: Node, who: Manager, now: datetime, *, has_status: bool = True
) -> list[Obj]:
    """managedFields after `who` turned `live` (None: nothing) into `new`; neither is changed."""
    after = _ownable(new, who.subresource, has_status=has_status)
    if live is None:
        everything = describe(after, schema)
        return [_entry(who, format_time(now), everything)] if everything else []
    before = _ownable(live, who.subresource, has_status=has_status)
    entries = live.get('metadata', {}).get('managedFields') or []
    if not who.subresource:
        entries = _stated((new.get('metadata') or {}).get('managedFields'), entries)
    changed, removed = changes(before, after, schema)
    if not changed and not removed:
        return entries
    owned = read_managed(entries)
    mine = _own(owned, who)
    for owner in owned:
        owner.lose(removed)
        if owner is not mine:
            owner.lose(changed)
    if mine.gain(changed) or not mine.time:
        mine.time = format_time(now)
    return write_managed(_cap(owned) if len(owned) > UPDATE_MANAGERS_MAX else owned)


def _cap(owned: list[Owned]) -> list[Owned]:
    updates = sorted((o for o in owned if o.manager.operation == 'Update' and o.fields), key=lambda o: o.time)
    surplus = updates[: max(0, len(updates) - UPDATE_MANAGERS_MAX)]
    if not surplus:
        return owned
    surplus = updates[: len(updates) - UPDATE_MANAGERS_MAX + 1]
    kept = [o for o in owned if o not in surplus]
    for old in surplus:
        bucket = _own(kept, replace(old.manager, name=ANCIENT, subresource=''))
        bucket.paths |= old.paths
        bucket.time = max(bucket.time, old.time)
    return kept


# — apply —


def apply(
    live: Obj | None,
    config: Obj,
    schema: Node,
    who: Manager,
    now: datetime,
    *,
    force: bool = False,
    has_status: bool = True,
) -> Applied:
    """Server-side apply of `config` by `who`. Changes neither argument. Raises FieldsError: duplicate list items.

    The result's managedFields are up to date; they equal the live ones (time and all) when nothing changed.
    """
    has_status = has_status and 'status' in schema.fields
    current: Obj = live if live is not None else {}
    wanted = describe(_ownable(config, who.subresource, has_status=has_status), schema) or None
    owned = read_managed((current.get('metadata') or {}).get('managedFields'))
    if live is not None and not owned:
        everything = set(leaves(_ownable(live, '', has_status=has_status), schema))
        owned.append(Owned(Manager(BEFORE_FIRST_APPLY, 'Update', who.api_version), everything, format_time(now)))
    mine = _own(owned, who)
    others = [o for o in owned if o is not mine]
    merged = merge(current, config, schema)
    if dropped := subtract(mine.fields or None, wanted):
        merged = prune(merged, schema, decode(dropped), decode(wanted).union(*(decode(o.fields) for o in others)))

    reset = f'f:{_reset_field(who.subresource, has_status=has_status)}'
    changed, gone = (
        {k: v for k, v in (tree or {}).items() if k != reset} or None for tree in changes(current, merged, schema)
    )
    paths = sorted(decode(changed)) if others else ()
    conflicts = [FieldConflict(o.manager, o.time, p) for o in others for p in paths if o.holds(p)]
    conflicts = _without_client_side(conflicts, current, schema, who)
    if conflicts and not force:
        return Applied(merged, conflicts)
    for other in others:
        other.lose(changed)
        other.lose(gone)
    mine.lose(dropped)
    if mine.gain(wanted) or dropped or changed or gone or not mine.time:
        mine.time = format_time(now)
    managed = write_managed(owned)
    merged = {**merged, 'metadata': {**(merged.get('metadata') or {}), 'managedFields': managed}}
    if who.name == KUBECTL:
        _note_last_applied(merged['metadata'], config)
    return Applied(merged)


def _note_last_applied(metadata: Obj, config: Obj) -> None:
    """Keep an existing client-side apply annotation current, for users who switch back.

    Source: lastappliedupdater.go.
    """
    annotations = metadata.get('annotations') or {}
    if not annotations.get(LAST_APPLIED):
        return
    own = config.get('metadata') or {}
    given = {k: v for k, v in (own.get('annotations') or {}).items() if k != LAST_APPLIED}
    plain = {k: v for k, v in own.items() if k != 'annotations'} | ({'annotations': given} if given else {})
    text = orjson.dumps({**config, 'metadata': plain}, option=orjson.OPT_SORT_KEYS).decode() + '\n'
    others = {k: v for k, v in annotations.items() if k != LAST_APPLIED}
    fits = len(text) + sum(len(k) + len(v) for k, v in others.items()) <= ANNOTATIONS_MAX_BYTES
    metadata['annotations'] = others | ({LAST_APPLIED: text} if fits else {})


def _without_client_side(conflicts: list[FieldConflict], live: Obj, schema: Node, who: Manager) -> list[FieldConflict]:
    """kubectl may take over what it itself last applied client-side, as the annotation on the object tells."""
    text = ((live.get('metadata') or {}).get('annotations') or {}).get(LAST_APPLIED)
    if who.name != KUBECTL or not text or not conflicts:
        return conflicts
    try:
        last = leaves(orjson.loads(text), schema)
    except (orjson.JSONDecodeError, AttributeError):
        return conflicts
    return [
        c for c in conflicts if c.path not in last and c.path != ('f:metadata', 'f:annotations', f'f:{LAST_APPLIED}')
    ]
