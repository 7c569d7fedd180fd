"""A cache of users' texts is bounded in bytes, and still serves repeated calls."""

from dataclasses import dataclass

import pytest

from kapi.flow.levels import dealt
from kapi.server.negotiation import error_form
from kcore.caches import TEXT_BYTES_MAX, sized_cache
from tests.support.memory import allocations


@dataclass(frozen=True)
class Bundle:
    parts: tuple[bytes, ...]


@sized_cache(1024)
def count_parts(*, bundle: Bundle) -> int:
    return len(bundle.parts)


@pytest.mark.parametrize(
    'call',
    [lambda text: dealt(text, 64, 8), error_form, lambda text: count_parts(bundle=Bundle((text.encode(),)))],
    ids=['the name of a user', 'an Accept header', 'a text inside an argument'],
)
def test_long_arguments_do_not_pile_up(call):
    with allocations() as allocated:
        for n in range(200):
            call(str(n) + 'x' * 60_000)
    assert allocated.peak < 3 * TEXT_BYTES_MAX


def test_repeated_calls_take_nothing_of_the_budget():
    computed = []
    cached = sized_cache(10, bytes_max=8)(computed.append)
    for text in ['aaaa', 'bbbb'] * 5 + ['cccc', 'aaaa'] * 5:
        cached(text)
    assert computed == ['aaaa', 'bbbb', 'cccc', 'aaaa']
