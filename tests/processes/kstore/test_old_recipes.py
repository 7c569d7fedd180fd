"""The recipes and the elector of 0.9.0, from Git's history: the oracles fail for them, and they exclude today's."""

from itertools import permutations

import pytest

from kstore import recipes
from tests.support import releases
from tests.support.kstore.etcdapi.simulated import simulated
from tests.support.sim import electors_world
from tests.support.sim.kstore import recipes_world
from tests.support.sim.kstore.locks_world import succeeds
from tests.support.sim.kstore.raft_world import Violation

pytestmark = pytest.mark.needs('history')


@pytest.fixture
def old():
    return releases.module_of('0.9.0', 'kstore/recipes.py')


def findings(simulate, **options):
    """The violations of the first seeds. They are run only as far as they are read."""
    for seed in range(40):
        try:
            simulate(seed, **options)
        except Violation as e:
            yield str(e)


@pytest.mark.parametrize(
    ('kind', 'finding'),
    [
        ('block', 'two at work'),
        ('acquire', 'two at work'),
        ('shared lock', 'process 1 (shared lock) begins beside process 1'),
        ('election', 'two at work'),
        ('election', 'an observer ends at a compaction'),
    ],
)
def test_the_oracle_fails_for_the_old_recipes(old, kind, finding):
    assert any(finding in found for found in findings(recipes_world.simulate, module=old, kinds=(kind,)))


@pytest.mark.parametrize('finding', ['wakes and goes on', 'process 2 begins beside process 2'])
def test_the_oracle_fails_for_the_old_elector(finding):
    old = releases.module_of('0.9.0', 'kclient/election.py')
    assert any(finding in found for found in findings(electors_world.simulate, module=old))


@simulated()
async def test_old_and_new_holders_exclude_each_other_with_and_without_a_final_slash(store, old):
    client = await store.native()
    contenders = [(module, name) for module in (old, recipes) for name in (b'/job', b'/job/')]
    for (one, its_name), (other, name) in permutations(contenders, 2):
        async with one.Session(client) as first, other.Session(client) as second:
            waiter = other.Lock(second, name)
            async with one.Lock(first, its_name):
                assert not await succeeds(waiter.acquire(), 0.2), (one, its_name, other, name)
            assert await succeeds(waiter.acquire(), 0.2)
