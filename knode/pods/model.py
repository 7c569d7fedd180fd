"""Data types of the pod worker's pure functions: a view of a pod, and actions."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

from kcore.meta.objects import Obj
from knode.runtime.driver import ContainerRecord

ContainerKind = Literal['init', 'sidecar', 'main', 'ephemeral']

SPEC_FIELD_OF_KIND: Mapping[str, str] = {
    'init': 'initContainers',
    'sidecar': 'initContainers',
    'main': 'containers',
    'ephemeral': 'ephemeralContainers',
}
"""The field of the pod spec that lists the containers of each kind."""

CONTAINER_CREATING = 'ContainerCreating'
EVICTED = 'Evicted'

MINIMUM_GRACE_S = 1.0
"""The grace period of a container whose pod is deleted with grace 0 or by force."""
SIGNAL_GRACE_S = 2.0
"""The least time between a container's stop signal and SIGKILL, however little of its grace period is left."""
BACKOFF_CAP_S = 300.0


@dataclass(frozen=True, slots=True)
class WaitingReason:
    """Why a container has not been started."""

    reason: str
    """The reason in the container's status; CREATING while its start is under way."""
    message: str = ''
    retry_at: float = 0.0
    """When the start is tried again, in wall seconds."""


@dataclass(frozen=True, slots=True)
class PodFailure:
    """Why the node ends a pod, as in an eviction. The pod's phase is Failed, whatever its containers' exit codes."""

    reason: str
    message: str
    grace_s: float | None = None
    """The containers' grace period; None means the pod's own."""
    disruption: str = ''
    """Reason of the DisruptionTarget condition; empty: the pod was not disrupted."""
    disruption_message: str = ''
    """The message of the DisruptionTarget condition, if it differs from `message`."""
    refused: bool = False
    """The node never admitted the pod, so its status lists no containers."""


@dataclass(frozen=True, slots=True)
class Pending:
    """Why a requested resize has not been granted."""

    reason: Literal['Deferred', 'Infeasible']
    message: str


@dataclass(frozen=True, slots=True)
class ProbeResults:
    """The probe results of one running container."""

    started: bool = True
    ready: bool = True
    restart_reason: str = ''
    """Why the container must be restarted; empty if it need not be."""


@dataclass(frozen=True, slots=True)
class PodView:
    """A snapshot of a pod and its containers: all that a decision may depend on."""

    pod: Obj
    """The pod as the API has it, but with the resources that the node has granted."""
    records: Mapping[str, Sequence[ContainerRecord]]
    """The attempts of each container by name, oldest first."""
    now: float
    """The current time in wall seconds."""
    sandbox: str = ''
    """Identity of the living sandbox; empty: there is none."""
    grace_s: float | None = None
    """The containers' grace period if the pod has to end; None otherwise."""
    failure: PodFailure | None = None
    waits: Mapping[str, WaitingReason] = field(default_factory=dict)
    probe_results: Mapping[str, ProbeResults] = field(default_factory=dict)
    """The probe results by container id. A container without an entry has no probes."""
    awaiting_post_start: frozenset[str] = frozenset()
    """Ids of containers whose postStart hook is under way or has failed. They do not count as running."""
    pending: Pending | None = None
    """Why a requested resize was not granted."""
    resize_error: str = ''
    """Why a resize that was granted could not be carried out."""
    resize_generation: int = 0
    """The generation of the pod whose resize was granted last; 0 if that is not known."""
    backoff_cap_s: float = BACKOFF_CAP_S
    round: int = 0
    """How often all containers were restarted; see `knode.pods.restarts`."""
    paused_until: float | None = None
    """The time in wall seconds at which containers may start after a restart of them all; None once it has passed."""
    is_paced: bool = False
    """Whether the pod gets a kubelet's delays."""
    is_broken: bool = False
    """Whether the living sandbox has to be replaced."""

    @property
    def spec(self) -> Obj:
        spec: Obj = self.pod['spec']
        return spec

    def latest(self, name: str) -> ContainerRecord | None:
        records = self.records.get(name)
        return records[-1] if records else None

    def probe_results_of(self, record: ContainerRecord | None) -> ProbeResults:
        return self.probe_results.get(record.id, ProbeResults()) if record else ProbeResults(started=False, ready=False)

    def running(self) -> list[ContainerRecord]:
        return [r for records in self.records.values() for r in records if r.running]


def deletion_grace_s(pod: Obj) -> float | None:
    """The grace period of a pod that is being deleted; None for any other."""
    meta = pod['metadata']
    if not meta.get('deletionTimestamp'):
        return None
    grace = meta.get('deletionGracePeriodSeconds')
    return max(float(pod['spec'].get('terminationGracePeriodSeconds', 30) if grace is None else grace), MINIMUM_GRACE_S)


def containers_of(spec: Obj) -> list[tuple[Obj, ContainerKind]]:
    """Every container with its kind, in the order of starting."""
    found: list[tuple[Obj, ContainerKind]] = [
        (c, 'sidecar' if c.get('restartPolicy') == 'Always' else 'init') for c in spec.get('initContainers') or ()
    ]
    found += [(c, 'main') for c in spec.get('containers') or ()]
    found += [(c, 'ephemeral') for c in spec.get('ephemeralContainers') or ()]
    return found


@dataclass(frozen=True, slots=True)
class OpenSandbox:
    """The action that opens the pod's sandbox."""


@dataclass(frozen=True, slots=True)
class CloseSandbox:
    """The action that removes the pod's sandbox."""


@dataclass(frozen=True, slots=True)
class Start:
    """The action that starts an attempt of a container."""

    container: Obj
    kind: ContainerKind
    attempt: int
    backoff_s: float
    """The back-off to wait after this attempt ends, before the next one."""
    round: int = 0


@dataclass(frozen=True, slots=True)
class Stop:
    """The action that stops a running container."""

    record: ContainerRecord
    grace_s: float
    message: str
    """The Killing event's text."""
    prestop: bool = True
    held: bool = False
    """It is not yet the container's turn to stop: its preStop hook runs, but the signal waits."""
    replaces: bool = False
    """Whether another attempt of the container follows, whatever the restart policy says."""
    reason: str = ''
    """The reason that the container's status gives for its end; empty: that of its exit code."""

    @property
    def facts(self) -> dict[str, Any]:
        """The facts that the attempt's record has to get before the stop."""
        wanted = {'replaced': self.replaces, 'reason': self.reason}
        return {name: value for name, value in wanted.items() if value and not getattr(self.record.facts, name)}


@dataclass(frozen=True, slots=True)
class Resize:
    """Change the limits of a running container."""

    record: ContainerRecord
    container: Obj


Action = OpenSandbox | CloseSandbox | Start | Stop | Resize


@dataclass(frozen=True, slots=True)
class Decision:
    """The actions that a pod needs now, and when to decide again."""

    actions: tuple[Action, ...] = ()
    wake_at: float | None = None
    """Wall seconds at which time alone changes the decision or the status."""
    done: bool = False
    """The pod had to end and nothing of it runs any more."""

    @property
    def restarts_a_container(self) -> bool:
        """Whether a container is restarted. Its exit is then reported first, since the next attempt would hide it."""
        return any(isinstance(action, Start) and action.attempt for action in self.actions)
