"""A search for an operator's bugs, from the manifests to the result."""

import math
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from kclient.blocking.manifests import Manifest
from kcore.counts import counted
from kcore.env import Env
from kcore.meta.objects import Obj
from kubeling.finder import cases
from kubeling.finder.inputs import templates
from kubeling.finder.inputs.manifests import read_project
from kubeling.finder.inputs.scenario import Scenario, read_scenario
from kubeling.finder.judging import waits
from kubeling.finder.judging.baseline import Baseline
from kubeling.finder.judging.comparison import problems_of, unsteady
from kubeling.finder.judging.findings import Alarm, finding_of, grouped
from kubeling.finder.judging.names import Names, learn_names
from kubeling.finder.judging.plan import plan_faults, plan_undisturbed
from kubeling.finder.judging.records import LASTING, Record, Stall, joined
from kubeling.finder.judging.undisturbed import effects_of
from kubeling.finder.judging.verdicts import Obstacle, lack_of, last_output, obstacle_of, verdict_of
from kubeling.finder.model import RunPlan, Setup, Step
from kubeling.finder.options import SearchOptions
from kubeling.finder.results import Finding, Phase, Progress, Result, Severity, Trial, Verdict
from kubeling.finder.rights import entitle
from kubeling.finder.running.cluster import NotInstalled
from kubeling.finder.running.first_run import FirstRun, run_first
from kubeling.finder.running.forks import run_again
from kubeling.finder.running.limits import OutOfTime, interruptible, run_within
from kubeling.finder.running.trials import make_trial, planned
from kubeling.finder.running.workers import Failure, Workers, cores
from kubeling.finder.tally import Tally
from kubeling.finder.varying import Varying
from kubeling.testing import UsageError, run

UNDISTURBED_RUNS = 3
OnProgress = Callable[[Progress], None]


def find(options: SearchOptions, on_progress: OnProgress | None = None) -> Result:
    """Search for the bugs of an operator. Raises UsageError.

    It blocks, and forks its workers. At Ctrl-C it returns what it has found so far.
    """
    search = _Search(options, on_progress)
    try:
        with interruptible():
            search.run()
    except KeyboardInterrupt:
        return search.finish(interrupted=True)
    return search.finish(interrupted=False)


def require_program(command: Sequence[str]) -> None:
    if isinstance(command, str) or not command:
        raise UsageError("the command must be a list of the operator's program and its arguments")
    if not shutil.which(command[0]):
        raise UsageError(f'{command[0]} is no program that can be run; build the operator first')


