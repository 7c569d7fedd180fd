"""What the releases after 1.33 changed for definitions and custom resources, each beside the release before."""

from typing import Any

import pytest

from kapi.cel.decls import decl_of
from kapi.crd.checks import check_schema
from kapi.crd.conversion import Renaming
from kapi.crd.definition import build
from kapi.errors import Forbidden
from kapi.kinds.apiextensions.customresourcedefinition import KIND
from kapi.registry.table import cells, columns_of
from kcore.env import Env
from kcore.features.gates import gates_of
from kcore.meta.objects import Obj
from tests.support.kapi.crd.cost import estimate
from tests.support.kapi.crd.fixtures import definition
from tests.support.kapi.crd.schemas import INT, RULES, STR, fields
from tests.support.kapi.crd.things import INNER, POSITIVE, thing

INT32 = {**INT, 'format': 'int32'}
MAC = {**STR, 'format': 'mac'}
SHORT, LONG = ({**STR, 'format': f'k8s-{length}-name'} for length in ('short', 'long'))
UNFIT = '<nil>: Invalid value: "": Checked value must be of type '


def strategy(minor: int, crd: Obj) -> Any:
    return build(crd, Renaming(), gates_of(f'1.{minor}'))[0].kind.strategy


def errors(minor: int, schema: Obj, value: Any, old: Obj | None = None) -> list[str]:
    return [f'{e.field}: {e.message}' for e in strategy(minor, definition(schema)).validate(thing(value), old)]


@pytest.mark.parametrize(('minor', 'schema', 'value', 'before', 'after'), [
    (34, INNER, {'kind': 'A'}, ['spec.apiVersion: Required value: must not be empty'],
     ['spec.apiVersion: Required value']),
    (34, {'type': 'string', 'nullable': True, 'enum': ['a']}, None,
     ['spec: Unsupported value: "null": supported values: "a"'],
     ['spec: Unsupported value: null: supported values: "a"']),
    (35, SHORT, 'a.b', [], ['spec: Invalid value: "a.b": spec in body must be of type k8s-short-name: "a.b"']),
    (35, LONG, 'A', [], ['spec: Invalid value: "A": spec in body must be of type k8s-long-name: "A"']),
    (35, LONG, f'{"a" * 64}.b', [], []),
    (35, POSITIVE, 0, ['spec: Invalid value: "integer": failed rule: self > 0'],
     ['spec: Invalid value: 0: failed rule: self > 0']),
    (35, {**fields(), RULES: [{'rule': 'false', 'message': 'no'}]}, {}, ['spec: Invalid value: "object": no'],
     ['spec: Invalid value: no']),
    (36, MAC, '00112233aaBB', ['spec: Invalid value: "00112233aaBB": spec in body must be of type mac: "00112233aaBB"'],
     []),
    (36, MAC, '00:11:22:33:aa:BB', [], []),
    (36, INT32, 2**31 - 1, [], []),
    (36, INT32, 2**31, [], [f'{UNFIT}integer with format int32 in spec']),
    (36, INT32, -(2**31) - 1, [], [f'{UNFIT}integer with format int32 in spec']),
    (36, {'type': 'number', 'format': 'float'}, 3.4028235e38, [], []),
    (36, {'type': 'number', 'format': 'float'}, 3.5e38, [], [f'{UNFIT}number with format float in spec']),
    (36, {'type': 'number', 'format': 'double'}, 3.5e38, [], []),
    (36, {**INT32, 'maximum': 2**32}, 1, [],
     ['<nil>: Invalid value: "": Maximum boundary value must be of type integer with format int32 in spec']),
])  # fmt: skip
def test_a_release_changes_the_verdict_on_a_value(minor: int, schema: Obj, value: Any, before: Any, after: Any) -> None:
    assert (errors(minor - 1, schema, value), errors(minor, schema, value)) == (before, after)


def test_a_stored_number_beyond_its_format_stays_valid_until_it_changes() -> None:
    schema = fields(n=INT32, s=STR)
    stored = thing({'n': 2**40})
    assert errors(36, schema, {'n': 2**40, 's': 'a'}, stored) == []
    assert errors(36, schema, {'n': 2**41}, stored) == [f'{UNFIT}integer with format int32 in spec.n']


@pytest.mark.parametrize(('schema', 'releases', 'warning'), [
    ({**STR, 'format': 'colour'}, [34, 35, 36, 37], 'unrecognized format "colour"'),
    ({**STR, 'format': 'date-time'}, [], ''),
    (SHORT, [34], 'unrecognized format "k8s-short-name"'),
    (INT32, [], ''),
    ({**INT, 'format': 'uint8'}, [36, 37], 'unrecognized format "uint8"'),
    ({'type': 'array', 'x-kubernetes-list-type': 'set', 'items': {'type': 'array', 'items': STR}}, [37],
     'x-kubernetes-list-type: set for items of type "array" is not supported by server-side apply or CEL validation '
     'rules'),
])  # fmt: skip
def test_a_definition_gets_a_warning_once(schema: Obj, releases: list[int], warning: str) -> None:
    crd = definition(fields(a=schema))
    grown = definition(fields(a=schema, b=STR))
    for minor in range(33, 38):
        warnings = KIND.under(gates_of(f'1.{minor}')).strategy.warnings
        assert [*warnings(crd, None)] == [warning] * (minor in releases), minor
        assert [*warnings(grown, crd)] == []


def test_the_cost_of_a_rule_assumes_short_names_from_1_37() -> None:
    props = {**fields(), RULES: [{'rule': 'self.metadata.name.contains(self.metadata.generateName)'}]}
    assert 'exceeds budget' in check_schema(props, 'schema', gates=gates_of('1.36'))[0].message
    assert check_schema(props, 'schema', gates=gates_of('1.37')) == []


@pytest.mark.parametrize(('rule', 'cost'), [
    ('self.reverse()', 22), ('self.slice(2, 5)', 15), ('lists.range(4)', 15), ('self.distinct()', 212),
    ('self.sort()', 222), ('self.sortBy(s, s)', 375), ('self.sortBy(s, s).all(s, true)', 676),
])  # fmt: skip
def test_list_extensions_cost_what_cel_go_estimates(rule: str, cost: int) -> None:
    assert estimate(rule, decl_of({'type': 'array', 'maxItems': 10, 'items': STR})) == cost


def test_a_create_under_a_terminating_definition_is_forbidden_from_1_34() -> None:
    crd = definition(fields()) | {'status': {'conditions': [{'type': 'Terminating', 'status': 'True'}]}}
    strategy(33, crd).prepare(thing({}), None)
    strategy(34, crd).prepare(thing({}), thing({}))
    with pytest.raises(Forbidden, match='"a" is forbidden: create not allowed while'):
        strategy(34, crd).prepare(thing({}), None)


def test_the_table_of_definitions_shows_scope_and_versions_from_1_37() -> None:
    crd = definition(fields())
    crd['spec']['versions'] += [{'name': name, 'served': name == 'v0', 'storage': False} for name in ('v0', 'v2')]
    assert [column.name for column in columns_of(KIND.under(gates_of('1.36')))] == ['Name', 'Created At']
    row = cells(KIND.under(gates_of('1.37')), crd, Env.real().clock.wall())
    assert (row[1:3], row[-1]) == (['Namespaced', 'v0,v1(storage)'], False)
