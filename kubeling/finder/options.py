"""The options of a search for an operator's bugs."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

FINDINGS_DIRECTORY = Path('.kubeling-findings')
DEFAULT_CHANGES = 60


class FaultKind(StrEnum):
    """A kind of disturbance that a real cluster can cause."""

    CRASH = 'crash'
    LOST_ANSWER = 'lost-answer'
    REFUSAL = 'refusal'
    LAG = 'lag'
    MISSED_STATE = 'missed-state'
    PAST = 'past'
    REST = 'rest'
    POD_TIMING = 'pod-timing'


@dataclass(frozen=True, kw_only=True)
class SearchOptions:
    """What to test, and for how long."""

    command: Sequence[str]
    """The operator's program with its arguments."""
    manifests: Sequence[Path | str]
    """Files, directories and kustomizations with the operator's installation and its samples."""
    scenario: Path | str | None = None
    """A scenario file, or a kuttl or chainsaw test. By default the steps are derived from the samples."""
    deployment: str = ''
    """The name of the operator's Deployment or StatefulSet, if the manifests have several."""
    namespace: str = ''
    """The namespace of objects that name none."""
    pods: Mapping[str, str] = field(default_factory=dict)
    """The script of the pods that the operator creates, such as `{'ready': 'false'}`."""
    faults: Sequence[FaultKind] = tuple(FaultKind)
    changes: int = DEFAULT_CHANGES
    """The most changes of fields that are tried. A scenario with steps gets none."""
    undisturbed: int = 0
    """If positive, inject no fault, and judge this many further undisturbed runs as if they had one."""
    budget_s: float | None = None
    """The real time after which no further fault is tried."""
    workers: int = 0
    """How many runs go on at once. By default there is one for each core."""
    kubernetes: str = ''
    controllers: Sequence[str] = ('*',)
    """The built-in controllers that run, such as `('*', '-deployment')`."""
    seed: int = 0
    directory: Path = FINDINGS_DIRECTORY
    """Where each finding is stored for its replay."""
