"""What a search reports: its progress, its findings and its verdict."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Literal

from kubeling.finder.options import FaultKind

Phase = Literal['undisturbed runs', 'variations', 'faults']
TrialOutcome = Literal[
    'passed',
    'alarm',
    'unconfirmed',
    'not reached',
    'not tried',
    'error',
    'refused',
    'declined',
    'no effect',
    'not compared',
]


class Severity(StrEnum):
    """The class of a finding's effect, worst first. A note does not fail a search."""

    LOST_DATA = 'lost data'
    STUCK = 'stuck'
    HOT_LOOP = 'hot loop'
    EXIT = 'exit'
    WRONG_STATE = 'wrong state'
    LEAK = 'leak'
    CHURN = 'churn'
    NOTE = 'note'

    @property
    def rank(self) -> int:
        return list(Severity).index(self)


class Verdict(StrEnum):
    """The outcome of a search. All but the first two mean that the operator was not really tested."""

    PASSED = 'passed'
    FINDINGS = 'findings'
    STUCK_ON_APPLICATION = 'stuck on its application'
    LACKS_RIGHT = 'lacks a right'
    NO_PROGRESS = 'made no progress'
    DOES_NOT_RUN = 'does not run'
    INCOMPLETE = 'incomplete'


@dataclass(frozen=True, slots=True)
class Entry:
    """One line of a timeline."""

    time_s: float
    """Virtual seconds since the run's first step began."""
    actor: Literal['operator', 'scenario', 'cluster', 'fault']
    text: str
    """What happened, such as `create secrets/db-tls`."""
    detail: str = ''
    """The changed fields of an update, such as `spec.replicas: 3 → 4`."""
    differs: bool = False
    """Whether the other timeline lacks this write."""


@dataclass(frozen=True, slots=True)
class Trial:
    """One planned fault or variation, and what became of it."""

    kind: FaultKind | None
    """None for a run without a fault."""
    step: str
    """The step of the scenario, such as `create site/web`."""
    fault: str
    """A phrase such as `a crash after create secrets/db-tls`."""
    outcome: TrialOutcome
    """`unconfirmed`: a second run did not show the alarm. `not tried`: the search ended before.

    Only a variation can be `refused` by the cluster, be `declined` by the operator, have `no effect` on any child, or
    be `not compared`.
    """
    finding: str = ''
    """The id of an alarm's finding."""
    detail: str = ''
    """The text of an error, the effect of an unconfirmed alarm, or the reason for the outcome of a variation."""
    cpu_s: float = 0.0
    """The CPU time of the run, without that of the operator and of its monitor."""
    field: str = ''
    """The field that a variation changes, such as `site.spec.replicas`."""
    blocker: str = ''
    """What kept a variation from being compared, and the remedy. With one, the search does not pass.

    It is empty if the variation has nothing to compare, as with a field that changes only a Job.
    """


@dataclass(frozen=True, slots=True)
class Finding:
    """One effect, with all faults that cause it. The evidence is that of the first of them."""

    id: str
    """A name that depends only on the effect, so that later searches give the same one."""
    severity: Severity
    title: str
    """The worst effect, such as `secrets/db-tls is missing`."""
    effects: tuple[str, ...]
    """The further differences from the undisturbed runs, worst first."""
    trials: tuple[Trial, ...]
    first_difference: str
    """A sentence about the first differing write. It is empty if there is none."""
    causes: tuple[Entry, ...]
    """What led to that write, oldest first."""
    log: tuple[str, ...]
    """The operator's output around that write."""
    undisturbed: tuple[Entry, ...]
    faulted: tuple[Entry, ...]
    aliases: tuple[str, ...] = ()
    """The ids of the same effect on other samples. Accepting any of them accepts the finding."""


@dataclass(frozen=True, slots=True)
class Progress:
    """The state of a running search."""

    phase: Phase
    done: int
    total: int
    findings: tuple[Finding, ...]
    elapsed_s: float
    step: str = ''
    """During the first run, the step that has just begun."""
    warnings: tuple[str, ...] = ()
    """What already keeps the search from passing, so that the user may rather end it and correct the input."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """The report of a search or of a replay."""

    verdict: Verdict
    reason: str = ''
    """For an operator that was not really tested: why, and what to do. It may have several lines."""
    findings: tuple[Finding, ...] = ()
    """Worst first. There may be some with any verdict."""
    trials: tuple[Trial, ...] = ()
    variations: tuple[Trial, ...] = ()
    """The changes of fields and the further steps, which need no fault. Those that were not tried are included."""
    steps: tuple[str, ...] = ()
    remarks: tuple[str, ...] = ()
    """Sentences about what was left out or assumed, and whether the operator ran in real time."""
    interrupted: bool = False
    runs: int = 0
    elapsed_s: float = 0.0
