"""CEL rules, structural checks, ratcheting and columns, without a server."""

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kapi.crd.checks import check_schema
from kapi.crd.columns import columns_of
from kapi.crd.rules import Evaluation, compile_tree
from kapi.crd.values import MISSING, Judge, Values
from kapi.errors import CAUSES_MAX
from kapi.schemas.structural import StructuralSchema
from kcore.env import Env
from tests.support.kapi.crd.schemas import INT, OLDEST, RULES, STR, fields


def judged(props: dict[str, Any], new: Any, old: Any = MISSING) -> list[tuple[str, str]]:
    tree = compile_tree(props)
    assert tree is not None
    return [(b.field, b.message) for b in Evaluation(OLDEST).run(tree, new, old)]


def ruled(rule: str, **extra: Any) -> dict[str, Any]:
    spec = fields(min=INT, max=INT, name=STR, items={'type': 'array', 'items': INT})
    return fields(spec={**spec, RULES: [{'rule': rule, **extra}]})


def test_a_rule_compares_fields_and_its_error_names_the_path() -> None:
    props = ruled('self.min <= self.max', message='min is too big')
    assert judged(props, {'spec': {'min': 1, 'max': 2}}) == []
    assert judged(props, {'spec': {'min': 3, 'max': 2}}) == [('spec', 'Invalid value: "object": min is too big')]


def test_message_expression_reason_and_field_path_shape_a_rules_error() -> None:
    props = ruled(
        'self.min <= self.max',
        messageExpression="'min is ' + string(self.min)",
        reason='FieldValueForbidden',
        fieldPath='.min',
    )
    assert judged(props, {'spec': {'min': 3, 'max': 2}}) == [('spec.min', 'Forbidden: min is 3')]


def test_a_transition_rule_runs_only_when_there_is_an_old_value() -> None:
    props = ruled('self.name == oldSelf.name', message='name is immutable')
    assert judged(props, {'spec': {'name': 'b'}}) == []
    assert len(judged(props, {'spec': {'name': 'b'}}, {'spec': {'name': 'a'}})) == 1


def test_optional_old_self_gives_a_rule_the_old_value_as_an_optional() -> None:
    props = ruled('!oldSelf.hasValue() || oldSelf.value().name == self.name', optionalOldSelf=True)
    assert judged(props, {'spec': {'name': 'b'}}) == []
    assert len(judged(props, {'spec': {'name': 'b'}}, {'spec': {'name': 'a'}})) == 1


def test_optional_old_self_is_refused_on_a_rule_that_does_not_use_old_self() -> None:
    props = ruled('self.min > 1', optionalOldSelf=True)
    assert [(b.field, b.message) for b in check_schema(props, 'schema')] == [
        (
            'schema.properties[spec].x-kubernetes-validations[0].optionalOldSelf',
            'Invalid value: true: may not be set if oldSelf is not used in rule',
        )
    ]


def test_a_missing_key_refuses_instead_of_crashing() -> None:
    found = judged(ruled('self.min > 1'), {'spec': {}})
    assert found == [('spec', 'Invalid value: "object": no such key: min evaluating rule: self.min > 1')]


