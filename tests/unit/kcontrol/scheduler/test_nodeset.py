"""Sampling from bit sets, against lists. The reference test's clusters are too small to be sampled."""

import random

from kcontrol.scheduler.nodeset import members, take


def test_a_sample_is_the_next_members_from_the_start_with_wrap_around():
    rng = random.Random(1)
    for _ in range(500):
        size = rng.choice((1, 9, 300))
        slots = sorted(rng.sample(range(size), rng.randint(0, size)))
        start = rng.randint(0, size + 2)
        count = rng.randint(1, size)
        expected = sorted(slots, key=lambda slot: slot < start)[:count]
        sample, end = take(sum(1 << slot for slot in slots), start, count)
        assert [*members(sample, range(size))] == sorted(expected)
        assert end == (expected[-1] + 1 if len(expected) == count else start)
