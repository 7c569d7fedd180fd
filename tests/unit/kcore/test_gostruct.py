"""Outside data is read by Go's rules."""

import re
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Annotated

import pytest

from kcore.gostruct import Mismatch, read, read_json


@dataclass(frozen=True)
class Inner:
    allowed: bool = False
    code: int = 0


@dataclass(frozen=True)
class Outer:
    user_groups: tuple[str, ...] = ()
    ttl: Annotated[timedelta | None, 'TTL'] = None
    items: tuple[Inner, ...] = ()
    extra: dict[str, float] = field(default_factory=dict)
    patch: bytes = b''


def test_fields_are_found_by_their_json_names():
    given = {'userGroups': ['a'], 'TTL': '1m', 'items': [{'code': 3}], 'extra': {'a': 1}, 'patch': 'W1\n0=', 'x': 1}
    assert read(Outer, given) == Outer(('a',), timedelta(minutes=1), (Inner(code=3),), {'a': 1.0}, b'[]')


def test_null_is_the_zero_value():
    assert read_json(Outer, '{"userGroups": [null], "TTL": null, "items": [null]}') == Outer(('',), None, (Inner(),))


def test_the_case_of_a_name_counts_unless_it_is_to_be_ignored():
    assert not read(Inner, {'Allowed': True}).allowed
    assert read(Inner, {'Allowed': True}, any_case=True).allowed


@pytest.mark.parametrize(
    ('given', 'text'),
    [
        ({'items': [{}, {'allowed': 'false'}]}, 'items[1].allowed: must be a boolean, not a string'),
        ({'items': [{'code': True}]}, 'items[0].code: must be an integer, not a boolean'),
        ({'items': [{'code': 1.0}]}, 'items[0].code: must be an integer, not a number'),
        ({'items': [{'code': 2**63}]}, 'items[0].code: must fit in 64 bits'),
        ({'items': [{'other': None}]}, 'items[0].other: unknown field'),
        ({'userGroups': 'admin'}, 'userGroups: must be a list, not a string'),
        ({'extra': {'a': '1'}}, 'extra.a: must be a number, not a string'),
        ({'patch': '[]'}, 'patch: must be base64'),
        ({'TTL': '5'}, 'TTL: must be a duration'),
        ([], 'must be an object, not a list'),
    ],
)
def test_a_mismatch_names_its_field(given, text):
    with pytest.raises(Mismatch, match=f'^{re.escape(text)}'):
        read(Outer, given, strict=True)
