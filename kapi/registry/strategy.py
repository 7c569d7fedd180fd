"""What a kind *does* on a write, as pure functions: default → prepare → validate, plus the grace of a deletion.

All of it runs inside the registry's optimistic retry, so every method must be repeatable. None may do I/O or await;
what needs the store (address allocation, quota) is admission's or the registry's business.
"""

import copy
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime
from types import MappingProxyType
from typing import Literal, Self

from kcore.features.gates import DEFAULT, Gates
from kcore.meta.objects import Obj

FieldPath = tuple[str | int, ...]
Cause = Literal[
    'FieldValueRequired',
    'FieldValueInvalid',
    'FieldValueNotSupported',
    'FieldValueForbidden',
    'FieldValueDuplicate',
    'FieldValueTooLong',
    'FieldValueTypeInvalid',
    'FieldValueNotFound',
    'FieldValueTooMany',
    'InternalError',
]


RESET_FOR_STATUS = ('labels', 'annotations', 'finalizers', 'ownerReferences', 'deletionTimestamp', 'selfLink')
"""The metadata that upstream's usual status write keeps, for `Strategy.status_keeps`.

Source: metav1.ResetObjectMetaForStatus.
"""
STATUS_OWNS_NO_METADATA: Mapping[str, Obj] = MappingProxyType({'status': {'f:metadata': {}}})
"""A `Strategy.unowned` with which a write through /status owns no metadata."""


@dataclass(frozen=True, slots=True)
class Invalid:
    """One broken rule; `message` is upstream's text, for example `Required value: must specify a name`.

    Source of texts: apimachinery/pkg/util/validation/field/errors.go.
    """

    field: str
    """JSON path as upstream prints it: `spec.containers[0].name`."""
    message: str
    cause: Cause = 'FieldValueInvalid'


class Strategy:
    """The rules that most kinds share; a kind overrides what differs."""

    gates: Gates = DEFAULT
    """The gates of the cluster. Each server has its own copy of a strategy; see `Kind.under`."""
    generation = True
    """Whether `metadata.generation` grows by one whenever `spec` changes."""
    generation_metadata: tuple[str, ...] = ()
    """Fields of the metadata whose change also raises the generation."""
    unconditional_update = True
    """Whether a PUT without a resourceVersion may overwrite the object."""
    create_through_status = False
    """Whether a write to /status creates a missing object where the same write to the resource would."""
    create_on_update = False
    """Whether a PUT of a missing object creates it (Lease, Event)."""
    default_propagation: Literal['Background', 'Orphan', 'Unsupported'] = 'Background'
    """The propagation policy of a DELETE that names none. `Unsupported` ignores the request's policy (Event)."""
    graceful = False
    """Whether a deletion first stores the deletion timestamp, even if there is nothing to wait for (Pod)."""
    orphan_warning = ''
    """The warning for a DELETE without a propagation policy, if the kind orphans its dependants by default."""
    status_on_create = False
    """Whether a create may set the status, as a node agent does when it registers its Node."""
    separates_status = True
    """Whether only /status may change the status, so that it and the main resource own separate fields."""
    tells_empty: tuple[str, ...] = ()
    """Top-level fields in which an empty list or map differs from nil, because upstream uses reflect.DeepEqual."""
    keeps_normal_form = False
    """Whether defaults and `prepare` leave a new object normalised, which saves a pass over it."""
    spares_equal_parts = False
    """Whether an update never edits a spec or status that equals the stored one, so that both objects may share it."""
    status_keeps: tuple[str, ...] = ()
    """Fields of the metadata that a write through /status leaves as they were; `*` is all of them."""
    unowned: Mapping[str, Obj] = MappingProxyType({})
    """For each subresource, further fields (as `fieldsV1`) that a write through it never adds to its managed fields."""
    returns_deleted_object = False
    """Whether a DELETE answers with the object instead of a Status."""

    deletion_finalizers: tuple[str, ...] = ()
    """Finalizers that are added when the object's deletion begins, for a cleanup by the server itself."""

    def under(self, gates: Gates) -> Self:
        """This strategy for a cluster with these gates."""
        if gates == self.gates:
            return self
        bound = copy.copy(self)
        bound.gates = gates
        return bound

    def default(self, obj: Obj) -> None:
        """Fill in the API's defaults, in place; idempotent. Runs on every write and after mutating admission."""

    def default_update(self, new: Obj, old: Obj) -> None:
        """Fill in the defaults of an update. A kind may skip the parts that equal those of the stored object."""
        self.default(new)

    def default_status(self, obj: Obj) -> None:
        """Fill in the defaults for a write that takes the spec from the stored object."""
        self.default(obj)

    def default_patched(self, obj: Obj) -> None:
        """Fill in the defaults that the next webhook sees after a patch. `default` follows the last webhook."""
        self.default(obj)
        self.default_status(obj)

    def default_stored(self, obj: Obj) -> None:
        """Fill in the defaults that a new object gets only after admission, when upstream reads it from the store."""

    def adapt(self, new: Obj, old: Obj | None) -> list[str]:
        """Adapt the object of any write to the served Kubernetes release, in place, before `prepare`.

        Returns warnings.
        """
        return []

    def prepare(self, new: Obj, old: Obj | None) -> None:
        """Reset what a client may not set, in place; `old` is None on create. `status` is handled by the registry."""

    def prepare_status(self, new: Obj, old: Obj) -> None:
        """Reset what a client may not set through /status. `spec` and most metadata are the old object's already."""

    def stamp_status(self, new: Obj, old: Obj, now: Callable[[], datetime]) -> None:
        """Set the times that the server keeps in the status, for a write through a subresource."""

    def is_slow_to_validate(self, obj: Obj) -> bool:
        """Whether `validate` would hold up other requests, and so runs in a thread."""
        return False

    def validate(self, new: Obj, old: Obj | None) -> Iterator[Invalid]:
        """The kind's own 422 rules, after metadata and schema were checked."""
        yield from ()

    def validate_for_hooks(self, new: Obj, old: Obj | None) -> list[Invalid]:
        """Those errors of `validate` with which the registry's hooks cannot read the object."""
        return []

    def refusable_empties(self, sent: Obj) -> list[FieldPath]:
        """The paths of the empty lists and maps of a request that may be refused, unlike absent ones."""
        return []

    def note_empty(self, new: Obj, old: Obj, fields: list[str]) -> Iterable[Invalid]:
        """Count an update as a change, because it has sent an empty list or map in these fields of `tells_empty`."""
        new['metadata']['generation'] = int(old['metadata'].get('generation') or 0) + 1
        return ()

    def validate_status(self, new: Obj, old: Obj) -> Iterator[Invalid]:
        yield from ()

    def warnings(self, new: Obj, old: Obj | None) -> Iterator[str]:
        """Texts for `Warning:` headers."""
        yield from ()

    def note_deletion(self, marked: Obj, now: datetime) -> None:
        """Runs when `deletion_finalizers` are added. `marked` shares all but its metadata with the stored object."""

    def status_warnings(self, new: Obj, old: Obj) -> Iterable[str]:
        """The warnings for a write through /status."""
        return ()

    def deletion_refusal(self, obj: Obj) -> str:
        """Why this object may never be deleted; empty if it may."""
        return ''

    def grace_period_s(self, obj: Obj, requested_s: int | None) -> int:
        """Seconds of graceful deletion; 0 deletes at once (every kind but Pod)."""
        return 0
