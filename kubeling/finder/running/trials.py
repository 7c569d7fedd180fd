"""One trial: a run with a fault and, if it differs, runs without the fault and a second one with it."""

import os
from dataclasses import dataclass, field, replace

from kubeling.finder.judging.baseline import Baseline, control_of, step_title
from kubeling.finder.judging.comparison import compare, is_alarming, may_heal
from kubeling.finder.judging.records import Effect, Record
from kubeling.finder.model import RunPlan, Step
from kubeling.finder.results import Trial
from kubeling.finder.running.actions import StepRefused
from kubeling.finder.running.first_run import FirstRun
from kubeling.finder.running.forks import Judge, run_plan
from kubeling.finder.running.operator import PATIENT, SETTLED, Quiet
from kubeling.testing import run

CONTROLS = 2
"""How many runs without the fault an alarm must differ from, beside the undisturbed runs of the whole scenario."""
CONFIRMATIONS = 2
"""How many tries an alarm has to show again."""
SEEDS_PER_TRIAL = 10


@dataclass(frozen=True, slots=True)
class TrialJob:
    """A trial to make, with what earlier ones have learned."""

    number: int
    plan: RunPlan
    controls: tuple[Record, ...]
    """The known runs of the plan's control."""
    confirmed: frozenset[str]
    """The families of the effects that need no second run."""


@dataclass(slots=True)
class Outcome:
    """What a trial has shown."""

    trial: Trial
    run: Record | None = None
    """The record of an alarm."""
    controls: list[Record] = field(default_factory=list)
    """The new runs of the plan's control."""
    confirmed: frozenset[str] = frozenset()
    """The families of the effects that two runs have shown."""
    runs: int = 0


def planned(plan: RunPlan, steps: tuple[Step, ...]) -> Trial:
    return Trial(plan.kind, step_title(plan, steps), plan.fault.text if plan.fault else 'no fault', 'not tried')


def make_trial(first: FirstRun, baseline: Baseline, job: TrialJob) -> Outcome:
    return _TrialRuns(first, baseline, job).make()


class _TrialRuns:
    def __init__(self, first: FirstRun, baseline: Baseline, job: TrialJob) -> None:
        self._first = first
        self._baseline = baseline
        self._family = baseline.names.family
        self._job = job
        self._outcome = Outcome(planned(job.plan, baseline.steps))

    def make(self) -> Outcome:
        outcome = self._outcome
        began_s = _cpu_s()
        record = self._run(self._job.plan, self._judge)
        outcome.trial = replace(outcome.trial, cpu_s=_cpu_s() - began_s, outcome='passed' if record else 'not reached')
        effects = self._controlled(record) if record else []
        if effects and self._confirms(effects):
            outcome.trial = replace(outcome.trial, outcome='alarm')
            outcome.run = record
        elif is_alarming(effects):
            outcome.trial = replace(outcome.trial, outcome='unconfirmed', detail=str(effects[0]))
        return outcome

    def _judge(self, record: Record) -> list[Effect]:
        plan = self._job.plan
        controls = [*self._baseline.controls(plan), *self._job.controls, *self._outcome.controls]
        return compare(record, controls, self._baseline.names, plan.kind)

    def _controlled(self, record: Record) -> list[Effect]:
        """The effects that remain when the plan has also been run without its fault."""
        effects = self._judge(record)
        for known in range(len(self._job.controls), CONTROLS):
            if not effects or (not is_alarming(effects) and self._family(effects[0]) in self._job.confirmed):
                break
            is_long = may_heal(effects) and known == CONTROLS - 1  # time alone may have made the difference
            control = self._run(control_of(self._job.plan), PATIENT if is_long else SETTLED)
            if control:
                self._outcome.controls.append(control)
            effects = self._judge(record)
        return effects

    def _confirms(self, effects: list[Effect]) -> bool:
        if self._family(effects[0]) in self._job.confirmed:
            return True
        for _ in range(CONFIRMATIONS if is_alarming(effects) else 1):
            again = self._run(self._job.plan, self._judge)
            repeated = {effect.id for effect in self._judge(again)} if again else set()
            if effects[0].id in repeated:
                self._outcome.confirmed = frozenset(self._family(e) for e in effects if e.id in repeated)
                return True
        return False

    def _run(self, plan: RunPlan, ending: Judge | Quiet) -> Record | None:
        outcome = self._outcome
        outcome.runs += 1
        seed = self._first.setup.seed + (self._job.number + 1) * SEEDS_PER_TRIAL + outcome.runs
        try:
            return run(run_plan(self._first, self._baseline.names, plan, seed, ending))
        except StepRefused as e:
            outcome.trial = replace(outcome.trial, detail=f'the step was refused: {e}')
            return None


def _cpu_s() -> float:
    times = os.times()
    return times.user + times.system
