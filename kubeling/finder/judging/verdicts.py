"""Decides whether an operator was really tested."""

from collections import Counter
from collections.abc import Collection, Sequence
from typing import NamedTuple

from kcore.counts import counted
from kubeling.finder.judging.records import Record, joined
from kubeling.finder.model import Step
from kubeling.finder.results import Finding, Severity, Trial, Verdict

INSISTS = 3
"""An operator that tries something this often needs it, unless it gives up after its start and does its work."""
LINES_SHOWN = 12
OUT_OF_TIME = 'the search ended before'
"""The detail of a variation that was planned, and not made."""


class Obstacle(NamedTuple):
    """Why an operator cannot pass."""

    verdict: Verdict
    reason: str


def obstacle_of(
    start: Record, steps: Sequence[Step], records: Sequence[Record], needless: Collection[str] = ()
) -> Obstacle | None:
    """What held the operator back in an undisturbed run. It is known to work without the `needless` requests."""
    whole = joined([start, *records])
    has_progress = any(record.writes for record in records)
    needed = [request for request in needed_rights(start, records) if request not in needless]
    if needed:
        return lack_of(needed)
    exits = [problem for problem in start.problems if problem.severity is Severity.EXIT]
    if exits and start.is_cut:
        return Obstacle(Verdict.DOES_NOT_RUN, f'Before the first step, {exits[0].text}.{last_output(start)}')
    awaited = [record.awaited for record in records if record.awaited]
    if awaited:
        silent = [f'"{step.title}"' for step, record in zip(steps, records, strict=True) if not record.has_reaction]
        reason = f'It keeps trying to reach {awaited[0]}, but simulated pods run no program.'
        if silent:
            reason += f' It changed no other object in {", ".join(silent)}.'
        return Obstacle(Verdict.STUCK_ON_APPLICATION, reason)
    if any(problem.kind == 'unsettled' for problem in whole.problems):
        return Obstacle(Verdict.INCOMPLETE, unrest_of(whole))
    if not has_progress and not whole.is_cut:
        hint = 'Check that it watches the namespace of the samples, and that they have all that they refer to.'
        return Obstacle(Verdict.NO_PROGRESS, f'It wrote nothing in any step. {hint}{last_output(whole)}')
    return None if whole.is_cut else _silence(steps, records)


def unrest_of(record: Record) -> str:
    """The sentences about a run in which objects never stop changing."""
    busiest = Counter(event.text for event in record.events if event.change).most_common(1)
    example = ''.join(f', such as "{text}"' for text, _ in busiest)
    advice = 'Runs can be compared only at rest. If a sample has a schedule, make it a rare one.'
    return f'Writes never end{example}. {advice}'


def lack_of(requests: Sequence[str]) -> Obstacle:
    return Obstacle(Verdict.LACKS_RIGHT, f'Its account may not {", ".join(requests)}. Add that to its role.')


def needed_rights(start: Record, records: Sequence[Record]) -> list[str]:
    """The requests that RBAC refused, without those that the operator plainly does without."""
    has_progress = any(record.writes for record in records)
    needed = []
    for request, count in Counter(joined([start, *records]).forbidden).items():
        verb, resource = request.split()
        if resource.startswith('events'):
            continue
        # A framework may try an optional request several times at its start, as kopf does with the list of CRDs.
        # The last tries of a read may fall into the first step.
        later = records[1:] if verb in {'get', 'list', 'watch'} and len(records) > 1 else records
        has_given_up = request in start.forbidden and not any(request in record.forbidden for record in later)
        is_work = verb not in {'get', 'list'} and any(request in record.forbidden for record in records)
        if not has_progress or ((is_work or count >= INSISTS) and not has_given_up):
            needed.append(request)
    return needed


def _silence(steps: Sequence[Step], records: Sequence[Record]) -> Obstacle | None:
    """The verdict on an operator that ignored most steps after its first reaction.

    A deletion needs no reaction, and neither does an object of a kind to which it never reacts.
    """
    began = next(index for index, record in enumerate(records) if record.writes)
    later = list(zip(steps, records, strict=True))[began + 1 :]
    heeded = {resource for record in records if record.writes for resource in _given(record)}
    asked = [(step, record) for step, record in later if _given(record) & heeded]
    silent = [f'"{step.title}"' for step, record in asked if not record.writes]
    if len(silent) <= len(asked) / 2:
        return None
    hint = 'If that is right, pass a scenario without those steps.'
    return Obstacle(
        Verdict.NO_PROGRESS, f'It wrote nothing in {", ".join(silent)}. {hint}{last_output(joined(records))}'
    )


def _given(record: Record) -> set[str]:
    """The resources of the objects that a step creates or changes."""
    return {e.key.resource for e in record.events if e.actor == 'scenario' and (e.change == 'create' or e.paths)}


def last_output(record: Record) -> str:
    lines = list(dict.fromkeys(text for _, text in record.log))[-LINES_SHOWN:]
    return '\n  '.join([' Its last output:', *lines]) if lines else ' It printed nothing.'


def verdict_of(
    findings: Sequence[Finding], trials: Sequence[Trial], variations: Sequence[Trial] = (), *, interrupted: bool
) -> tuple[Verdict, str]:
    """The verdict on an operator that nothing held back, with its reason."""
    why = 'The search was interrupted.' if interrupted else _incompleteness(trials, variations)
    if why:
        return Verdict.INCOMPLETE, why
    has_found = any(finding.severity is not Severity.NOTE for finding in findings)
    return Verdict.FINDINGS if has_found else Verdict.PASSED, ''


def _incompleteness(trials: Sequence[Trial], variations: Sequence[Trial]) -> str:
    """Why a search has tested too little; empty if it has not. Findings do not count: they can be accepted."""
    errors = [trial for trial in (*variations, *trials) if trial.outcome == 'error']
    if errors:
        return f'{counted(len(errors), "run")} failed. The first: {errors[0].detail}'
    outcomes = Counter(trial.outcome for trial in trials)
    doubts = [trial for trial in trials if trial.outcome == 'unconfirmed']
    if any(trial.detail.startswith(Severity.LOST_DATA) for trial in doubts):
        return 'One run lost data, but a second one did not. Search again with another --seed.'
    if outcomes['not tried'] > len(trials) / 2:
        return 'Most faults were not tried. Allow more time, or choose fewer kinds.'
    made = [variation for variation in variations if variation.outcome != 'not tried']
    if len(made) < len([variation for variation in variations if variation.detail == OUT_OF_TIME]):
        return 'Most variations were not tried. Allow more time, or pass fewer --changes.'
    if not trials and any(variation.outcome in {'passed', 'alarm'} for variation in variations):
        return ''
    return 'No fault was reached.' if outcomes.keys() <= {'not reached', 'not tried'} else ''
