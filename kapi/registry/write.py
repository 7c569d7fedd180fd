"""One write, and the rules that say which part of an object it may change.

Source: apiserver pkg/registry/rest/update.go, where a resource has one update strategy per subresource.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import chain
from typing import Any, Literal

import orjson

from kapi.authn.user import User
from kapi.registry import metadata
from kapi.registry.kind import Kind
from kapi.registry.normal import keep_amounts, normalise
from kapi.registry.options import WriteOptions
from kapi.registry.strategy import FieldPath, Invalid
from kapi.storage.codec import clone
from kapi.storage.entries import CacheEntry
from kapi.worker import Load
from kcore.features.gates import Gates
from kcore.meta.fields import OwnershipRules
from kcore.meta.objects import Obj

_EVERYTHING = OwnershipRules()


class UpdateRules:
    """What an update may change. This base class restricts nothing: it is for handlers that build the object."""

    def draft(self, old: Obj) -> Obj:
        """A copy of the stored object for the handler to edit."""
        return draft_of(old, old)

    def shape(self, kind: Kind, new: Obj, old: Obj) -> Obj:
        """The requested object without the changes that this write may not make. Runs after mutating admission."""
        return new

    def default(self, kind: Kind, new: Obj, old: Obj) -> None:
        kind.strategy.default_update(new, old)

    def check(self, kind: Kind, new: Obj, old: Obj) -> Iterable[Invalid]:
        """Fill in the fields that the server owns, then validate."""
        normalise(kind, new, old)
        return ()

    def endpoint(self, kind: Kind) -> OwnershipRules:
        """The fields that a manager can own through this write."""
        return _EVERYTHING


class _Whole(UpdateRules):
    def shape(self, kind: Kind, new: Obj, old: Obj) -> Obj:
        if kind.has_status and kind.strategy.separates_status:
            _copy_status(new, old)
        return new

    def check(self, kind: Kind, new: Obj, old: Obj) -> Iterable[Invalid]:
        kind.strategy.prepare(new, old)
        normalise(kind, new, old)
        keep_amounts(kind, new, old)
        if kind.strategy.generation:
            metadata.bump_generation(new, old, kind.strategy.generation_metadata)
        return kind.strategy.validate(new, old)


class _Status(UpdateRules):
    def draft(self, old: Obj) -> Obj:
        return draft_of(old, ('status',))

    def shape(self, kind: Kind, new: Obj, old: Obj) -> Obj:
        return status_view(new, old, kind.strategy.status_keeps)

    def default(self, kind: Kind, new: Obj, old: Obj) -> None:
        kind.strategy.default_status(new)

    def check(self, kind: Kind, new: Obj, old: Obj) -> Iterable[Invalid]:
        kind.strategy.prepare_status(new, old)
        normalise(kind, new, old)
        return kind.strategy.validate_status(new, old)

    def endpoint(self, kind: Kind) -> OwnershipRules:
        keeps = kind.strategy.status_keeps
        if not keeps or kind.edition:
            return _EVERYTHING
        return OwnershipRules(ignored={'f:metadata': {} if '*' in keeps else {f'f:{name}': {} for name in keeps}})


@dataclass(frozen=True, slots=True)
class Part(UpdateRules):
    """A write that changes some fields and ignores the rest of the request."""

    copy: Callable[..., None]
    """Copies the writable fields from the requested object to a copy of the stored one."""
    validate: Callable[..., Iterable[Invalid]] | None = None
    """Validates the new object against the old one, instead of the kind's own validation."""
    counts_generation: bool = True
    """Whether a change of the spec raises `metadata.generation`."""
    fields: Obj = field(default_factory=dict)
    """The fields that an apply can own, as FieldsV1 with `*` for any item of a list. Empty means all."""
    takes_gates: bool = False
    """Whether `copy` and `validate` take the cluster's gates after their two objects."""
    owns_ignored: bool = False
    """Whether the client also becomes the manager of its ignored changes, except those of the status."""

    def _more(self, kind: Kind) -> tuple[Gates, ...]:
        return (kind.strategy.gates,) if self.takes_gates else ()

    def endpoint(self, kind: Kind) -> OwnershipRules:
        return OwnershipRules(only=self.fields)

    def shape(self, kind: Kind, new: Obj, old: Obj) -> Obj:
        shaped = clone(old)
        # Validation refuses another name or uid. The managed fields may have been updated already.
        shaped['metadata'].pop('managedFields', None)
        shaped['metadata'] |= {k: v for k, v in new['metadata'].items() if k in {'name', 'uid', 'managedFields'}}
        self.copy(new, shaped, *self._more(kind))
        return shaped

    def check(self, kind: Kind, new: Obj, old: Obj) -> Iterable[Invalid]:
        normalise(kind, new, old)
        if self.counts_generation:
            metadata.bump_generation(new, old)
        return self.validate(new, old, *self._more(kind)) if self.validate is not None else ()


