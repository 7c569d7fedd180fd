"""Conversions of CEL, by the rules of its specification and of cel-go."""

import pytest

from kcore.cel.engine import Budget
from kcore.cel.values import EvalError
from kcore.features.gates import DEFAULT

AT = "timestamp('2021-07-04T21:47:25Z')"
NIGHT = "timestamp('2021-07-04T00:40:00Z')"


def value(expression: str, **variables: object) -> object:
    return Budget(DEFAULT).evaluate(expression, variables)


@pytest.mark.parametrize(
    ('expression', 'text'),
    [
        ('71', '71'), ('-208', '-208'), ('5040u', '5040'), ("'a'", 'a'), ('true', 'true'),
        ("b'\\303\\251'", 'é'),
        ('27.125', '27.125'), ('-6.2e-3', '-0.0062'), ('1.0', '1'), ('0.0', '0'), ('-0.0', '-0'),
        ('100000.0', '100000'),
        ('1e6', '1e+06'), ('123456789.0', '1.23456789e+08'), ('0.00001', '1e-05'), ("double('-inf')", '-Inf'),
        (AT, '2021-07-04T21:47:25Z'), ("timestamp('2021-07-04T21:47:25.5+02:00')", '2021-07-04T21:47:25.5+02:00'),
        ("timestamp('0001-01-01T00:00:00Z')", '0001-01-01T00:00:00Z'),
        ("duration('2500000s')", '2500000s'), ("duration('1h30m')", '5400s'), ("duration('1.5s')", '1.5s'),
        ("duration('-1.5s')", '-1.5s'), ("duration('100us')", '0.0001s'), ("duration('0s')", '0s'),
    ],
)  # fmt: skip
def test_a_value_converts_to_the_same_string_as_in_cel_go(expression, text):
    assert value(f'string({expression})') == text
    assert value(f"'%s'.format([{expression}])") == text


@pytest.mark.parametrize(
    ('expression', 'expected'),
    [
        (f'int({AT})', 1_625_435_245), ("int(duration('5s'))", 5_000_000_000), ('int(-3.6)', -3), ("int('604')", 604),
        (f'timestamp(1625435245) == {AT}', True),
        (f"{AT}.getDate('Asia/Tokyo')", 5), (f"{AT}.getDayOfMonth('America/Lima')", 3),
        (f"{AT}.getDayOfMonth('+03:00')", 4), (f"{NIGHT}.getDayOfMonth('-01:45')", 2),
        (f"{NIGHT}.getDayOfMonth('Atlantic/Cape_Verde')", 2), (f"{AT}.getDayOfWeek('UTC')", 0),
        (f"{AT}.getDayOfYear('America/Lima')", 184), (f"{AT}.getFullYear('-07:15')", 2021),
        (f"{AT}.getHours('05:00')", 2), (f"{AT}.getMinutes('Asia/Kolkata')", 17), (f"{AT}.getMonth('UTC')", 6),
        (f"{AT}.getSeconds('-00:00')", 25), (f"{AT}.getMilliseconds('UTC')", 0), (f'{AT}.getDayOfMonth()', 3),
        ("'%s'.format([[1, 'a', 2.5, true, null, b'b']])", '[1, "a", 2.500000, true, null, b"b"]'),
        (f"'%s'.format([[{AT}, duration('1s')]])", '[timestamp("2021-07-04T21:47:25Z"), duration("1s")]'),
        ("'%s'.format([{'b': [1], 'a': 'x'}])", '{"a":"x", "b":[1]}'),
        ("'%x %X %b %o %d %.1f%%'.format(['ab', 255, true, 8, 1u, 2.25])", '6162 FF 1 10 1 2.2%'),
        ("['string(1)'].map(string, string + string(string.size()))", ['string(1)9']),
    ],
)  # fmt: skip
def test_timestamps_and_format_strings_convert_correctly(expression, expected):
    assert value(expression) == expected


@pytest.mark.parametrize(
    ('expression', 'why'),
    [
        ('string(null)', 'no such overload'), ('string([1])', 'no such overload'), ('int(true)', 'no such overload'),
        ("string(b'a\\xc3')", 'invalid UTF-8'), ("'%d'.format(['x'])", 'decimal clause'),
        (f"{AT}.getDate('Nowhere')", 'unknown time zone Nowhere'), ("'%s'.format([])", 'index 0 out of range'),
        ('timestamp(true)', 'no such overload'), ('duration(true)', 'no such overload'),
    ],
)  # fmt: skip
def test_an_impossible_conversion_fails_with_a_clear_error(expression, why):
    with pytest.raises(EvalError, match=why):
        value(expression)


def test_a_variable_may_have_the_name_of_a_conversion_function():
    assert value("string == 'a' && string(1) == '1' && {'string': 2}.string == 2", string='a') is True


def test_a_type_can_be_formatted():
    assert value("'%s'.format([type(1)])") == 'int'
