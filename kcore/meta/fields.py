"""Who set which field: server-side apply and the bookkeeping of every other write, as pure functions.

*Apply*: the live object is merged with a manager's configuration; a field that another manager owns and that would
change is a conflict, unless forced; a field that this manager applied before and now leaves out goes away when no other
manager owns it. *Update*: what a write changed becomes its manager's.
A manager names its fields as its own API version does. Nothing here converts: the caller passes in the `Changes` of
the other versions (`kapi.registry.versions`), and a version without them is taken to have the same fields.
Source: sigs.k8s.io/structured-merge-diff merge/update.go, apimachinery/pkg/util/managedfields/internal/.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime

import orjson

from kcore.meta import lastapplied
from kcore.meta.equality import equal
from kcore.meta.fieldsets import (
    Path,
    Tree,
    changes,
    contains,
    describe,
    intersection,
    paths_of,
    reconciled,
    show,
    subtract,
    union_of,
    within,
    without,
)
from kcore.meta.managers import Manager, Owned, are_entries, entry_of, is_reset, read_managed, write_managed
from kcore.meta.merging import merge, remove_abandoned
from kcore.meta.objects import Obj
from kcore.meta.schema import Node
from kcore.meta.times import format_time

UPDATE_MANAGERS_MAX = 10
"""More managers of plain updates than this are merged into one, oldest first."""
CONFLICTS_MAX = 1_000
"""The most conflicts that an apply reports, or fewer if their paths are long."""
_CONFLICT_CHARS_MAX = 1024 * 1024
ANCIENT = 'ancient-changes'
BEFORE_FIRST_APPLY = 'before-first-apply'
KUBECTL = 'kubectl'

_SERVER_METADATA = frozenset(
    (
        'name',
        'namespace',
        'creationTimestamp',
        'selfLink',
        'uid',
        'clusterName',
        'generation',
        'managedFields',
        'resourceVersion',
    )
)


Changes = tuple[Tree, Tree]
"""The fields that a write adds or changes, and those that it removes."""


@dataclass(frozen=True, slots=True)
class OwnershipRules:
    """The properties of an API endpoint, besides its schema, that affect field ownership."""

    zero: Obj = field(default_factory=dict)
    """The object that a create starts from. It has the fields that Go always writes, so no manager adds those."""
    ignored: Tree = None
    """Fields whose changes the endpoint discards, besides `spec` or `status`."""
    only: Obj = field(default_factory=dict)
    """The only fields that the endpoint lets a write change; empty for no such restriction."""
    versions: Mapping[str, Node] = field(default_factory=dict)
    """The schemas of the objects' other versions, by apiVersion."""
    forgets: frozenset[str] = frozenset()
    """The apiVersions whose managers a write drops."""
    is_redefined: bool = False
    """Whether the schemas can have changed since an object was written."""
    resets: bool = True
    """Whether a write of the object owns nothing in `status`, and a write of the status nothing in `spec`."""

    def counted(self, tree: Tree) -> Tree:
        return within(without(tree, self.ignored), self.only)

    def reset_field(self, subresource: str, *, has_status: bool) -> str:
        """The field whose changes this endpoint discards. They cause no conflict."""
        if not self.resets:
            return ''
        if subresource in {'status', 'approval'}:
            return 'spec'
        return 'status' if has_status else ''

    def changes(self, old: Obj, new: Obj, schema: Node, reset: str) -> Changes:
        """What a write through this endpoint changes among the fields that a manager can own."""
        changed, removed = found = changes(_ownable(old, reset), _ownable(new, reset), schema)
        return (self.counted(changed), self.counted(removed)) if self.ignored or self.only else found


_PLAIN = OwnershipRules()
_VERSION = re.compile(r'v\d+((alpha|beta)\d+)?')
_UNKEYED = b'\\":null'
"""In the JSON of a set, the mark of a list item that lacks a key."""
_METADATA: Obj = {'f:metadata': {}}


