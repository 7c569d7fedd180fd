"""The runs that fork from the first: the further undisturbed runs, and those with a plan."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

from kubeling.finder.judging.comparison import may_heal
from kubeling.finder.judging.names import Names
from kubeling.finder.judging.plan import revision_of
from kubeling.finder.judging.records import Effect, Record
from kubeling.finder.model import RunPlan, Step
from kubeling.finder.running.actions import StepRefused
from kubeling.finder.running.cluster import FinderCluster
from kubeling.finder.running.first_run import FirstRun
from kubeling.finder.running.injection import Injection
from kubeling.finder.running.operator import AS_EXPECTED, BRIEF, PATIENT, SETTLED, OperatorRun, Quiet, run_operator

LATER_S = 671
"""Each undisturbed run begins this much later than the one before, so that values made from the time differ."""
BETWEEN_STEPS = Quiet(5, 5)
Judge = Callable[[Record], list[Effect]]


@asynccontextmanager
async def forked(first: FirstRun, step: int, *, seed: int, later_s: float) -> AsyncIterator[OperatorRun]:
    """Run a new operator during the block, in a fork of the cluster before a step."""
    checkpoint = first.checkpoints[step]
    cluster = FinderCluster(snapshot=checkpoint.snapshot, seed=first.setup.seed + seed, allow_unmatched=['*'])
    async with cluster:
        await cluster.clock.advance(later_s)
        async with run_operator(cluster, first.setup, checkpoint.state) as operator:
            operator.start_marks = first.start_marks
            await operator.settle(BRIEF)
            yield operator


async def run_again(first: FirstRun, number: int) -> tuple[Record, ...]:
    """Run all steps once more, with one operator. Returns the records up to the first step that fails."""
    records = []
    async with forked(first, 0, seed=number, later_s=number * LATER_S) as operator:
        with suppress(StepRefused):  # the step before has the cause among its problems
            for step in first.steps:
                if operator.is_cut:
                    break
                records.append(await operator.run_step(step))
    return tuple(records)


async def run_plan(first: FirstRun, names: Names, plan: RunPlan, seed: int, ending: Judge | Quiet) -> Record | None:
    """Run a plan. Returns None if its fault was not reached. Raises StepRefused.

    ending:  the quiet time at the end, or a judge. Then the run goes on for as long as the operator might recover.
    """
    checkpoint = first.checkpoints[plan.start]
    moment = plan.fault.moment if plan.fault else None
    async with FinderCluster(snapshot=checkpoint.snapshot, seed=seed, allow_unmatched=['*']) as cluster:
        injection = Injection(plan.fault, cluster, first.user)
        injection.before_start(revision_of(moment, first.records, names) if moment else 0)
        async with run_operator(cluster, first.setup, checkpoint.state) as operator:
            operator.start_marks = first.start_marks
            injection.after_start(operator)
            await operator.settle(BRIEF)
            for index in plan.steps[: plan.unrecorded]:
                await operator.run_step(first.steps[index])
                operator.begin_anew()
            await injection.before_steps(operator)
            for position, index in enumerate(plan.steps[plan.unrecorded :]):
                if position:
                    await operator.settle(BETWEEN_STEPS)
                await operator.perform(first.steps[index])
            injection.after_steps(operator)
            record = await _finish(operator, first.steps[max(plan.steps, default=plan.start - 1)], injection, ending)
            return record if injection.is_reached else None


async def _finish(operator: OperatorRun, last: Step, injection: Injection, ending: Judge | Quiet) -> Record:
    if isinstance(ending, Quiet):
        await operator.settle(ending)
        return await operator.record(last)

    async def is_decided() -> bool:
        return not may_heal(ending(await operator.record(last)))

    await operator.settle(AS_EXPECTED)
    if not injection.is_reached:
        await operator.settle(SETTLED)
    if injection.is_reached and not await is_decided():
        await operator.settle(PATIENT, is_decided)
    return await operator.record(last)
