"""What a run is made of: the installation, the steps of the scenario, and one fault."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Literal

from kcore.meta.objects import Obj, name_of
from kubeling.finder.options import FaultKind

NODES = 3
"""Many applications want three members on different nodes."""
Scripts = dict[str, dict[str, str]]
"""The scripts of simulated containers, by image. `*` stands for all images."""


def group_of(obj: Obj) -> str:
    return str(obj['apiVersion']).rpartition('/')[0]


def target_of(obj: Obj) -> str:
    """An object as `KIND.VERSION.GROUP/NAME`, or as `KIND/NAME` in the core group."""
    group, _, version = obj['apiVersion'].rpartition('/')
    suffix = f'.{version}.{group}' if group else ''
    return f'{obj["kind"].lower()}{suffix}/{name_of(obj)}'.rstrip('/')


def short(target: str) -> str:
    """A target without its version and group."""
    kind, slash, name = target.partition('/')
    return kind.partition('.')[0] + slash + name


@dataclass(frozen=True, slots=True)
class Action:
    """One thing that the operator's user does."""

    verb: Literal['apply', 'merge', 'patch', 'delete', 'wait']
    """`merge` creates the object, or else sends it as a merge patch."""
    target: str = ''
    """`KIND/NAME`. For a delete it may be a `KIND`."""
    namespace: str = ''
    body: Any = None
    """The object, the patch, or the seconds to wait. A patch that is a list is a JSON patch."""
    selector: str = ''
    owner: str = ''
    """If set, delete only the first object that has an owner of this name."""


@dataclass(frozen=True, slots=True)
class Assertion:
    """A condition that must hold when a step has settled, in the words of `Cluster.eventually`."""

    target: str
    condition: str
    namespace: str = ''


@dataclass(frozen=True, slots=True)
class Step:
    """Actions after which the cluster settles and is compared."""

    title: str
    actions: tuple[Action, ...]
    assertions: tuple[Assertion, ...] = ()


@dataclass(frozen=True, slots=True)
class Installation:
    """The objects that exist before the operator starts."""

    objects: tuple[Obj, ...]
    namespace: str
    workload: Obj | None
    """The operator's Deployment or StatefulSet, which is also among the objects."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Setup:
    """What all runs of a search have in common."""

    command: tuple[str, ...]
    installation: Installation
    namespace: str
    """The default namespace of the steps."""
    pods: Scripts
    nodes: int = NODES
    kubernetes: str = ''
    controllers: tuple[str, ...] = ('*',)
    seed: int = 0


@dataclass(frozen=True, slots=True)
class WriteName:
    """A write of the operator, named so that it can be found in another run of the same step."""

    verb: str
    resource: str
    """The resource as RBAC names it."""
    namespace: str
    name: str
    """A pattern, with `*` for the random parts."""
    occurrence: int = 1

    def __str__(self) -> str:
        plural, _, subresource = self.resource.partition('/')
        text = f'{self.verb} {plural}/{self.name} {subresource}'.rstrip()
        return text if self.occurrence == 1 else f'{text} (no. {self.occurrence})'


@dataclass(frozen=True, slots=True)
class Moment:
    """An instant of the first undisturbed run."""

    step: int
    place: Literal['begun', 'settled'] | WriteName
    """Right after the step's actions, at its end, or just before a write."""


@dataclass(frozen=True, slots=True)
class Fault:
    """One disturbance. Its kind decides which of the other fields count."""

    kind: FaultKind
    text: str
    write: WriteName | None = None
    status: int = 0
    down_s: float = 0.0
    resource: str = ''
    moment: Moment | None = None
    pods: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class RunPlan:
    """One run: a new operator in a fork of the cluster before the step `start`, some steps, and at most one fault."""

    start: int
    steps: tuple[int, ...]
    fault: Fault | None = None
    unrecorded: int = 0
    """How many of the steps pass before the record begins."""

    @property
    def kind(self) -> FaultKind | None:
        return self.fault.kind if self.fault else None