@dataclass(frozen=True, slots=True)
class FieldConflict:
    owner: Manager
    time: str
    path: Path

    def cause(self) -> dict[str, str]:
        """The conflict as an entry of the 409 Status's causes."""
        return {'reason': 'FieldManagerConflict', 'message': f'conflict with {_shown(self)}', 'field': show(self.path)}


@dataclass(slots=True)
class Applied:
    """Result of `apply`; with conflicts, `merged` is not to be stored."""

    merged: Obj
    conflicts: list[FieldConflict] = field(default_factory=list)


def conflict_message(conflicts: Sequence[FieldConflict]) -> str:
    """The message of the 409 response for these conflicts."""
    if len(conflicts) == 1:
        only = conflicts[0]
        return f'Apply failed with 1 conflict: conflict with {_shown(only)}: {show(only.path)}'
    by_owner: dict[str, list[str]] = {}
    for conflict in sorted(conflicts, key=lambda c: c.owner.identity()):
        by_owner.setdefault(_shown(conflict), []).append(show(conflict.path))
    lines: list[str] = []
    for owner, paths in by_owner.items():
        lines += [f'conflicts with {owner}:', *(f'- {path}' for path in paths)]
    return f'Apply failed with {len(conflicts)} conflicts: ' + '\n'.join(lines)


def _shown(conflict: FieldConflict) -> str:
    owner = conflict.owner
    text = f'"{owner.name}"'
    if owner.subresource:
        text += f' with subresource "{owner.subresource}"'
    if owner.operation == 'Update':
        text += f' using {owner.api_version}'
    return text


def entries_before(live: Obj | None, new: Obj, who: Manager, endpoint: OwnershipRules) -> list[Obj]:
    """The managedFields that an update starts from: the client's if it sends any, else the live object's.

    `[]` and `[{}]` empty them. Source: fieldmanager.go, decodeLiveOrNew.
    """
    kept: list[Obj] = (live.get('metadata', {}).get('managedFields') or []) if live else []
    if who.subresource:
        return kept
    given = (new.get('metadata') or {}).get('managedFields')
    if given is None or given == kept or not isinstance(given, list):
        return kept
    if is_reset(given):
        return []
    if not are_entries(given):
        return kept
    return write_managed([o for o in read_managed(given) if _has_version(o.manager.api_version, who, endpoint)])


def _has_version(api_version: str, who: Manager, endpoint: OwnershipRules) -> bool:
    """Whether a built-in kind can have had this apiVersion. Upstream drops the managers of others."""
    group, _, version = api_version.rpartition('/')
    if not endpoint.zero or api_version in endpoint.versions:
        return True
    return group in {who.api_version.rpartition('/')[0], 'extensions'} and bool(_VERSION.fullmatch(version))


def _own(owned: list[Owned], who: Manager) -> Owned:
    """The entry of an updater. A new one is added to `owned`."""
    same = [o for o in owned if o.manager.name == who.name and o.manager == who]
    if not same:
        owned.append(Owned(who))
        return owned[-1]
    found = same[0]
    if len(same) > 1:  # a client may send such entries, and Kubernetes leaves them after a write to /scale
        found.fields = union_of(o.fields or None for o in same) or {}
        owned[:] = [o for o in owned if o is found or o.manager != who]
    return found


def _reconcile(owned: list[Owned], schema: Node, endpoint: OwnershipRules) -> None:
    """Adapt each manager's fields to the current schema of its version."""
    for owner in owned:
        owner.fields = reconciled(owner.fields, endpoint.versions.get(owner.manager.api_version, schema))


def _ownable(obj: Obj, reset: str) -> Obj:
    """The part of an object that a manager may own: all but the field `reset` and the fields that the server sets."""
    kept = dict(obj)
    for key in ('apiVersion', 'kind', reset):
        kept.pop(key, None)
    metadata = obj.get('metadata') or {}
    kept['metadata'] = {k: metadata[k] for k in metadata.keys() - _SERVER_METADATA}
    return kept