class _Search:
    def __init__(self, options: SearchOptions, on_progress: OnProgress | None) -> None:
        self._options = options
        self._on_progress = on_progress
        self._clock = Env.real().clock
        self._began_s = self._clock.monotonic()
        self._workers = options.workers or cores()
        self._remarks: list[str] = []
        self._first: FirstRun | None = None
        self._obstacle: Obstacle | None = None
        self._granted: Sequence[str] = ()
        """The requests that the search has allowed the operator, beyond its role."""
        self._untested: Sequence[str] = ()
        self._stalls: Sequence[Stall] = ()
        """The samples' pods that never become ready."""
        self._manifests: Sequence[Manifest] = ()
        self._tally = Tally(Baseline((), (), Names()), ())
        self._faultless: list[Alarm] = []
        """The alarms of the undisturbed runs."""
        self._varying: Varying | None = None
        self._runs = 0

    def run(self) -> None:
        try:
            self._search()
        except OutOfTime:
            reason = f'The undisturbed runs had not ended after {self._elapsed_s():.0f}s, so no fault was tried.'
            self._obstacle = self._obstacle or Obstacle(Verdict.INCOMPLETE, reason)

    def _search(self) -> None:
        options = self._options
        try:
            first = self._first = self._first_run(*self._read())
        except NotInstalled as e:
            source = templates.source_of(e.obj, self._manifests)
            raise UsageError(templates.with_advice(f'{source}: {e}', source) if source else str(e)) from None
        self._stalls = waits.lasting_stalls(first.start, first.records, accepts_unready=first.setup.accepts_unready)
        self._remarks += [stall.text for stall in self._stalls if stall.is_accepted]
        self._remarks += _bystanders(first)
        has_progress = any(record.writes for record in first.records)
        lacks_right = self._obstacle is not None and self._obstacle.verdict is Verdict.LACKS_RIGHT
        names = learn_names([joined([first.start, *first.records])])
        self._tally = Tally(Baseline(tuple(first.steps), (tuple(first.records),), names), ())
        self._faultless = list(_faultless_alarms(first, self._tally.baseline, self._obstacle))
        if first.is_cut or lacks_right or not has_progress:
            return
        if first.samples and not options.undisturbed:
            self._vary(first)
        if not (options.faults or options.undisturbed):
            self._remarks += _gaps(replace(self._tally.baseline, forbidden=first.start.forbidden))
            return
        baseline = self._baseline(first)
        self._remarks += _gaps(baseline)
        self._faultless = list(_faultless_alarms(first, baseline, self._obstacle))
        if options.undisturbed:
            self._tally = Tally(baseline, plan_undisturbed(baseline, options.undisturbed))
        else:
            self._tally = Tally(baseline, plan_faults(baseline, first.watched, options.faults))
        self._report()
        with Workers(partial(make_trial, first, baseline), self._workers) as workers:
            for job, outcome in workers.results(self._tally.jobs(), self._is_over):
                self._tally.add(job, outcome)
                self._report()

    def _vary(self, first: FirstRun) -> None:
        """Make the variations. They leave half of the remaining time to the faults."""
        varying = self._varying = Varying(first, self._options.changes)
        reserved_s = self._left_s() / 2 if self._options.faults and self._options.budget_s else 0

        def report() -> None:
            if self._on_progress:
                self._on_progress(self._progress('variations', varying.done, len(varying.trials)))

        report()
        with suppress(OutOfTime):  # they stay "not tried"
            varying.run(self._workers, lambda: self._left_s() - reserved_s, report)

    def finish(self, *, interrupted: bool) -> Result:
        """Store the findings for their replays, and return the result."""
        first = self._first
        tally = self._tally
        findings = self._findings()
        varying = self._varying
        variations = (*varying.trials, *varying.omitted) if varying else ()
        verdict, reason = verdict_of(findings, tally.trials, variations, interrupted=interrupted)
        obstacles = [*filter(None, [self._obstacle]), *self._warnings()]
        if obstacles:
            verdict = obstacles[0].verdict
            reason = '\n'.join(obstacle.reason for obstacle in obstacles)
        remarks = list(self._remarks)
        if varying:
            remarks += _denials(sorted(varying.forbidden))
        if first:
            remarks = [*first.remarks, *first.refusals, *remarks]
            for group in self._groups():
                baseline = tally.baseline
                if varying and group[0].variation:
                    baseline = replace(baseline, steps=varying.steps)
                remarks += cases.store(self._options.directory, first.setup, baseline, group)
        untried = [trial for trial in tally.trials if trial.outcome == 'not tried']
        if untried and not interrupted:
            remarks.append(f'The time ran out before {counted(len(untried), "fault")} could be tried.')
        return Result(
            verdict=verdict,
            reason=reason,
            findings=findings,
            trials=_attributed((*(alarm.trial for alarm in self._faultless), *tally.trials), findings),
            variations=_attributed(variations, findings),
            steps=tuple(step.title for step in first.steps) if first else (),
            remarks=tuple(dict.fromkeys(remarks)),
            interrupted=interrupted,
            runs=self._runs + tally.runs + (varying.runs if varying else 0),
            elapsed_s=self._elapsed_s(),
        )

    def _read(self) -> tuple[Setup, Sequence[Step], Sequence[Obj]]:
        options = self._options
        require_program(options.command)
        project = read_project(options)
        scenario = read_scenario(Path(options.scenario), project.namespace) if options.scenario else Scenario()
        if not scenario.steps and not project.samples:
            raise UsageError(
                'the manifests have no sample; add a custom resource with -f, or pass --scenario. An object of a '
                'built-in kind is a sample if its folder is named samples'
            )
        self._manifests = project.manifests
        self._remarks += [*project.remarks, *scenario.remarks]
        if scenario.steps:
            self._remarks.append('Only the steps of the scenario were made. Without them, the samples are also varied.')
        installation = project.installation
        if not project.has_own_samples and scenario.steps:
            installation = replace(installation, objects=installation.objects + project.samples)
        elif not project.has_own_samples:
            self._remarks.append(
                "The chart's custom resources were the samples. To have them installed first, add a sample with -f."
            )
        pods = scenario.pods | {'*': {**scenario.pods.get('*', {}), **options.pods}}
        setup = Setup(
            command=tuple(options.command),
            installation=installation,
            namespace=project.namespace,
            pods={image: {k.replace('_', '-'): str(v) for k, v in script.items()} for image, script in pods.items()},
            nodes=scenario.nodes,
            kubernetes=options.kubernetes,
            controllers=tuple(options.controllers),
            seed=options.seed,
        )
        return setup, scenario.steps, project.samples

    def _first_run(self, setup: Setup, steps: Sequence[Step], samples: Sequence[Obj]) -> FirstRun:
        """Make the first run. If the operator waits for its application, see whether unready pods get it further."""

        def run_with(setup: Setup) -> FirstRun:
            return run_within(run_first(setup, steps, samples, self._report_step), self._left_s())

        self._report()
        first, self._granted, needless = entitle(setup, run_with)
        setup = first.setup
        self._untested = first.untested
        self._remarks += _denials(needless)
        obstacle = obstacle_of(first.start, first.steps, first.records, needless)
        is_stuck = obstacle is not None and obstacle.verdict is Verdict.STUCK_ON_APPLICATION
        has_cause = any(record.problems for record in first.records)
        is_held_back = obstacle is not None and obstacle.verdict is not Verdict.NO_PROGRESS
        if first.refusals and (steps or not first.steps) and not (is_held_back or has_cause):
            output = f'\nThe operator ran.{last_output(first.start)}' if 'webhook' in first.refusals[0] else ''
            raise UsageError('\n'.join([first.refusals[0] + output, *self._remarks]))
        self._obstacle = obstacle
        if obstacle and is_stuck and not any('ready' in script for script in setup.pods.values()):
            unready = replace(setup, pods=setup.pods | {'*': setup.pods['*'] | {'ready': 'false'}})
            other = run_with(unready)
            if obstacle_of(other.start, other.steps, other.records, needless) is None:
                first = other
                advice = 'The search went on with pods that never become Ready. Pass --pods ready=false to accept that.'
                self._obstacle = obstacle._replace(reason=f'{obstacle.reason}\n{advice}')
        self._runs += 1
        return first

    def _baseline(self, first: FirstRun) -> Baseline:
        runs = [tuple(first.records)]
        self._report()

        def repeat(number: int) -> tuple[Record, ...]:
            return run(run_again(first, number))

        with Workers(repeat, self._workers) as workers:
            for _, records in workers.results(range(1, UNDISTURBED_RUNS), self._is_over):
                if isinstance(records, Failure):
                    self._obstacle = Obstacle(Verdict.INCOMPLETE, f'An undisturbed run failed: {records.text}')
                elif records:
                    runs.append(records)
                self._runs += 1
                self._report()
        if self._runs < UNDISTURBED_RUNS:
            raise OutOfTime
        names = learn_names([joined(records) for records in runs])
        start_keys = {write.key for write in first.start.writes} - {write.key for write in joined(first.records).writes}
        return Baseline(
            tuple(first.steps), tuple(runs), names, first.start.forbidden, frozenset(start_keys), first.start.flaws
        )

    def _groups(self) -> list[list[Alarm]]:
        varied = self._varying.alarms if self._varying else ()
        return grouped([*self._faultless, *varied, *self._tally.alarms], self._tally.baseline.names)

    def _findings(self) -> tuple[Finding, ...]:
        start = self._first.start if self._first else None
        return tuple(finding_of(group, self._tally.baseline.names, start) for group in self._groups())

    def _warnings(self) -> list[Obstacle]:
        """What keeps the search from passing, although it goes on."""
        blockers = [waits.blocker_among([stall]) for stall in self._stalls]
        blockers += self._varying.blockers if self._varying else ()
        sentences = dict.fromkeys(filter(None, [*self._untested, *blockers]))
        warnings = [Obstacle(Verdict.INCOMPLETE, sentence) for sentence in sentences]
        if self._granted:
            lack = lack_of(self._granted)
            warnings.insert(0, lack._replace(reason=f'{lack.reason} For this search, it was granted.'))
        return warnings

    def _report_step(self, step: str, untested: Sequence[str]) -> None:
        self._untested = untested
        self._report(step)

    def _report(self, step: str = '') -> None:
        if self._on_progress is None:
            return
        trials = self._tally.trials
        if trials:
            done = len([trial for trial in trials if trial.outcome != 'not tried'])
            self._on_progress(self._progress('faults', done, len(trials)))
        else:
            self._on_progress(replace(self._progress('undisturbed runs', self._runs, UNDISTURBED_RUNS), step=step))

    def _progress(self, phase: Phase, done: int, total: int) -> Progress:
        warnings = tuple(warning.reason for warning in self._warnings())
        return Progress(phase, done, total, self._findings(), self._elapsed_s(), warnings=warnings)

    def _elapsed_s(self) -> float:
        return self._clock.monotonic() - self._began_s

    def _is_over(self) -> bool:
        return self._left_s() <= 0

    def _left_s(self) -> float:
        budget_s = self._options.budget_s
        return math.inf if budget_s is None else budget_s - self._elapsed_s()


