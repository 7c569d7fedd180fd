"""What all forms of the report say about a result."""

import shlex
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from pathlib import Path

from kcore.counts import counted
from kcore.meta.times import human_duration
from kubeling.finder.options import FINDINGS_DIRECTORY, FaultKind
from kubeling.finder.results import Finding, Result, Severity, Trial, Verdict

_USUAL_OUTCOMES = ('passed', 'alarm', 'not reached')
_TELLING_FIRST = (
    'alarm',
    'error',
    'unconfirmed',
    'passed',
    'no effect',
    'declined',
    'not compared',
    'refused',
    'not tried',
)


class ExitCode(IntEnum):
    """The exit codes of a search. As in every command, 1 stands for wrong input."""

    PASSED = 0
    FINDINGS = 2
    NOT_TESTED = 3
    INTERRUPTED = 130


@dataclass(frozen=True)
class Report:
    """A result, with what the command line adds to it."""

    result: Result
    command: Sequence[str] = ()
    accepted: Mapping[str, str] = field(default_factory=dict)
    """The reason for each accepted finding, by its id."""
    directory: Path = FINDINGS_DIRECTORY
    is_replay: bool = False

    @property
    def failing(self) -> list[Finding]:
        """The findings that are neither notes nor accepted."""
        return [f for f in self.result.findings if f.severity != Severity.NOTE and not self.accepted_as(f)]

    @property
    def tolerated(self) -> list[Finding]:
        failing = {finding.id for finding in self.failing}
        return [finding for finding in self.result.findings if finding.id not in failing]

    @property
    def blocked(self) -> list[Trial]:
        """The variations whose comparison something has blocked."""
        return [trial for trial in self.result.variations if trial.blocker]

    @property
    def obstacle(self) -> str:
        """Why the search cannot vouch for the operator, whatever it has found. It is empty if it can."""
        result = self.result
        if result.interrupted:
            return 'the search was interrupted'
        if result.verdict == Verdict.STUCK_ON_APPLICATION:
            return f'the operator is {result.verdict}'
        if result.verdict not in {Verdict.PASSED, Verdict.FINDINGS, Verdict.INCOMPLETE}:
            return f'the operator {result.verdict}'
        if result.verdict == Verdict.INCOMPLETE or self.with_outcome('error') or self.blocked:
            return 'the search is incomplete'
        return ''

    @property
    def exit_code(self) -> ExitCode:
        if self.result.interrupted:
            return ExitCode.INTERRUPTED
        if self.failing:
            return ExitCode.FINDINGS
        return ExitCode.NOT_TESTED if self.obstacle else ExitCode.PASSED

    @property
    def headline(self) -> str:
        if self.failing:
            besides = f', and {self.obstacle}' if self.obstacle else ''
            return f'Failed: {counted(len(self.failing), "finding")}{besides}.'
        if self.obstacle:
            return f'Not tested: {self.obstacle}.'
        accepted = [finding for finding in self.tolerated if self.accepted_as(finding)]
        counts = {
            'accepted finding': len(accepted),
            'note': len(self.tolerated) - len(accepted),
            'unconfirmed alarm': len(self.with_outcome('unconfirmed')),
            'uncompared variation': len(self.with_outcome('not compared')),
        }
        reservations = [counted(count, noun) for noun, count in counts.items() if count]
        if reservations:
            return f'Passed, apart from {" and ".join(reservations)}.'
        return 'Passed: the finding did not show again.' if self.is_replay else 'Passed: no finding.'

    @property
    def effort(self) -> str:
        """Sentences about how much was run, and how much was not."""
        result = self.result
        sentences = [f'{counted(result.runs, "run")} in {human_duration(result.elapsed_s)}.']
        faults = [trial for trial in result.trials if trial.kind or trial.outcome != 'alarm']
        for outcome in ('not reached', 'not tried'):
            count = len([trial for trial in faults if trial.outcome == outcome])
            if count:
                sentences.append(f'Faults {outcome}: {count} of {len(faults)}.')
        if result.variations and not self.is_replay:
            fields = self.fields()
            count = len(fields.get('not tried', ()))
            sentences.append(f'Fields tried: {sum(map(len, fields.values())) - count}; not tried: {count}.')
            if not faults:
                sentences.append('No fault was tried.')
        return ' '.join(sentences)

    @property
    def remarks(self) -> list[str]:
        remarks = list(self.result.remarks)
        absent = sorted(self.accepted.keys() - {name for f in self.result.findings for name in (f.id, *f.aliases)})
        if absent and not (self.is_replay or self.obstacle):
            remarks.append(f'These accepted findings did not show: {", ".join(absent)}.')
        return remarks

    def accepted_as(self, finding: Finding) -> str:
        """The id by which a finding is accepted. It is empty if it is not."""
        return next((name for name in (finding.id, *finding.aliases) if name in self.accepted), '')

    def fields(self) -> dict[str, list[str]]:
        """The fields of the samples, each under the most telling outcome of its changes."""
        outcomes: dict[str, str] = {}
        for trial in sorted(self.result.variations, key=lambda trial: _TELLING_FIRST.index(trial.outcome)):
            if trial.field:
                outcomes.setdefault(trial.field, trial.outcome)
        found: dict[str, list[str]] = {}
        for name, outcome in outcomes.items():
            found.setdefault(outcome, []).append(name)
        return found

    def with_outcome(self, *outcomes: str) -> list[Trial]:
        return [trial for trial in (*self.result.variations, *self.result.trials) if trial.outcome in outcomes]

    def coverage(self) -> list[list[str]]:
        """A table, with its header, that counts the outcomes for each kind of fault."""
        notes = {finding.id for finding in self.result.findings if finding.severity == Severity.NOTE}
        counts = Counter(
            (trial.kind, 'note' if trial.finding in notes else str(trial.outcome)) for trial in self.result.trials
        )
        outcomes = list(dict.fromkeys([*_USUAL_OUTCOMES, *sorted(outcome for _, outcome in counts)]))
        rows = [['fault', *outcomes]]
        for kind in (None, *FaultKind):
            cells = [counts[kind, outcome] for outcome in outcomes]
            if any(cells):
                rows.append([kind or 'none', *map(str, cells)])
        return rows

    def heading(self, finding: Finding) -> str:
        label = f'{finding.severity}, accepted' if self.accepted_as(finding) else finding.severity
        return f'[{label}] {finding.title}'

    def replay_command(self, finding: Finding) -> str:
        words = ['kctl', 'test-operator', '--replay', finding.id]
        if self.directory != FINDINGS_DIRECTORY:
            words += ['--dir', str(self.directory)]
        if self.command:
            words += ['--', *self.command]
        return shlex.join(words)


def fault_and_step(trial: Trial) -> str:
    if trial.step.startswith('after '):
        return f'{trial.fault}, after the step "{trial.step.removeprefix("after ")}"'
    return f'{trial.fault}, in the step "{trial.step}"' if trial.step else trial.fault
