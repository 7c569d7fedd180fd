"""The undisturbed runs of the whole scenario, and the controls that each play is compared with."""

from __future__ import annotations

from dataclasses import dataclass

from kubeling.finder.judging.names import Names
from kubeling.finder.judging.records import Record, joined
from kubeling.finder.model import Play, Step
from kubeling.finder.options import FaultKind


@dataclass(frozen=True, slots=True)
class Baseline:
    """The undisturbed runs, each with a record for every step that it reached. Forks come from the first."""

    steps: tuple[Step, ...]
    runs: tuple[tuple[Record, ...], ...]
    names: Names

    def controls(self, play: Play) -> list[Record]:
        """The parts of these runs that have the steps of a play."""
        if play.steps:
            return [joined([run[step] for step in play.steps]) for run in self.runs if len(run) > play.steps[-1]]
        ends = [run[play.start - 1] for run in self.runs if len(run) >= play.start]
        return [Record(end.after, end.after, problems=end.problems, restless=end.restless) for end in ends]


def step_title(play: Play, steps: tuple[Step, ...]) -> str:
    if not play.steps:
        return f'after {steps[play.start - 1].title}' if play.start else 'the start'
    return ', then '.join(steps[step].title for step in play.steps[play.unrecorded :])


def control_of(play: Play) -> Play:
    """The play that tells whether a difference is due to the fault."""
    if play.kind is FaultKind.REST:  # every fork has a restart
        return Play(0, (*range(play.start), *play.steps), unrecorded=play.start)
    if play.kind is FaultKind.MISSED_STATE:  # an operator may act as if the missed step had not happened
        return Play(play.start, play.steps[1:])
    return Play(play.start, play.steps)