def _attributed(trials: Sequence[Trial], findings: Sequence[Finding]) -> tuple[Trial, ...]:
    """The trials, each with the id of the finding that its alarm has joined."""
    ids = {alias: finding.id for finding in findings for alias in finding.aliases}
    return tuple(replace(trial, finding=ids.get(trial.finding, trial.finding)) for trial in trials)


def _faultless_alarms(first: FirstRun, baseline: Baseline, obstacle: Obstacle | None) -> Iterator[Alarm]:
    """An alarm for each problem of the undisturbed runs.

    An exit at the start is none, because some operators exit on purpose once they have their certificates.
    Neither is unfinished work that the obstacle explains.
    """
    names = baseline.names
    explained = {'held', 'unmet', 'unsettled', 'behind', 'unstartable'} if obstacle else set()
    start = first.start if first.start.is_cut and not obstacle else replace(first.start, problems=())
    judged = [(RunPlan(0, ()), start, problems_of(start, names))]
    for records in baseline.runs:
        judged += [(RunPlan(n, (n,)), record, effects_of(records, n, names)) for n, record in enumerate(records)]
    seen = set()
    for plan, record, found in judged:
        effects = [effect for effect in found if effect.kind not in explained]
        # A panic or a refused write explains the other unfinished work of its step.
        cause = next((effect for effect in effects if effect.kind in {'exit', 'panic', 'refused'}), None)
        consequences = [e for e in effects if cause and e is not cause and e.kind in LASTING]
        seen |= {effect.id for effect in consequences}
        for effect in effects:
            identity = effect.text if effect.severity is Severity.NOTE else effect.id
            if identity not in seen:
                seen.add(identity)
                trial = replace(planned(plan, baseline.steps), outcome='alarm', finding=effect.id)
                yield Alarm(plan, trial, record, (), (effect, *consequences) if effect is cause else (effect,))


def _denials(requests: Sequence[str]) -> list[str]:
    return [f'The operator may not {request}.' for request in requests]


def _bystanders(first: FirstRun) -> list[str]:
    """Remarks about the pods of the installation that stay unready. The operator may need one of them."""
    keys = waits.bystanders(joined(first.records)) if first.records else set()
    return [stall.text for stall in first.start.stalls if stall.key in keys]


def _gaps(baseline: Baseline) -> Iterator[str]:
    """Remarks about what the steps leave untested."""
    for index, (step, record) in enumerate(zip(baseline.steps, baseline.runs[0], strict=True)):
        if not any(event.actor == 'scenario' for event in record.events) and step.actions[0].verb != 'wait':
            yield f'"{step.title}" changed no object.'
        elif not record.writes and step.actions[0].verb != 'delete':
            yield f'The operator wrote nothing in "{step.title}".'
        for _, address in record.dials[:1]:
            yield f'The operator could not reach {address}, because simulated pods run no program.'
        yield from _denials(baseline.forbidden + record.forbidden)
        for key in unsteady(baseline.controls(RunPlan(index, (index,))), baseline.names):
            yield f'{key} exists after "{step.title}" in only some undisturbed runs, so the operator may have a race.'
