"""Runs a variation in forks of the cluster, and runs it again to confirm an alarm."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import NamedTuple

from kubeling.finder.judging.comparison import may_heal
from kubeling.finder.judging.findings import Alarm
from kubeling.finder.judging.names import Names, learn_names
from kubeling.finder.judging.records import Record, joined
from kubeling.finder.judging.variations import Judgement, Played, judge, may_differ_while_busy
from kubeling.finder.model import Course, RunPlan, Step, Variation
from kubeling.finder.results import Trial
from kubeling.finder.running.actions import StepRefused
from kubeling.finder.running.first_run import FirstRun
from kubeling.finder.running.forks import forked, run_again
from kubeling.finder.running.limits import run_within
from kubeling.finder.running.operator import PATIENT, SETTLED, OperatorRun, Quiet

_Judge = Callable[[Played], Judgement]


@dataclass(frozen=True, slots=True)
class Origin:
    """What all variations start from, and are compared with."""

    first: FirstRun
    """A run whose steps create the samples."""
    references: tuple[Record, ...]
    """The records of that run and of its repetition, which shows what is random."""
    names: Names


class Varied(NamedTuple):
    """What a variation has shown."""

    trial: Trial
    alarm: Alarm | None
    runs: int
    forbidden: tuple[str, ...]
    """The operator's requests that RBAC refused."""


async def origin_of(first: FirstRun) -> Origin:
    references = tuple(joined(records) for records in (first.records, await run_again(first, 1)) if records)
    return Origin(first, references, learn_names(references))


def make_variation(origin: Origin, variation: Variation, confirmed: frozenset[str] = frozenset()) -> Varied:
    """Run a variation. `confirmed` has the families of the effects that need no second run. Raises OutOfTime."""
    runs = _VariationRuns(origin, variation)
    judgement = runs.make()
    if judgement.effects and origin.names.family(judgement.effects[0]) not in confirmed:
        judgement = runs.confirm(judgement)
    trial = replace(variation.trial(judgement.outcome, judgement.detail), blocker=judgement.blocker)
    if judgement.run is None:
        return Varied(trial, None, runs.count, tuple(runs.forbidden))
    trial = replace(trial, finding=judgement.effects[0].id)
    alarm = Alarm(RunPlan(0, ()), trial, judgement.run, (), judgement.effects, variation)
    return Varied(trial, alarm, runs.count, tuple(runs.forbidden))


class _VariationRuns:
    def __init__(self, origin: Origin, variation: Variation) -> None:
        self._origin = origin
        self._variation = variation
        self._fresh: list[Played] = []
        self._played = Played()
        self.count = 0
        self.forbidden: list[str] = []

    def make(self, quiet: Quiet = SETTLED) -> Judgement:
        """Make each run once. `quiet` says how long the new object is given."""
        if self._variation.fresh:
            self._fresh.append(self._play(self._variation.fresh, quiet))
            judgement = self._judge(Played())
            if judgement.outcome != 'not tried':
                return judgement
        self._played = self._play(self._variation.course, SETTLED, self._judge)
        judgement = self._judge(self._played)
        course = self._busy_course()
        if course is None or not may_differ_while_busy(judgement):
            return judgement
        busy = self._play(course, SETTLED, lambda busy: self._judge(replace(self._played, busy=busy)))
        self._played = replace(self._played, busy=busy)
        return self._judge(self._played)

    def _busy_course(self) -> Course | None:
        """For a field, the course that makes the change before the samples' pods have finished, if any do."""
        first = self._origin.first
        fresh = self._variation.fresh
        if fresh is None or not any(record.finishes_pods for record in first.records[fresh.start :]):
            return None
        change = self._variation.course.steps[0]
        return Course(fresh.start, (change,), tuple(first.steps[fresh.start :]), holds_pods=True)

    def confirm(self, alarm: Judgement) -> Judgement:
        """Make all runs again. The second new object also shows which of its values are random."""
        earlier = self._played
        again = self.make(PATIENT if may_heal(alarm.effects) else SETTLED)  # time alone may have made the difference
        if earlier.records and self._fresh:
            alarm = self._judge(earlier)
        if not (alarm.effects or again.effects):
            return again
        if again.effects and again.effects[0].id in {effect.id for effect in alarm.effects}:
            return again
        return Judgement('unconfirmed', str((alarm.effects or again.effects)[0]))

    def _judge(self, played: Played) -> Judgement:
        origin = self._origin
        accepts_unready = origin.first.setup.accepts_unready
        return judge(self._variation, origin.references, self._fresh, played, accepts_unready=accepts_unready)

    def _play(self, course: Course, quiet: Quiet, judging: _Judge | None = None) -> Played:
        self.count += 1
        played = run_within(_play(self._origin.first, course, self.count, quiet, judging))
        # A prelude may create the samples in a namespace for which the operator's role is not meant.
        if not course.prelude:
            self.forbidden += [request for record in played.records for request in record.forbidden]
        return played


async def _play(first: FirstRun, course: Course, number: int, quiet: Quiet, judging: _Judge | None) -> Played:
    """Run the steps of a course until one is refused. With a judge, the operator gets time to correct a wrong state."""
    played = Played()
    async with forked(first, course.start, seed=number + 1, later_s=number) as operator:
        operator.holds_pods = course.holds_pods

        async def with_present_step() -> Played:
            return replace(played, records=(*played.records, await operator.record()))

        async def is_decided() -> bool:
            if judging is None or (played.records and judging(played).effects):
                return True
            return not may_heal(judging(await with_present_step()).effects)

        try:
            for step in course.prelude:
                await _make(operator, step, quiet)
                played = replace(played, prelude=(*played.prelude, await operator.record()))
            for step in course.steps:
                await _make(operator, step, quiet)
                if not await is_decided():
                    await operator.settle(PATIENT, is_decided)
                played = await with_present_step()
        except StepRefused as e:
            return replace(await with_present_step(), refusal=str(e))
    return played


async def _make(operator: OperatorRun, step: Step, quiet: Quiet) -> None:
    operator.begin_anew()
    await operator.perform(step)
    await operator.settle(quiet)
