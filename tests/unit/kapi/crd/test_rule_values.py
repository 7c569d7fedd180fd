"""What rules make of the values of a custom resource. The verdicts are those of kube-apiserver 1.33.4 and 1.34.3."""

from typing import Any

import pytest

from kapi.crd.checks import check_schema
from kapi.crd.conversion import Renaming
from kapi.crd.definition import build
from kapi.schemas.props import INT_OR_STRING, LIST_KEYS, LIST_TYPE, MAP_TYPE, PRESERVE_UNKNOWN
from kapi.storage.codec import clone
from kcore.features.gates import DEFAULT, gates_of
from kcore.meta.objects import Obj
from tests.support.kapi.crd.fixtures import definition
from tests.support.kapi.crd.schemas import INT, RULES, STR, fields
from tests.support.kapi.crd.things import thing

SAME = 'self == oldSelf'
NULLABLE = fields(x=STR | {'nullable': True})
FLOAT = 'expected int, got float64'


def listed(items: Obj, list_type: str = 'set', *keys: str) -> Obj:
    return {'type': 'array', 'items': items, LIST_TYPE: list_type, LIST_KEYS: [*keys]}


def verdict(schema: Obj, rule: str, old: Any, new: Any, release: str = '1.33') -> str:
    """The errors of an update. The old value has been created before, so the strategy knows that it is valid."""
    (version,) = build(definition(schema | {RULES: [{'rule': rule}]}), Renaming(), gates_of(release))
    before, after = (version.schema.conform(clone(thing(spec)), 'Ignore')[0] for spec in (old, new))
    assert [*version.kind.strategy.validate(before, None)] == []
    return ''.join(error.message for error in version.kind.strategy.validate(after, before))


@pytest.mark.parametrize(
    ('schema', 'rule', 'old', 'new', 'error'),
    [
        (INT, 'self > 0', 2, 2.0, FLOAT),
        (fields(x=INT), 'has(self.x)', {'x': 2}, {'x': 2.0}, FLOAT),
        (listed(INT, 'atomic'), 'self.all(x, x > 0)', [2], [2.0], FLOAT),
        ({INT_OR_STRING: True}, 'self == 2', 2, 2.0, 'either a string or integer'),
    ],
)
def test_a_rule_cannot_read_an_integer_with_a_decimal_point(schema, rule, old, new, error):
    assert error in verdict(schema, rule, old, new)


def test_a_rule_may_read_around_an_integer_with_a_decimal_point():
    assert verdict(fields(x=INT | {'enum': [2]}, y=INT), 'self.y > 0', {'y': 1}, {'x': 2.0, 'y': 1}) == ''


@pytest.mark.parametrize(
    ('schema', 'value', 'error'),
    [
        (listed(STR | {'format': 'date-time'}), ['2020-01-01T00:00:00Z'], 'failed rule'),
        (listed({'type': 'number'}), [1], 'failed rule'),
        (listed(STR | {'format': 'byte'}), ['YQ=='], 'hash of unhashable type []uint8'),
        (listed(fields(x=STR) | {MAP_TYPE: 'atomic'}), [{'x': 'a'}], 'hash of unhashable type map'),
        (listed(fields(**{'a-b': STR}), 'map', 'a-b'), [{'a-b': '1'}, {'a-b': '2'}], 'failed rule'),
    ],
)
def test_some_sets_and_keyed_lists_are_unequal_to_themselves(schema, value, error):
    assert error in verdict(schema, SAME, value, value)


@pytest.mark.parametrize(
    ('schema', 'value'),
    [
        (listed({'type': 'number'}), [1.5, 2.5]),
        (listed(fields(name=STR, namespace=STR), 'map', 'name', 'namespace'), [{'name': 'a'}, {'name': 'b'}]),
    ],
)
def test_other_sets_and_keyed_lists_are_equal_in_any_order(schema, value):
    assert verdict(schema, SAME, value, value[::-1]) == ''


def test_an_object_with_a_null_equals_itself_from_1_34_on():
    assert 'failed rule' in verdict(NULLABLE, SAME, {'x': None}, {'x': None})
    assert 'failed rule' in verdict(listed(NULLABLE, 'atomic'), SAME, [{'x': None}], [{'x': None}])
    assert verdict(NULLABLE, SAME, {'x': None}, {'x': None}, '1.34') == ''
    assert 'failed rule' in verdict(NULLABLE, SAME, {'x': None}, {}, '1.34')
    assert 'failed rule' in verdict(NULLABLE, SAME, {}, {'x': None}, '1.34')


def test_last_index_of_takes_an_empty_string_from_1_34_on():
    rule = "self.lastIndexOf('a') < 0 && self.indexOf('', 5) == 5 && self.lastIndexOf('', 5) == 5"
    assert 'index out of range: -1' in verdict(STR, rule, 'b', '')
    assert verdict(STR, rule, 'b', '', '1.34') == ''


def test_a_rule_on_untyped_values_is_refused_at_their_default():
    untyped = {
        'type': 'object',
        'additionalProperties': {PRESERVE_UNKNOWN: True},
        'default': {},
        RULES: [{'rule': 'true'}],
    }
    (error,) = check_schema(fields(m=untyped), 'schema')
    assert (error.field, error.cause) == ('schema.properties[m].default', 'FieldValueInvalid')


def errors_of_stored(form: str, value: str, rule: str, gates: Any) -> str:
    """The errors of an update that keeps a value, which may have been stored before its format was declared."""
    schema = fields(v=STR | {'format': form, 'maxLength': 40}, n=INT) | {RULES: [{'rule': rule}]}
    (version,) = build(definition(schema), Renaming(), gates)
    before, after = (version.schema.conform(clone(thing({'v': value, 'n': n})), 'Ignore')[0] for n in (1, 2))
    return ''.join(error.message for error in version.kind.strategy.validate(after, before))


@pytest.mark.parametrize('rule', ['self.v >= oldSelf.v', 'has(self.v)', '[self.v] == [oldSelf.v]'])
@pytest.mark.parametrize(
    ('form', 'value'),
    [
        ('date-time', '2020-01-02 03:04:05'),
        ('date-time', '2020-01-02t03:04:05z'),
        ('date-time', '2020-01-02T03:04:05x1Z'),
        ('date-time', '2020-01-02T03:04:05+25:00'),
        ('date-time', '2020-01-02T03:04:05+01:61'),
        ('date', '2.1.2020'),
        ('duration', 'long'),
        ('byte', 'a/b+'),
        ('byte', 'YQ'),
        ('byte', 'Y Q=='),
    ],
)
def test_a_rule_fails_on_a_string_that_it_cannot_parse(form, value, rule):
    assert f'Invalid {form}' in errors_of_stored(form, value, rule, DEFAULT)


@pytest.mark.parametrize(
    ('form', 'value', 'meaning'),
    [
        ('date-time', '2020-01-02T04:04:05,5+01:00', "timestamp('2020-01-02T03:04:05.5Z')"),
        ('date-time', '2020-01-02T03:04:05', "timestamp('2020-01-02T03:04:05Z')"),
        ('date', '2020-01-02', "timestamp('2020-01-02T00:00:00Z')"),
        ('duration', '2 days', "duration('48h')"),
        ('byte', 'YWJjYQ==', "b'abca'"),
    ],
)
def test_a_rule_reads_a_string_by_its_format(form, value, meaning):
    assert errors_of_stored(form, value, f'self.v == {meaning}', DEFAULT) == ''
