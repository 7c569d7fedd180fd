"""What all forms of the report say about a result."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from pathlib import Path

from kcore.meta.times import human_duration
from kubeling.finder.options import DIRECTORY, FaultKind
from kubeling.finder.results import Finding, Result, Severity, Trial, Verdict
from kubeling.text.counts import counted

_USUAL_OUTCOMES = ('passed', 'alarm', 'not reached')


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
    directory: Path = DIRECTORY
    is_replay: bool = False

    @property
    def failing(self) -> list[Finding]:
        """The findings that are neither notes nor accepted."""
        return [f for f in self.result.findings if f.severity != Severity.NOTE and f.id not in self.accepted]

    @property
    def tolerated(self) -> list[Finding]:
        failing = {finding.id for finding in self.failing}
        return [finding for finding in self.result.findings if finding.id not in failing]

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
        if result.verdict == Verdict.INCOMPLETE or self.with_outcome('error'):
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
        accepted = [finding for finding in self.tolerated if finding.id in self.accepted]
        counts = {
            'accepted finding': len(accepted),
            'note': len(self.tolerated) - len(accepted),
            'unconfirmed alarm': len(self.with_outcome('unconfirmed')),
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
        for outcome in ('not reached', 'not tried'):
            count = len(self.with_outcome(outcome))
            if count:
                sentences.append(f'Faults {outcome}: {count} of {len(result.trials)}.')
        return ' '.join(sentences)

    @property
    def remarks(self) -> list[str]:
        remarks = list(self.result.remarks)
        absent = sorted(self.accepted.keys() - {finding.id for finding in self.result.findings})
        if absent and not (self.is_replay or self.obstacle):
            remarks.append(f'These accepted findings did not show: {", ".join(absent)}.')
        return remarks

    def with_outcome(self, *outcomes: str) -> list[Trial]:
        return [trial for trial in self.result.trials if trial.outcome in outcomes]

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
        label = f'{finding.severity}, accepted' if finding.id in self.accepted else finding.severity
        return f'[{label}] {finding.title}'

    def replay_command(self, finding: Finding) -> str:
        words = ['kctl', 'test-operator', '--replay', finding.id]
        if self.directory != DIRECTORY:
            words += ['--dir', str(self.directory)]
        if self.command:
            words += ['--', *self.command]
        return shlex.join(words)


def described(trial: Trial) -> str:
    if trial.step.startswith('after '):
        return f'{trial.fault}, after the step "{trial.step.removeprefix("after ")}"'
    return f'{trial.fault}, in the step "{trial.step}"' if trial.step else trial.fault