def test_a_rule_that_would_take_too_long_is_not_run(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr('kcore.cel.engine.BUDGET', 1000)
    props = ruled('self.items.all(a, self.items.all(b, a <= b || a >= b))')
    [(_, message)] = judged(props, {'spec': {'items': list(range(100))}})
    assert 'running out of cost budget' in message


@pytest.mark.parametrize(
    ('rule', 'holds'),
    [
        ("quantity(self.name).isGreaterThan(quantity('1Gi'))", True),
        ("isURL('https://x/y') && url('https://x/y').getHost() == 'x'", True),
        ("cidr('10.0.0.0/8').containsIP(ip('10.1.2.3'))", True),
        ("'a-%s-%d'.format(['b', 3]) == 'a-b-3'", True),
        ('self.items.isSorted() && self.items.sum() == 6', True),
        ("self.name.find('[0-9]+') == '2'", True),
        ("self.name.split('G').size() == 2 && self.name.lowerAscii() == '2gi'", True),
        ('self.items.exists_one(i, i == 9)', False),
        ("string(has(self.name)) + string(1) == 'true1'", True),
    ],
)
def test_rules_can_call_the_functions_that_kubernetes_adds(rule: str, holds: bool) -> None:
    assert (judged(ruled(rule), {'spec': {'name': '2Gi', 'items': [1, 2, 3]}}) == []) is holds


def test_the_types_of_values_in_rules_follow_the_schema() -> None:
    props = {
        **fields(
            ratio={'type': 'number'}, at={'type': 'string', 'format': 'date-time'}, **{'a-b': INT, 'namespace': STR}
        ),
        RULES: [
            {'rule': "self.ratio < 1.5 && self.at < timestamp('2027-01-01T00:00:00Z')"},
            {'rule': "self.a__dash__b == 1 && self.__namespace__ == 'n'"},
        ],
    }
    new = {'ratio': 1, 'at': '2026-01-01T00:00:00Z', 'a-b': 1, 'namespace': 'n'}
    assert judged(props, new) == []


@pytest.mark.parametrize(('schema', 'value', 'rule'), [
    ({'type': 'array', 'items': INT, 'x-kubernetes-list-type': 'set'}, [1, 2], '[2, 1] == self && self + [1] == self'),
    ({'type': 'array', 'items': INT}, [1, 2], 'self != [2, 1]'),
    (fields(a={**STR, 'nullable': True}), {'a': None}, "!has(self.a) && self.?a.orValue('x') == 'x'"),
    (fields(namespace=STR), {'namespace': 'n'}, 'self.namespace == self.__namespace__'),
    ({**STR, 'format': 'date'}, '2026-02-03', 'self.getDate() == 3'),
    ({**STR, 'format': 'byte'}, 'YQ==', "self == b'a'"),
    ({**STR, 'format': 'duration'}, '2 days', "self == duration('48h')"),
    ({**STR, 'maxLength': 9}, '1k', "quantity(self) == quantity('1000')"),
    ({**STR, 'maxLength': 63}, 'a', '!format.dns1123Label().validate(self).hasValue()'),
])  # fmt: skip
def test_a_rule_is_accepted_and_sees_the_value_as_upstream_does(schema: Any, value: Any, rule: str) -> None:
    props = fields(x={**schema, RULES: [{'rule': rule}, {'rule': f'!({rule})', 'message': 'negated'}]})
    assert check_schema(props, '') == []
    assert judged(props, {'x': value}) == [('x', f'Invalid value: "{schema["type"]}": negated')]


@pytest.mark.parametrize(
    ('rule', 'text'),
    [
        ('self.min >', 'compilation failed: ERROR: <input>:1:11: Syntax error'),
        ('dyn(true)', 'cel expression must evaluate to a bool'),
        ('self.name != null', "no matching overload for '_!=_' applied to '(string, null)'"),
        ("int('a') == 1", 'program instantiation failed'),
        ('true\n&& true', 'message must be specified if rule contains line breaks'),
        ('self.min + 1', 'cel expression must evaluate to a bool'),
        ('self.min == "1"', 'compilation failed: ERROR: <input>:1:10: found no matching overload'),
        ('self.nope > 1', "compilation failed: ERROR: <input>:1:5: undefined field 'nope'"),
        ('other > 1', "compilation failed: ERROR: <input>:1:1: undeclared reference to 'other'"),
        ('frobnicate(self.min)', "compilation failed: ERROR: <input>:1:11: undeclared reference to 'frobnicate'"),
    ],
)
def test_an_invalid_rule_makes_its_definition_invalid(rule: str, text: str) -> None:
    [found] = check_schema(ruled(rule), '')
    assert text in found.message


@pytest.mark.parametrize(
    ('props', 'expected'),
    [
        ({}, 'x.type: Required value: must not be empty at the root'),
        ({'type': 'array', 'items': STR}, 'x.type: Invalid value: "array": must be object at the root'),
        (fields(a={}), 'x.properties[a].type: Required value: must not be empty for specified object fields'),
        (fields(a={'type': 'array', }), 'x.properties[a].items: Required value: must be specified'),
        (fields(a={'type': 'foo'}), 'x.properties[a].type: Unsupported value: "foo": supported values: "array", '
         '"boolean", "integer", "number", "object", "string"'),
        (fields(a={'type': 'string', 'anyOf': [{'type': 'string'}]}),
         'x.properties[a].anyOf[0].type: Forbidden: must be empty to be structural'),
        (fields(a={'type': 'array', 'items': STR, 'uniqueItems': True}), 'x.properties[a].uniqueItems: Forbidden: '
         'uniqueItems cannot be set to true since the runtime complexity becomes quadratic'),
        (fields(a={**fields(b=INT), 'additionalProperties': STR}), 'x.properties[a].additionalProperties: Forbidden: '
         'additionalProperties and properties are mutual exclusive'),
        (fields(a={'type': 'integer', 'default': 'x'}), 'x.properties[a].default: Invalid value: "string": '
         ' in body must be of type integer: "string"'),
        (fields(metadata=fields(labels=STR)), 'x.properties[metadata]: Forbidden: must not specify anything other than '
         'name and generateName, but metadata is implicitly specified'),
        (fields(a={'type': 'array', 'items': fields(n=STR), 'x-kubernetes-list-type': 'map',
                   'x-kubernetes-list-map-keys': ['n']}), 'x.properties[a].items.properties[n].default: Required '
         'value: this property is in x-kubernetes-list-map-keys, so it must have a default or be a required property'),
        (fields(a={'type': 'array', 'items': {**fields(n=STR), RULES: [{'rule': 'self.n == oldSelf.n'}]}}),
         'x.properties[a].items.x-kubernetes-validations[0].rule: Invalid value: "self.n == oldSelf.n": '
         'oldSelf cannot be used on the uncorrelatable portion of the schema within x.properties[a]'),
        (fields(a={**INT, 'default': 0, RULES: [{'rule': 'self > 0'}]}),
         'x.properties[a].default: Invalid value: "integer": failed rule: self > 0'),
        (fields(a={'type': 'array', 'items': fields(), 'x-kubernetes-list-type': 'set'}), 'x.properties[a].items.'
         'x-kubernetes-map-type: Invalid value: "null": must be atomic as item of a list with '
         'x-kubernetes-list-type=set'),
        (fields(a={**fields(), RULES: [{'rule': 'true', 'fieldPath': '.b'}]}), 'x.properties[a].x-kubernetes-'
         'validations[0].fieldPath: Invalid value: ".b": fieldPath must be a valid path'),
    ],
)  # fmt: skip
def test_the_usual_mistakes_in_a_schema_are_named(props: dict[str, Any], expected: str) -> None:
    assert expected in [f'{b.field}: {b.message}' for b in check_schema(props, 'x', gates=OLDEST)]


def test_a_valid_schema_has_no_errors() -> None:
    port = {'x-kubernetes-int-or-string': True, 'anyOf': [{'type': 'integer'}, {'type': 'string'}]}
    assert list(check_schema(fields(a=port, b={**fields(c=INT), 'oneOf': [{'required': ['c']}]}), 'x')) == []


def test_ratcheting_tolerates_an_invalid_value_only_while_it_is_unchanged() -> None:
    judge = Values(fields(spec=fields(a={'type': 'string', 'maxLength': 1}, b=INT)))
    old = {'spec': {'a': 'long', 'b': 1}}
    assert list(judge.validate({'spec': {'a': 'long', 'b': 2}}, old)) == []
    assert len(list(judge.validate({'spec': {'a': 'longer', 'b': 2}}, old))) == 1


def test_defaults_fill_nested_objects_and_replace_nulls() -> None:
    inner = {**fields(c={'type': 'integer', 'default': 3}), 'default': {}}
    schema = StructuralSchema(
        fields(a=inner, n={'type': 'string', 'nullable': True}, m={'type': 'integer', 'default': 1}), 'v1', 'K'
    )
    obj, _ = schema.conform({'a': None, 'n': None, 'm': None, 'z': 1}, 'Ignore')
    schema.default(obj)
    assert obj == {'a': {'c': 3}, 'n': None, 'm': 1}


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-9, 9) | st.text('ab', max_size=3),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from('abc'), inner, max_size=3),
    max_leaves=8,
)
SCHEMA = fields(
    a={'type': 'string', 'nullable': True},
    b={'type': 'array', 'items': fields(a=INT, c={'type': 'boolean'})},
    c={'type': 'object', 'additionalProperties': {'type': 'integer', 'maximum': 5}},
)


