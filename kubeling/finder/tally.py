"""The outcomes of a search's trials so far, and the alarms that follow from them."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from kubeling.finder.judging.baseline import Baseline, control_of
from kubeling.finder.judging.comparison import compare, is_alarming
from kubeling.finder.judging.findings import Alarm
from kubeling.finder.judging.records import Record
from kubeling.finder.model import RunPlan
from kubeling.finder.running.trials import Outcome, TrialJob, planned
from kubeling.finder.running.workers import Failure


class Tally:
    """Hands out the planned trials, and takes in their outcomes."""

    def __init__(self, baseline: Baseline, plans: Sequence[RunPlan]) -> None:
        self.baseline = baseline
        self.trials = [planned(plan, baseline.steps) for plan in plans]
        self.runs = 0
        self._plans = plans
        self._alarms: dict[int, Alarm] = {}
        self._controls: dict[RunPlan, list[Record]] = {}
        self._confirmed: set[str] = set()

    @property
    def alarms(self) -> list[Alarm]:
        return [self._alarms[number] for number in sorted(self._alarms)]

    def jobs(self) -> Iterator[TrialJob]:
        for number, plan in enumerate(self._plans):
            yield TrialJob(number, plan, tuple(self._controls.get(control_of(plan), ())), frozenset(self._confirmed))

    def add(self, job: TrialJob, outcome: Outcome | Failure) -> None:
        if isinstance(outcome, Failure):
            self.trials[job.number] = replace(self.trials[job.number], outcome='error', detail=outcome.text)
            return
        self.trials[job.number] = outcome.trial
        self.runs += outcome.runs
        self._confirmed |= outcome.confirmed
        self._controls.setdefault(control_of(job.plan), []).extend(outcome.controls)
        for number, alarm in list(self._alarms.items()) if outcome.controls else ():
            if control_of(alarm.plan) == control_of(job.plan):
                self._judge(number, alarm.run)
        if outcome.run:
            self._judge(job.number, outcome.run)

    def _judge(self, number: int, run: Record) -> None:
        """Judge a run by all controls that are known by now. A new one may show that the fault was not the cause."""
        plan = self._plans[number]
        controls = (*self.baseline.controls(plan), *self._controls[control_of(plan)])
        effects = compare(run, controls, self.baseline.names, plan.kind)
        trial = replace(self.trials[number], outcome='passed', finding='')
        self._alarms.pop(number, None)
        if effects and self.baseline.names.family(effects[0]) in self._confirmed:
            trial = replace(trial, outcome='alarm', finding=effects[0].id)
            self._alarms[number] = Alarm(plan, trial, run, controls, tuple(effects))
        elif is_alarming(effects):
            trial = replace(trial, outcome='unconfirmed', detail=str(effects[0]))
        self.trials[number] = trial