# — update —


def record_update(
    live: Obj | None,
    new: Obj,
    schema: Node,
    who: Manager,
    now: datetime,
    *,
    has_status: bool = True,
    endpoint: OwnershipRules = _PLAIN,
    elsewhere: Mapping[str, Changes] | None = None,
) -> list[Obj]:
    """managedFields after `who` turned `live` (None: nothing) into `new`; neither is changed.

    A live object without managers gets none until its first apply. A list item without its key ends all ownership.
    """
    entries = entries_before(live, new, who, endpoint)
    if live is not None and not entries:
        return []
    old = endpoint.zero if live is None else live
    reset = endpoint.reset_field(who.subresource, has_status=has_status)
    changed, removed = own = endpoint.changes(old, new, schema, reset)
    if changed and _UNKEYED in orjson.dumps(changed):
        return []
    if not entries:
        return [entry_of(who, format_time(now), changed)] if changed else []
    if not (changed or removed or elsewhere or endpoint.is_redefined):
        return entries
    owned = read_managed(entries)
    if endpoint.forgets:
        owned = [o for o in owned if o.manager.api_version not in endpoint.forgets]
    if endpoint.is_redefined:
        _reconcile(owned, schema, endpoint)
    mine = _own(owned, who)
    for owner in owned:
        taken, gone = elsewhere.get(owner.manager.api_version, own) if elsewhere else own
        owner.lose(gone)
        if owner is not mine:
            owner.lose(taken)
    if changed:
        mine.gain(changed)
        mine.time = format_time(now)
    return write_managed(_cap(owned) if len(owned) > UPDATE_MANAGERS_MAX else owned)


def _cap(owned: list[Owned]) -> list[Owned]:
    """Merge the oldest updaters of each version into one. Source: capmanagers.go."""
    updates = [o for o in owned if o.manager.operation == 'Update' and o.fields]
    surplus = len(updates) - UPDATE_MANAGERS_MAX
    buckets = {o.manager.api_version: o for o in updates if o.manager.name == ANCIENT}
    merged: dict[Owned, list[Owned]] = {}
    for old in sorted(updates, key=lambda o: (o.time, o.manager.identity())):
        bucket = buckets.setdefault(old.manager.api_version, old)
        if bucket is not old and surplus > 0:
            bucket.manager = replace(old.manager, name=ANCIENT, subresource='')
            bucket.time = old.time
            merged.setdefault(bucket, []).append(old)
            surplus -= 1
    for bucket, others in merged.items():
        bucket.gain(union_of(o.fields for o in others))
    gone = {o for others in merged.values() for o in others}
    return [o for o in owned if o not in gone]


def differ_only_in_time(new: Obj, old: Obj) -> bool:
    """Whether a write changes nothing but the times in managedFields. Source: apiserver fieldmanager/equality.go."""
    entries = new['metadata'].get('managedFields')
    before = old['metadata'].get('managedFields')
    if not entries or not before or entries is before or len(entries) != len(before):
        return False
    if not equal(new | {'metadata': new['metadata'] | {'managedFields': before}}, old):
        return False
    return all(a | {'time': ''} == b | {'time': ''} for a, b in zip(entries, before, strict=True))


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
    endpoint: OwnershipRules = _PLAIN,
) -> Applied:
    """Server-side apply of `config` by `who`. Changes neither argument. Raises FieldsError: duplicate list items.

    The result's managedFields are up to date; they equal the live ones (time and all) when nothing changed.
    """
    begun = Merge(live, config, schema, who, now, has_status=has_status, endpoint=endpoint)
    return begun.settle(begun.pruned(), force=force)


