"""The limits of an object's values, of its nesting and of a key in an error."""

import orjson
import pytest

from kapi.schemas import sizes


@pytest.mark.parametrize(
    ('obj', 'values'), [([], 1), ([0, 0], 3), ([[0]], 3), ({'a': {'b': [0, 'text']}, 'c': [], 'd': None}, 7)]
)
def test_a_decoded_object_has_as_many_values_as_its_json(obj, values):
    assert sizes.values_in(orjson.dumps(obj)) == values
    assert [limit for limit in range(10) if sizes.holds_more(obj, limit)] == [*range(values)]


def test_the_count_of_values_ends_at_the_limit():
    class Unread(list):
        def __iter__(self):
            pytest.fail('a list beyond the limit was read')

    assert sizes.holds_more([0, 0, Unread()], 3)


@pytest.mark.parametrize(('levels', 'is_too_deep'), [(sizes.DEPTH_MAX, False), (sizes.DEPTH_MAX + 1, True)])
def test_an_object_may_be_nested_up_to_the_limit(levels, is_too_deep):
    assert sizes.is_too_deep(orjson.loads('{"a":' * levels + '1' + '}' * levels)) is is_too_deep


def test_a_key_in_a_path_is_cut_beyond_the_limit():
    longest = 'k' * sizes.KEY_CHARS_MAX
    assert (sizes.in_path(longest), sizes.in_path(f'{longest}k')) == (longest, f'{longest}...')
