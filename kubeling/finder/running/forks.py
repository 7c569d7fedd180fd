"""The runs that fork from the first: the further undisturbed runs, and the plays."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from kubeling.finder.judging.comparison import may_heal
from kubeling.finder.judging.names import Names
from kubeling.finder.judging.plan import revision_of
from kubeling.finder.judging.records import Effect, Record
from kubeling.finder.model import Play, Step
from kubeling.finder.running.actions import StepRefused
from kubeling.finder.running.bench import Bench
from kubeling.finder.running.injection import Injection
from kubeling.finder.running.lead import Lead
from kubeling.finder.running.stage import AS_EXPECTED, BRIEF, PATIENT, SETTLED, Quiet, Stage, staged

LATER_S = 671
"""Each undisturbed run begins this much later than the one before, so that values made from the time differ."""
BETWEEN_STEPS = Quiet(5, 5)
Judge = Callable[[Record], list[Effect]]


async def run_again(lead: Lead, number: int) -> tuple[Record, ...]:
    """Play all steps once more, with one operator. Returns the records up to the first step that fails."""
    first = lead.checkpoints[0]
    records = []
    async with Bench(snapshot=first.snapshot, seed=lead.setup.seed + number, allow_unmatched=['*']) as cluster:
        await cluster.clock.advance(number * LATER_S)
        async with staged(cluster, lead.setup, first.state) as stage:
            stage.signs = lead.signs
            await stage.settle(BRIEF)
            with suppress(StepRefused):  # the step before has the cause among its problems
                for step in lead.steps:
                    if stage.is_cut:
                        break
                    records.append(await stage.play(step))
    return tuple(records)


async def run_play(lead: Lead, names: Names, play: Play, seed: int, ending: Judge | Quiet) -> Record | None:
    """Run a play. Returns None if its fault was not reached. Raises StepRefused.

    ending:  the quiet time at the end, or a judge. Then the run goes on for as long as the operator might recover.
    """
    checkpoint = lead.checkpoints[play.start]
    moment = play.fault.moment if play.fault else None
    async with Bench(snapshot=checkpoint.snapshot, seed=seed, allow_unmatched=['*']) as cluster:
        injection = Injection(play.fault, cluster, lead.user)
        injection.before_start(revision_of(moment, lead.records, names) if moment else 0)
        async with staged(cluster, lead.setup, checkpoint.state) as stage:
            stage.signs = lead.signs
            injection.after_start(stage)
            await stage.settle(BRIEF)
            for index in play.steps[: play.unrecorded]:
                await stage.play(lead.steps[index])
                stage.begin_anew()
            await injection.before_steps(stage)
            for position, index in enumerate(play.steps[play.unrecorded :]):
                if position:
                    await stage.settle(BETWEEN_STEPS)
                await stage.perform(lead.steps[index])
            injection.after_steps(stage)
            record = await _finish(stage, lead.steps[max(play.steps, default=play.start - 1)], injection, ending)
            return record if injection.is_reached else None


async def _finish(stage: Stage, last: Step, injection: Injection, ending: Judge | Quiet) -> Record:
    if isinstance(ending, Quiet):
        await stage.settle(ending)
        return await stage.record(last)

    async def is_decided() -> bool:
        return not may_heal(ending(await stage.record(last)))

    await stage.settle(AS_EXPECTED)
    if not injection.is_reached:
        await stage.settle(SETTLED)
    if injection.is_reached and not await is_decided():
        await stage.settle(PATIENT, is_decided)
    return await stage.record(last)
