"""What a kind *is*: one declaration that names, shapes, prints and constrains a resource.

Built-in kinds are declared in `kapi/kinds/<group>/<kind>.py`; a CustomResourceDefinition builds the very same `Kind`
at run time, so that everything below the declaration is shared.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cached_property
from typing import Any

from kapi.registry.conversion import Conversion, Definition
from kapi.registry.strategy import Strategy
from kcore.features.gates import Gates
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj

STANDARD_VERBS = ('create', 'delete', 'deletecollection', 'get', 'list', 'patch', 'update', 'watch')
READ_WRITE = ('get', 'patch', 'update')

CellOf = Callable[[Obj, datetime], Any]
"""A function that computes a Table cell (text, number, boolean or None) from an object and the current time."""

RowConditionsOf = Callable[[Obj], list[Obj]]
"""A function that computes the `conditions` of an object's Table row."""

TextOf = Callable[[Obj], str]
"""A function that computes the text which a field selector compares, if that is not simply the value at a path."""


@dataclass(frozen=True, slots=True)
class PrinterColumn:
    """One column of the server-side Table (`kubectl get`)."""

    name: str
    """The column's name; empty for a last cell that upstream sends without a column."""
    value: str | CellOf
    """The cell's source: a dotted path into the object, or a function."""
    type: str = 'string'
    """OpenAPI type: string, integer, number, boolean, date."""
    format: str = ''
    priority: int = 0
    """The column's priority: 0 is always shown, 1 only with `-o wide`."""
    description: str = ''
    gate: str = ''
    """The column is shown only while this gate is open."""
    until: str = ''
    """The column is shown only while this gate is closed."""

    def is_shown(self, gates: Gates) -> bool:
        return (not self.gate or gates.is_enabled(self.gate)) and not (self.until and gates.is_enabled(self.until))


@dataclass(frozen=True, slots=True)
class StatusSubresource:
    """`/status`: writes touch `status` only; main-endpoint writes never touch it."""

    name: str = 'status'
    verbs: tuple[str, ...] = READ_WRITE


@dataclass(frozen=True, slots=True)
class ScaleSubresource:
    """`/scale`: an autoscaling/v1 Scale computed from three paths of the object."""

    replicas: str
    status_replicas: str
    selector: str = ''
    """Path of a LabelSelector (or a plain map of labels); printed in string form into `status.selector`."""
    name: str = 'scale'
    verbs: tuple[str, ...] = READ_WRITE


@dataclass(frozen=True, slots=True)
class AliasView:
    """A built-in view of objects that are stored as `stored`. The functions do not change their argument."""

    stored: Kind
    to_served: Callable[[Obj], Obj]
    to_stored: Callable[[Obj], Obj]
    replaces_rules: bool = False
    """Whether a write through the alias is validated only by the alias's strategy, and not by the stored kind's."""


@dataclass(frozen=True)
class Kind:
    """Everything the generic registry, discovery, OpenAPI, Table and watch cache need to know of a resource."""

    resource: Resource
    strategy: Strategy = field(default_factory=Strategy)
    singular: str = ''
    """The singular name; if empty, the kind in lower case."""
    short: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    verbs: tuple[str, ...] = STANDARD_VERBS
    subresources: tuple[StatusSubresource | ScaleSubresource, ...] = ()
    """The generic subresources. Those with handlers or rules of their own are in `kapi/server/routes.py`."""
    columns: tuple[PrinterColumn, ...] = ()
    """The Table's columns after Name, with which every Table begins (but see `name_first`).

    Age appears only if listed.
    """
    name_first: bool = True
    """False for the rare Table (events) that declares its own Name column elsewhere."""
    row_conditions: RowConditionsOf | None = None
    row_omits: tuple[str, ...] = ()
    """The annotations that are left out of Table rows and PartialObjectMetadata.

    Upstream shows its internal type there, which has fields for them.
    """
    row_order: Callable[[Obj], Any] | None = None
    """Sort key of the rows of a list; None: in the order of names."""
    list_columns: Callable[[Kind, Sequence[Obj]], tuple[PrinterColumn, ...]] | None = None
    """Makes the columns for the objects of one list, where a cell depends on the other rows."""
    selectable: Mapping[str, str | TextOf] = field(default_factory=dict)
    """Field selector label → dotted path or function, beyond metadata.name and metadata.namespace."""
    selectable_gates: Mapping[str, str] = field(default_factory=dict)
    """The labels of `selectable` that exist only while a gate is open."""
    conversion: Conversion | None = None
    """Converts between the stored and the served version; None if they are the same."""
    definition: Definition | None = None
    """All versions of a custom kind; None for a built-in one."""
    storage: Resource | None = None
    """The resource under which the objects are stored, if that is another one (v1 events for events.k8s.io/v1)."""
    alias: AliasView | None = None
    """Set when this is another group's or version's view of a built-in kind; see `kapi.registry.alias`."""

    deprecation: str = ''
    """The warning that every request for the resource gets."""
    edition: str = ''
    """Identifies this definition of a custom kind, so that output cached for an earlier definition is not reused."""
    plural_kind: str = ''
    """Kind of a list of objects; `<kind>List` when empty."""
    gate: str = ''
    """The kind is served by default only while this gate is open."""
    _gates: Gates | None = None

    def under(self, gates: Gates) -> Kind:
        """The kind adapted to a cluster's feature gates.

        The catalog and the resource registry do this for every kind.
        """
        if self._gates is gates:
            return self
        if gates not in self._bound:
            self._bound[gates] = replace(
                self,
                strategy=self.strategy.under(gates),
                columns=tuple(c for c in self.columns if c.is_shown(gates)),
                selectable={
                    label: source
                    for label, source in self.selectable.items()
                    if label not in self.selectable_gates or gates.is_enabled(self.selectable_gates[label])
                },
                alias=self.alias and replace(self.alias, stored=self.alias.stored.under(gates)),
                _gates=gates,
            )
        return self._bound[gates]

    @cached_property
    def _bound(self) -> dict[Gates, Kind]:
        return {}

    @property
    def list_kind(self) -> str:
        return self.plural_kind or f'{self.resource.kind}List'

    @cached_property
    def has_status(self) -> bool:
        return any(isinstance(s, StatusSubresource) for s in self.subresources)