class Merge:
    """A server-side apply after its first step, which merges the configuration into the live object.

    The next steps are `pruned` and `settle`. The arguments are those of `apply`.
    """

    __slots__ = ('_endpoint', '_now', '_reset', '_schema', 'config', 'earlier', 'live', 'merged', 'mine', 'others')

    def __init__(
        self,
        live: Obj | None,
        config: Obj,
        schema: Node,
        who: Manager,
        now: datetime,
        *,
        has_status: bool,
        endpoint: OwnershipRules,
    ) -> None:
        self._schema = schema
        self._now = now
        self._endpoint = endpoint
        self._reset = endpoint.reset_field(who.subresource, has_status=has_status)
        self.config = config
        self.live = endpoint.zero if live is None else live
        self.merged: Obj = merge(self.live, config, schema)
        wanted = endpoint.counted(describe(_ownable(config, self._reset), schema))
        self.mine = Owned(who, fields=subtract(wanted, _METADATA))
        """The applier's new entry."""
        self.earlier: list[Owned] = []
        """The applier's last entry. A stored object can have one for each API version."""
        self.others: list[Owned] = []
        if live is None:
            return
        entries = (live.get('metadata') or {}).get('managedFields')
        if not entries:
            first = replace(who, name=BEFORE_FIRST_APPLY, operation='Update')
            entries = record_update(None, live, schema, first, now, has_status=has_status, endpoint=endpoint)
        owned = read_managed(entries)
        _reconcile(owned, schema, endpoint)
        for owner in owned:
            if owner.manager.api_version in endpoint.forgets:
                continue
            if owner.manager.name == who.name and owner.manager.identity() == who.identity():
                self.earlier.append(owner)
                self.mine.time = owner.time
            else:
                self.others.append(owner)

    def pruned(self) -> Obj:
        """The merged object without what the applier has abandoned, if all managers' versions have the same fields."""
        pruned = self.merged
        wanted = self.mine.fields
        for last in self.earlier:
            if subtract(last.fields or None, wanted or None):
                kept = [_METADATA, wanted, *(o.fields for o in self.others)]
                pruned = remove_abandoned(pruned, self._schema, last.fields, kept)
        return pruned

    def settle(self, pruned: Obj, *, force: bool, elsewhere: Mapping[str, Changes] | None = None) -> Applied:
        """The conflicts, or else the pruned object with its new managedFields. After conflicts it may be repeated."""
        who = self.mine.manager
        if self.others:
            own = self._endpoint.changes(self.live, pruned, self._schema, self._reset)
            losses = [(o, *(elsewhere.get(o.manager.api_version, own) if elsewhere else own)) for o in self.others]
            if not force:
                conflicts = _conflicts(losses, self.live, self._schema, who)
                if conflicts:
                    return Applied(pruned, conflicts)
            for other, changed, gone in losses:
                other.lose(changed)
                other.lose(gone)
        if not equal(pruned, self.live):
            self.mine.time = format_time(self._now)
        metadata = {**(pruned.get('metadata') or {}), 'managedFields': write_managed([*self.others, self.mine])}
        if not metadata['managedFields']:
            del metadata['managedFields']
        if who.name == KUBECTL:
            lastapplied.note(metadata, self.config)
        return Applied({**pruned, 'metadata': metadata})


def _conflicts(losses: list[tuple[Owned, Tree, Tree]], live: Obj, schema: Node, who: Manager) -> list[FieldConflict]:
    """The conflicts of an apply, leaves before branches at each level.

    kubectl may take over what it applied client-side.
    """
    contested = [(o, paths) for o, changed, _ in losses if (paths := intersection(o.fields or None, changed))]
    allowed = lastapplied.untouched(live, schema) if contested and who.name == KUBECTL else None
    found: list[FieldConflict] = []
    chars = 0
    for other, path in ((other, path) for other, paths in contested for path in paths_of(paths)):
        if not contains(allowed, path):
            found.append(FieldConflict(other.manager, other.time, path))
            chars += sum(map(len, path))
            if len(found) >= CONFLICTS_MAX or chars >= _CONFLICT_CHARS_MAX:
                break
    return sorted(found, key=lambda c: (c.owner.identity(), c.path[:-1], c.path[-1]))
