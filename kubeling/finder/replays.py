"""Repeats the run that showed a finding."""

import shlex
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from kcore.env import Env
from kubeling.finder import cases
from kubeling.finder.judging.comparison import compare, is_alarming
from kubeling.finder.judging.findings import Alarm, finding_of
from kubeling.finder.judging.records import Effect, Record
from kubeling.finder.judging.undisturbed import effects_of
from kubeling.finder.judging.verdicts import obstacle_of
from kubeling.finder.model import Variation
from kubeling.finder.options import FINDINGS_DIRECTORY
from kubeling.finder.results import Progress, Result, Verdict
from kubeling.finder.running.actions import StepRefused
from kubeling.finder.running.first_run import FirstRun, run_first
from kubeling.finder.running.forks import run_plan
from kubeling.finder.running.limits import RUN_S, OutOfTime, interruptible, run_within
from kubeling.finder.running.operator import AS_EXPECTED, BRIEF, SETTLED, Quiet
from kubeling.finder.running.trials import planned
from kubeling.finder.running.variations import make_variation, origin_of
from kubeling.finder.search import OnProgress, require_program
from kubeling.testing import UsageError

TRIES = 3
"""An operator's threads are outside the seed, so one run may miss a finding."""


def replay(
    finding: str, command: Sequence[str], directory: Path = FINDINGS_DIRECTORY, on_progress: OnProgress | None = None
) -> Result:
    """Repeat a finding of an earlier search. A file never decides which program runs. Raises UsageError."""
    clock = Env.real().clock
    began_s = clock.monotonic()
    case = cases.load(directory, finding)
    if not command:
        raise UsageError(f"a replay needs the operator's command; the search had: -- {shlex.join(case.setup.command)}")
    require_program(command)
    setup = replace(case.setup, command=tuple(command))

    def report(step: str = '', _untested: Sequence[str] = ()) -> None:
        if on_progress:
            on_progress(Progress('faults', 0, 1, (), clock.monotonic() - began_s, step))

    plan = case.plan
    steps = case.steps[: plan.start if case.controls else plan.start + len(plan.steps)]
    if case.variation:
        steps = case.steps
    quiet_s = case.pause_s + BRIEF.most_s
    quiet = Quiet(quiet_s, quiet_s + AS_EXPECTED.least_s, 1) if case.controls else SETTLED
    try:
        with interruptible():
            report()
            first = run_within(run_first(setup, steps, (), report, quiet))
            result = _obstructed(case, first, len(steps))
            if result is None:
                result = _varied(case, case.variation, first) if case.variation else _judged(case, first)
    except OutOfTime:
        result = Result(verdict=Verdict.INCOMPLETE, reason=f'A run did not end within {RUN_S:g}s.')
    except KeyboardInterrupt:
        result = Result(verdict=Verdict.INCOMPLETE, reason='The replay was interrupted.', interrupted=True)
    titles = tuple(step.title for step in case.steps[: max(len(steps), plan.start + len(plan.steps))])
    return replace(result, steps=titles, elapsed_s=clock.monotonic() - began_s)


def _obstructed(case: cases.Case, first: FirstRun, steps: int) -> Result | None:
    """The result of a replay that does not get as far as the finding."""
    obstacle = obstacle_of(first.start, first.steps, first.records)
    is_idle = obstacle is not None and obstacle.verdict is Verdict.NO_PROGRESS and steps > 0 and not case.controls
    is_idle = is_idle and not any(record.flaws for record in first.records)  # all its writes may be refused
    if obstacle and (is_idle or obstacle.verdict is Verdict.DOES_NOT_RUN):
        return Result(verdict=obstacle.verdict, reason=obstacle.reason, runs=1)
    if len(first.steps) < steps or (first.is_cut and (case.controls or case.variation)):
        causes = first.refusals or [problem.text for problem in [first.start, *first.records][-1].problems]
        return Result(verdict=Verdict.INCOMPLETE, reason=f'An earlier step failed: {causes[-1]}', runs=1)
    return None


def _varied(case: cases.Case, variation: Variation, first: FirstRun) -> Result:
    origin = run_within(origin_of(first))
    trial, alarm, runs, _ = make_variation(origin, variation)
    result = Result(verdict=Verdict.PASSED, variations=(trial,), runs=runs, remarks=tuple(first.remarks))
    if alarm:
        # Whatever the variation shows now, this file is the one that repeats it.
        finding = replace(finding_of([alarm], origin.names), id=case.id)
        return replace(result, verdict=Verdict.FINDINGS, findings=(finding,))
    if trial.outcome in {'unconfirmed', 'not compared', 'not tried'}:
        reason = f'The variation was {trial.outcome}: {trial.blocker or trial.detail}'
        return replace(result, verdict=Verdict.INCOMPLETE, reason=reason)
    return result


def _effects(case: cases.Case, record: Record) -> list[Effect]:
    if case.version == 1:  # its controls have no flaws recorded, so each would seem due to the fault
        record = replace(record, flaws=())
    return compare(record, case.controls, case.names, case.plan.kind)


def _records(case: cases.Case, first: FirstRun) -> Iterator[Record | None]:
    if not case.controls:
        yield [first.start, *first.records][-1]
        return
    judge = partial(_effects, case)
    whole = replace(first, steps=list(case.steps))
    for number in range(1, TRIES + 1):
        record = None
        with suppress(StepRefused):  # the fault counts as not reached
            record = run_within(run_plan(whole, case.names, case.plan, first.setup.seed + number, judge))
        yield record


def _judged(case: cases.Case, first: FirstRun) -> Result:
    trial = planned(case.plan, case.steps)
    result = Result(
        verdict=Verdict.INCOMPLETE,
        reason='The fault was not reached, so the operator works differently now. Run the search again.',
        trials=(replace(trial, outcome='not reached'),),
    )
    runs = 0
    for record in _records(case, first):
        runs += 1
        if record is None:
            continue
        if case.controls or case.version == 1 or not first.records:
            effects = _effects(case, record)
        else:
            effects = effects_of(first.records, len(first.records) - 1, case.names)
        effects.sort(key=lambda effect: effect.id != case.id)
        if effects and effects[0].id == case.id:
            trial = replace(trial, outcome='alarm', finding=case.id)
            alarm = Alarm(case.plan, trial, record, case.controls, tuple(effects))
            finding = finding_of([alarm], case.names, first.start)
            verdict = Verdict.FINDINGS if is_alarming(effects[:1]) else Verdict.PASSED
            result = Result(verdict=verdict, findings=(finding,), trials=(trial,))
            break
        result = Result(verdict=Verdict.PASSED, trials=(replace(trial, outcome='passed'),))
        if is_alarming(effects):
            reason = f'The finding did not show, but {effects[0].text}. Run the search again.'
            result = replace(result, verdict=Verdict.INCOMPLETE, reason=reason)
    return replace(result, runs=runs, remarks=tuple(first.remarks))
