"""How many errors a 422 shows."""

from itertools import repeat

import pytest

from kapi.errors import CAUSE_CHARS_MAX, CAUSES_MAX, first_causes
from kapi.registry.strategy import Invalid

HALF = CAUSES_MAX * CAUSE_CHARS_MAX // 2


@pytest.mark.parametrize(('chars', 'shown'), [(10, CAUSES_MAX), (HALF - 1, 3), (HALF, 2), (3 * HALF, 1)])
def test_fewer_errors_are_collected_if_they_quote_large_values(chars, shown):
    error = Invalid('spec', 'x' * (chars - len('spec')))
    assert len(first_causes(repeat(error))) == shown
