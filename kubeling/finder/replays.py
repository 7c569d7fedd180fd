"""Repeats the run that showed a finding."""

from __future__ import annotations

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
from kubeling.finder.judging.records import Record
from kubeling.finder.judging.verdicts import obstacle_of
from kubeling.finder.options import DIRECTORY
from kubeling.finder.results import Progress, Result, Verdict
from kubeling.finder.running.actions import StepRefused
from kubeling.finder.running.forks import run_play
from kubeling.finder.running.lead import Lead, run_lead
from kubeling.finder.running.limits import RUN_S, OutOfTime, interruptible, run_within
from kubeling.finder.running.trials import planned
from kubeling.finder.search import OnProgress, require_program
from kubeling.testing import UsageError

TRIES = 3
"""An operator's threads are outside the seed, so one run may miss a finding."""


def replay(
    finding: str, command: Sequence[str], directory: Path = DIRECTORY, on_progress: OnProgress | None = None
) -> Result:
    """Repeat a finding of an earlier search. A file never decides which program runs. Raises UsageError."""
    clock = Env.real().clock
    began_s = clock.monotonic()
    case = cases.load(directory, finding)
    if not command:
        raise UsageError(f"a replay needs the operator's command; the search had: -- {shlex.join(case.setup.command)}")
    require_program(command)
    setup = replace(case.setup, command=tuple(command))

    def report() -> None:
        if on_progress:
            on_progress(Progress('faults', 0, 1, (), clock.monotonic() - began_s))

    play = case.play
    steps = case.steps[: play.start if case.controls else play.start + len(play.steps)]
    try:
        with interruptible():
            report()
            lead = run_within(run_lead(setup, steps, (), report))
            result = _obstructed(case, lead, len(steps)) or _judged(case, lead)
    except OutOfTime:
        result = Result(verdict=Verdict.INCOMPLETE, reason=f'A run did not end within {RUN_S:g}s.')
    except KeyboardInterrupt:
        result = Result(verdict=Verdict.INCOMPLETE, reason='The replay was interrupted.', interrupted=True)
    titles = tuple(step.title for step in case.steps[: play.start + len(play.steps)])
    return replace(result, steps=titles, elapsed_s=clock.monotonic() - began_s)


def _obstructed(case: cases.Case, lead: Lead, steps: int) -> Result | None:
    """The result of a replay that does not get as far as the finding."""
    obstacle = obstacle_of(lead.start, lead.steps, lead.records)
    is_idle = obstacle is not None and obstacle.verdict is Verdict.NO_PROGRESS and steps > 0 and not case.controls
    if obstacle and (is_idle or obstacle.verdict is Verdict.DOES_NOT_RUN):
        return Result(verdict=obstacle.verdict, reason=obstacle.reason, runs=1)
    if len(lead.steps) < steps or (lead.is_cut and case.controls):
        causes = lead.refusals or [problem.text for problem in [lead.start, *lead.records][-1].problems]
        return Result(verdict=Verdict.INCOMPLETE, reason=f'An earlier step failed: {causes[-1]}', runs=1)
    return None


def _records(case: cases.Case, lead: Lead) -> Iterator[Record | None]:
    if not case.controls:
        yield [lead.start, *lead.records][-1]
        return
    judge = partial(compare, controls=case.controls, names=case.names, kind=case.play.kind)
    whole = replace(lead, steps=list(case.steps))
    for number in range(1, TRIES + 1):
        record = None
        with suppress(StepRefused):  # the fault counts as not reached
            record = run_within(run_play(whole, case.names, case.play, lead.setup.seed + number, judge))
        yield record


def _judged(case: cases.Case, lead: Lead) -> Result:
    trial = planned(case.play, case.steps)
    result = Result(
        verdict=Verdict.INCOMPLETE,
        reason='The fault was not reached, so the operator works differently now. Run the search again.',
        trials=(replace(trial, outcome='not reached'),),
    )
    runs = 0
    for record in _records(case, lead):
        runs += 1
        if record is None:
            continue
        effects = compare(record, case.controls, case.names, case.play.kind)
        effects.sort(key=lambda effect: effect.id != case.id)
        if effects and effects[0].id == case.id:
            trial = replace(trial, outcome='alarm', finding=case.id)
            finding = finding_of([Alarm(case.play, trial, record, case.controls, tuple(effects))], case.names)
            verdict = Verdict.FINDINGS if is_alarming(effects[:1]) else Verdict.PASSED
            result = Result(verdict=verdict, findings=(finding,), trials=(trial,))
            break
        result = Result(verdict=Verdict.PASSED, trials=(replace(trial, outcome='passed'),))
        if is_alarming(effects):
            reason = f'The finding did not show, but {effects[0].text}. Run the search again.'
            result = replace(result, verdict=Verdict.INCOMPLETE, reason=reason)
    return replace(result, runs=runs, remarks=tuple(lead.remarks))
