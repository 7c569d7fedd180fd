"""Which runs an API server names as sharing its past."""

import orjson
import pytest

from kapi.storage.base import Event
from kapi.storage.cache import MASTER_LEASES
from kapi.storage.runs import OTHERS_MAX, Runs
from kcore.env import Env


def change(*, deleted=False, **lease):
    return Event(f'{MASTER_LEASES}other:6443', 5, orjson.dumps(lease), None, deleted)


def others_after(*changes):
    runs = Runs(Env.sim(0).clock, 1)
    for event in changes:
        runs.observe(event)
    own, *others = runs.header().split(',')
    assert own == runs.own
    return others


@pytest.mark.parametrize(
    ('changes', 'named'),
    [
        ([change(run='a'), change(run='a')], ['a']),
        ([change(run='a')], []),
        ([change(run='a'), change(run='a', deleted=True)], []),
    ],
    ids=['two renewals', 'one renewal, which may be late', 'the expiry of a lease'],
)
def test_another_run_is_named_once_it_was_seen_at_work(changes, named):
    assert others_after(*changes) == named


def test_the_run_that_has_been_silent_for_longest_is_forgotten():
    rounds = [[change(run=f'ended-{n}'), change(run='alive')] * 2 for n in range(OTHERS_MAX)]
    others = others_after(*(event for events in rounds for event in events))
    assert others == [*(f'ended-{n}' for n in range(1, OTHERS_MAX)), 'alive']
