"""What a run is made of: the installation, the steps of the scenario, and one fault."""

import re
from dataclasses import dataclass, field
from typing import Any, Literal

from kcore.meta.objects import Obj, name_of
from kubeling.finder.options import FaultKind
from kubeling.finder.results import Trial, TrialOutcome

NODES = 3
"""Many applications want three members on different nodes."""
MARKER = 'kubeling'
"""The word in the keys and values that a variation invents."""
NO_POD = 'it owns no long-running pod'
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


def padded(name: str, length: int) -> str:
    return name.ljust(length, 'x')


def without_padding(text: str, sign: str = 'x…x') -> str:
    """A text in which the names of `padded` are short enough to read."""
    return re.sub(r'x{8,}', sign, text)


@dataclass(frozen=True, slots=True)
class Action:
    """One thing that the operator's user does."""

    verb: Literal[
        'apply', 'merge', 'patch', 'delete', 'wait', 'create-longest', 'delete-foreground', 'delete-pod', 'set-ready'
    ]
    """`merge` creates the object, or else sends it as a merge patch. `create-longest` first lengthens its name.

    `delete-pod` and `set-ready` act on a pod that descends from `owner`.
    """
    target: str = ''
    """`KIND/NAME`. For a delete it may be a `KIND`."""
    namespace: str = ''
    body: Any = None
    """The object, the patch, the readiness, or the seconds to wait. A patch that is a list is a JSON patch."""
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
class Course:
    """The steps of one run of a variation."""

    start: int
    """How many samples exist when the run begins."""
    steps: tuple[Step, ...]
    prelude: tuple[Step, ...] = ()
    """Steps that come first, and are not judged."""
    holds_pods: bool = False
    """Whether the pods that are meant to finish keep running."""


@dataclass(frozen=True, slots=True)
class Variation:
    """Something else that a user may do with a sample, such as changing one field. It is tried without a fault."""

    kind: Literal['field', 'name', 'deletion', 'pod', 'stranger', 'secret']
    title: str
    course: Course
    fresh: Course | None = None
    """For a field, the run that creates the sample with the change."""
    field: str = ''
    is_guess: bool = False
    """Whether the field's new value may be nonsense."""
    is_removal: bool = False
    """Whether the field is an optional section, which the change removes."""

    def trial(self, outcome: TrialOutcome, detail: str = '') -> Trial:
        return Trial(None, self.title, 'no fault', outcome, detail=detail, field=self.field)


@dataclass(frozen=True, slots=True)
class Installation:
    """The objects that exist before the operator starts."""

    objects: tuple[Obj, ...]
    namespace: str
    workload: Obj | None
    """The operator's Deployment or StatefulSet, which is also among the objects."""
    of_helm_3: tuple[Obj, ...] = ()
    """Those of the objects that Helm 3 would create, even with an unknown field or a repeated key in a list."""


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

    @property
    def accepts_unready(self) -> bool:
        """Whether the user has said that no pod need become ready, and so that the application never answers."""
        return self.pods.get('*', {}).get('ready', '').lower() == 'false'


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
