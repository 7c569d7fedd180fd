"""The undisturbed runs of the whole scenario, and the controls that each plan is compared with."""

from dataclasses import dataclass, replace
from itertools import pairwise

from kubeling.finder.judging.names import Names
from kubeling.finder.judging.records import Effect, Key, Record, joined
from kubeling.finder.model import RunPlan, Step
from kubeling.finder.options import FaultKind


@dataclass(frozen=True, slots=True)
class Baseline:
    """The undisturbed runs, each with a record for every step that it reached. Forks come from the first."""

    steps: tuple[Step, ...]
    runs: tuple[tuple[Record, ...], ...]
    names: Names
    forbidden: tuple[str, ...] = ()
    """The requests that RBAC refuses at each start, and that the operator does without."""
    start_keys: frozenset[Key] = frozenset()
    """The objects that the operator writes only at its start, such as its own certificate."""
    start_flaws: tuple[Effect, ...] = ()
    """The flaws of each start. They are reported once, and are not due to a restart."""

    @property
    def pause_s(self) -> float:
        """The longest time between two changes within a step."""
        steps = ([e.time_s for e in record.events if not e.is_routine] for run in self.runs for record in run)
        return max((later - earlier for times in steps for earlier, later in pairwise(times)), default=0.0)

    def controls(self, plan: RunPlan) -> list[Record]:
        """The parts of these runs that have the steps of a plan."""
        return [
            replace(
                part,
                forbidden=part.forbidden + self.forbidden,
                flaws=part.flaws + self.start_flaws,
                masked=self.start_keys,
            )
            for part in self._parts(plan)
        ]

    def _parts(self, plan: RunPlan) -> list[Record]:
        if plan.steps:
            return [joined([run[step] for step in plan.steps]) for run in self.runs if len(run) > plan.steps[-1]]
        ends = [run[plan.start - 1] for run in self.runs if len(run) >= plan.start]
        return [
            Record(end.after, end.after, problems=end.problems, restless=end.restless, flaws=end.flaws) for end in ends
        ]


def step_title(plan: RunPlan, steps: tuple[Step, ...]) -> str:
    if not plan.steps:
        return f'after {steps[plan.start - 1].title}' if plan.start else 'the start'
    return ', then '.join(steps[step].title for step in plan.steps[plan.unrecorded :])


def control_of(plan: RunPlan) -> RunPlan:
    """The plan that tells whether a difference is due to the fault."""
    if plan.kind is FaultKind.REST:  # every fork has a restart
        return RunPlan(0, (*range(plan.start), *plan.steps), unrecorded=plan.start)
    if plan.kind is FaultKind.MISSED_STATE:  # an operator may act as if the missed step had not happened
        return RunPlan(plan.start, plan.steps[1:])
    return RunPlan(plan.start, plan.steps)