@given(VALUES)
def test_pruning_and_defaulting_are_idempotent_and_both_validators_agree(value: Any) -> None:
    obj = {'a': value, 'b': value, 'c': value, 'd': value}
    schema = StructuralSchema(SCHEMA, 'v1', 'K')
    schema.prune(obj)
    once = schema.settled(obj)
    assert schema.settled(once) == once
    judge = Values(SCHEMA)
    assert judge._accepts(obj) == (not Judge().errors(SCHEMA, obj))


def test_printer_columns_show_the_first_result_or_nothing(env: Env) -> None:
    [ready, count, missing] = columns_of(
        [
            {'name': 'R', 'type': 'string', 'jsonPath': '.status.conditions[?(@.type=="Ready")].status'},
            {'name': 'C', 'type': 'integer', 'jsonPath': '.spec.list[1]'},
            {'name': 'M', 'type': 'string', 'jsonPath': r'.metadata.labels.example\.com/x'},
        ]
    )
    obj = {
        'status': {'conditions': [{'type': 'A', 'status': 'x'}, {'type': 'Ready', 'status': 'True'}]},
        'spec': {'list': [1, 2]},
        'metadata': {},
    }
    now = env.clock.wall()
    assert [c.value(obj, now) for c in (ready, count, missing)] == ['True', 2, None]  # type: ignore[operator]
    assert missing.value({'metadata': {'labels': {'example.com/x': 'y'}}}, now) == 'y'  # type: ignore[operator]


