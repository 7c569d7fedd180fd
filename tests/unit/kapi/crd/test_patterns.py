"""Patterns of definitions mean what they mean to Go."""

from typing import Any

import pytest

from kapi.crd.checks import check_schema
from kapi.crd.values import Values
from kcore.meta import patterns


def field(**schema: Any) -> dict[str, Any]:
    return {'type': 'object', 'properties': {'x': schema}}


def broken(schema: dict[str, Any], value: Any) -> list[str]:
    return [i.message for i in Values(field(**schema)).validate({'x': value})]


@pytest.mark.parametrize(
    ('pattern', 'text', 'fits'),
    [
        ('^(?i)(abort|warn)?$', 'WARN', True),  # Python takes no flags in the middle
        ('^((?i)mon|tues)day$', 'TUESday', True),
        ('^((?i)mon|tues)day$', 'monDAY', False),
        ('^a$', 'a\n', False),  # Python's `$` stands before a last line end, too
        (r'^a\z', 'a', True),
        (r'^\d+$', '٣', False),  # digits of other scripts
        (r'^\w+$', 'é', False),
        (r'^\pL+$', 'é', True),
        ('^[[:alpha:]]+$', 'abc', True),
        (r'^\Qa.b\E$', 'a.b', True),
        ('^.$', '😀', True),
    ],
)
def test_a_pattern_is_read_as_go_reads_it(pattern: str, text: str, fits: bool) -> None:
    assert (broken({'type': 'string', 'pattern': pattern}, text) == []) is fits
    assert list(check_schema(field(type='string', pattern=pattern), 'schema')) == []


@pytest.mark.parametrize(
    ('pattern', 'why'),
    [
        ('(?=a)', 'invalid or unsupported Perl syntax: `(?=`'),
        (r'(a)\1', r'invalid escape sequence: `\1`'),
        ('a{1001}', 'invalid repeat count: `{1001}`'),
        ('a++', 'invalid nested repetition operator: `++`'),
        ('(a', 'missing closing ): `(a`'),
    ],
)
def test_a_pattern_that_go_cannot_parse_is_refused_with_gos_message(pattern: str, why: str) -> None:
    (found,) = check_schema(field(type='string', pattern=pattern), 'schema')
    assert found.field == 'schema.properties[x].pattern'
    assert found.message.endswith(f"must be a valid regular expression, but isn't: error parsing regexp: {why}")
    assert broken({'type': 'string', 'pattern': pattern}, 'anything') == [], 'an older release may have stored it'


def test_a_pattern_is_checked_inside_a_schema_combinator_and_beside_a_format() -> None:
    schema = {'type': 'string', 'pattern': '^1', 'format': 'ipv4', 'anyOf': [{'pattern': '9$'}, {'pattern': '8$'}]}
    assert broken(schema, '10.0.0.9') == []
    assert len(broken(schema, '20.0.0.9')) == 1
    assert len(broken(schema, '1')) == 3  # no address, and neither end
    assert broken({'type': 'string', 'pattern': '^a'}, 'b') == ['Invalid value: "b": x in body should match \'^a\'']


def test_all_matches_are_found_from_left_to_right() -> None:
    assert list(patterns.find_all('é+', 'aééabé')) == ['éé', 'é']


def test_a_schema_may_declare_a_type_together_with_int_or_string() -> None:
    schema = {'anyOf': [{'type': 'integer'}, {'type': 'string'}], 'x-kubernetes-int-or-string': True, 'type': 'string'}
    assert list(check_schema(field(**schema), 'schema')) == []