MAIN_RESOURCE_RULES: UpdateRules = _Whole()
"""The rules of a write to the main resource: all may change except the status, if that is a subresource."""
STATUS_RULES: UpdateRules = _Status()
"""The rules of a write through /status: the status may change, and the metadata that the kind allows."""


@dataclass(slots=True)
class WriteContext:
    """The context of one write: its user, its options, and where its warnings go."""

    user: User
    options: WriteOptions = field(default_factory=WriteOptions)
    warnings: list[str] = field(default_factory=list)
    annotations: dict[str, str] = field(default_factory=dict)
    """Annotations that admission sets for the audit log."""
    subresource: str = ''
    rules: UpdateRules = MAIN_RESOURCE_RULES
    operation: Literal['Update', 'Apply'] = 'Update'
    """The operation, as the managed fields record it."""
    recorded: bool = False
    """Whether the handler has already updated the managed fields."""
    admitted: bool = False
    """Whether admission has already run on the request's own body (a Scale, an Eviction) instead of the object."""
    replaces: bool = False
    """Whether the handler builds a new object and at most reads the stored one, so that it needs no draft."""
    asked: Kind | None = None
    """The kind that the request's URL names, which may be an alias of the stored kind."""
    empties: Sequence[FieldPath] = ()
    """Where the request has an empty list or map in `Strategy.tells_empty` or `Strategy.refusable_empties`."""
    load: Load = field(default_factory=Load)
    review: Callable[[Obj, Obj], Awaitable[None]] | None = None
    """The validating admission of an `admitted` update, if it needs the valid new object and the old one."""
    has_empty_metadata: bool = False
    """Whether an applied custom resource had an empty field of the metadata, such as `labels: {}`.

    Upstream drops that only when it stores the object. So it sees a change, and keeps the applier's new time.
    """
    needs_pruning: bool = False
    """Whether the object can have parts that are dropped only when it is stored, as in an applied embedded object."""
    selects: Callable[[CacheEntry], bool] | None = None
    """Only in a deletecollection: whether the request applies to the stored version of a listed object."""

    def in_view(self, errors: Iterable[Invalid], new: Obj, old: Obj | None) -> Iterable[Invalid]:
        """Combine the stored kind's validation errors with those of the requested alias, which may replace them."""
        if self.asked is None or self.asked.alias is None:
            return errors
        return chain(() if self.asked.alias.replaces_rules else errors, self.asked.strategy.validate(new, old))


def draft_of(old: Obj, fields: Iterable[str]) -> Obj:
    """`old` with copies of its metadata and of `fields`. Managed fields stay shared: nothing edits them in place."""
    stored = old['metadata']
    own = {name: old[name] for name in fields if name in old}
    managed = stored.get('managedFields')
    own['metadata'] = stored | {'managedFields': None} if managed else stored
    draft = old | clone(own)
    if managed:
        draft['metadata']['managedFields'] = managed
    return draft


def _copy_status(new: Obj, old: Obj) -> None:
    if 'status' in old:
        new['status'] = _copied(old, 'status', new)
    else:
        new.pop('status', None)


def _copied(old: Obj, field: str, new: Obj) -> Any:
    """A copy of a field of the old object. The new object's own value is reused if it is equal."""
    value = old[field]
    if field in new and (new[field] is value or orjson.dumps(new[field]) == orjson.dumps(value)):  # cheaper than a copy
        return new[field]
    return clone({field: value})[field]


def status_view(new: Obj, old: Obj, keeps: Sequence[str]) -> Obj:
    """What a write through /status stores: the old object with the new status, and the new metadata but for `keeps`.

    The result shares with `old` what it takes from it.
    """
    view = dict(old)
    kept = view.pop('metadata')
    view.pop('status', None)
    if 'status' in new:
        view['status'] = new['status']
    given = new['metadata']
    if '*' in keeps:
        given = kept | {k: v for k, v in given.items() if k == 'managedFields'}
    view['metadata'] = given = dict(given)
    for name in keeps:
        given.pop(name, None)
        if name in kept:
            given[name] = kept[name]
    return view