@pytest.mark.parametrize(
    ('path', 'shown'),
    [
        ('.l[?(@.n>1)].s', 'b'), ('.l[2:].s', 'b'), ('..s', 'a'), ('.l[?(@.s!="a")].n', '2'),
        ('.l[?(@.n=="1")].s', None), ('.l[3]', None), ('.deep' + '[0,0]' * 40, None),
    ],
)  # fmt: skip
def test_a_column_takes_every_path_that_client_go_takes(env: Env, path: str, shown: str | None) -> None:
    [column] = columns_of([{'name': 'C', 'type': 'string', 'jsonPath': path}])
    obj = {'l': [{'n': 0}, {'n': 1, 's': 'a'}, {'n': 2, 's': 'b'}], 'deep': json.loads('[' * 41 + ']' * 41)}
    assert column.value(obj, env.clock.wall()) == shown  # type: ignore[operator]


def test_a_column_with_a_wildcard_shows_the_first_value(env: Env) -> None:
    [column] = columns_of([{'name': 'H', 'type': 'string', 'jsonPath': '.hosts[*]'}])
    assert column.value({'hosts': ['a', 'b']}, env.clock.wall()) == 'a'  # type: ignore[operator]


def test_no_more_spared_errors_are_kept_than_a_response_shows() -> None:
    tree = compile_tree({'type': 'object', 'additionalProperties': INT | {RULES: [{'rule': 'self > 0'}]}})
    stored = {f'k{n}': 0 for n in range(CAUSES_MAX + 5)}
    evaluation = Evaluation(OLDEST, ratchet=True)
    assert [error.field for error in evaluation.run(tree, stored | {'new': 0}, stored)] == ['[new]']
    assert len(evaluation.spared) == CAUSES_MAX


@pytest.mark.parametrize('budget', [1_001, 2_000])
def test_a_rule_over_the_limit_of_one_call_is_named_and_ends_the_evaluation(monkeypatch, budget: int) -> None:
    monkeypatch.setattr('kcore.cel.engine.CALL_COST_MAX', 1_000)
    monkeypatch.setattr('kcore.cel.engine.BUDGET', budget)
    rules = [{'rule': 'self.all(a, a >= 0)', 'message': 'costly'}, {'rule': 'false'}]
    [(_, message)] = judged({'type': 'array', 'items': INT, RULES: rules}, [0] * 1_000)
    assert message.endswith('will be run due to call cost exceeds limit for rule: costly')


def test_a_message_expression_that_fails_gives_way_to_the_plain_message() -> None:
    props = ruled('self.min <= self.max', message='min is too big', messageExpression='self.name')
    assert judged(props, {'spec': {'min': 3, 'max': 2}}) == [('spec', 'Invalid value: "object": min is too big')]
