"""A user as reviews show it, and as headers name it."""

import pytest

from kapi.authn.user import User, extra_in_headers


def test_a_user_info_has_no_empty_fields():
    assert User('').info() == {}
    full = {'username': 'ada', 'groups': ['dev'], 'uid': '7', 'extra': {'scope': ['a']}}
    assert User('ada', ('dev',), '7', {'scope': ('a',)}).info() == full


@pytest.mark.parametrize(('suffix', 'key'), [('Example.com%2FTeam', 'example.com/team'), ('A%2F%zz', 'a%2f%zz')])
def test_the_key_of_an_extra_value_is_unescaped_wholly_or_not_at_all(suffix, key):
    assert extra_in_headers({f'X-Extra-{suffix}': 'v', 'Accept': '*/*'}, ['X-Extra-']) == {key: ('v',)}
