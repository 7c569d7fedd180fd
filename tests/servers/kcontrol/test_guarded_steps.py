"""Each step of `STEPS` follows the first three rules of docs/develop/irreversible-steps.md."""

import asyncio

import pytest

from kcontrol.controllers.legacytokens import reconcile as legacytokens
from kcontrol.scheduler.cycle import run_scheduler
from kcore.meta.gvk import SERVICEACCOUNTS
from kubeling.testing.site import MANAGER
from tests.support.kcontrol.step_table import STEPS
from tests.support.kcontrol.steps import Step, edited, replaced
from tests.support.kcontrol.user import User
from tests.support.plane import run_virtually

READS = 'get', 'list'


@pytest.fixture(autouse=True)
def tokens_are_swept_often(monkeypatch):
    monkeypatch.setattr(legacytokens, 'PERIOD_S', 20)


class Trial:
    """A controller that wants to take a step. Its requests for the step are slow, and fail at first."""

    def __init__(self, user: User, step: Step) -> None:
        self.user = user
        self.step = step
        # The delay only saves the many quick retries of a request that has failed.
        self.failures = [self.at_write(status=500, delay=1), self.at_reads(step.witnesses, status=500, delay=1)]

    def at_reads(self, plurals, **fault):
        # An empty list would select all resources.
        selection = {'verb': READS, 'resource': plurals or 'nothing', 'user_agent': 'manager'}
        return self.user.plane.cluster.faults.add(**selection, **fault)

    def at_write(self, **fault):
        write = self.step.write
        resource = f'{write.resource.plural}/{write.subresource}'.rstrip('/')
        selection = {'verb': write.verb, 'resource': resource, 'name': write.name, 'user_agent': 'manager'}
        return self.user.plane.cluster.faults.add(**selection, **fault)

    async def begin(self) -> None:
        plane = self.user.plane
        await self.user.make(SERVICEACCOUNTS, 'default')
        for change in self.step.given:
            await change.make(self.user)
        if self.step.controller == 'scheduler':
            plane.start(run_scheduler(plane.client('manager', user=MANAGER), plane.env))
        else:
            await plane.controllers(self.step.controller, legacy_service_account_token_clean_up_period_s=1)
        await plane.until(lambda: any(fault.injected for fault in self.failures))

    async def is_taken_with(self, *faults) -> bool:
        """Replace the faults, and let the controller meet the first of them. Returns whether it takes the step."""
        earlier, self.failures = self.failures, faults
        for fault in earlier:
            fault.remove()

        async def has_tried() -> bool:
            return faults[0].injected or await self._is_taken()

        await self.user.plane.until(has_tried, within_s=120)
        await asyncio.sleep(5)  # the pass ends
        return await self._is_taken()

    async def _is_taken(self) -> bool:
        write = self.step.write
        return bool(write.shows(await self.user.get(write.resource, write.name)))


def tried(step: Step):
    """Run the decorated scenario with a `Trial` of this step."""

    def run(scenario):
        async def main(plane):
            trial = Trial(User(plane), step)
            await trial.begin()
            await scenario(trial)

        run_virtually(main, addons=step.needs_addons)

    return run


@pytest.mark.parametrize('step', STEPS.values(), ids=STEPS.keys())
def test_a_step_waits_for_each_read_that_fails_and_spares_an_object_that_changes_before_the_write_arrives(step):
    write = step.write
    races = {
        'version': edited(write.resource, write.name, metadata={'annotations': {'note': 'changed'}}),
        'uid': replaced(write.resource, write.name),
    }

    @tried(step)
    async def _(trial):
        for plural in step.witnesses:
            assert not await trial.is_taken_with(trial.at_reads(plural, status=500, delay=1)), plural
        if write.condition:
            race = trial.at_write(count=1, then=lambda: races[write.condition].make(trial.user))
            later_writes = trial.at_write(skip=1, status=500, delay=1)  # they are for the changed object
            assert not await trial.is_taken_with(race, later_writes)


@pytest.mark.parametrize(
    ('step', 'change'),
    [
        pytest.param(step, change, id=f'{name}: {change.resource.kind} {change.label}')
        for name, step in STEPS.items()
        for change in step.unless
    ],
)
def test_a_step_is_not_taken_for_a_reason_that_only_the_cache_still_has(step, change):
    @tried(step)
    async def _(trial):
        trial.user.hold(change.resource)
        await change.make(trial.user)
        next_read = trial.at_reads(change.resource.plural, delay=0.1)  # only shows that the controller has tried again
        assert not await trial.is_taken_with(next_read)
