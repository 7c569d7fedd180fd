"""The verdicts on definitions and on custom resources, without a server. The expected ones are those of 1.33.4."""

import re
from copy import deepcopy
from typing import Any

import pytest

from kapi.crd.conversion import Renaming
from kapi.crd.definition import Version, build
from kapi.crd.formats import text_check
from kapi.crd.names import accept_names
from kapi.kinds.apiextensions.customresourcedefinition import KIND
from kapi.registry.table import cells
from kapi.registry.write import STATUS_RULES
from kapi.schemas.decode import DecodeError
from kcore.env import Env
from kcore.meta.objects import Obj
from tests.support.kapi.crd.fixtures import ANYTHING, definition
from tests.support.kapi.crd.schemas import INT, OLDEST, RULES, STR, fields
from tests.support.kapi.crd.things import INNER, POSITIVE, thing


def served(spec: Obj, **more: Any) -> Version:
    return build(definition(spec, **more), Renaming(), OLDEST)[0]


def refused(version: Version, new: Obj, old: Obj | None = None) -> list[str]:
    return [error.field for error in version.kind.strategy.validate(new, old)]


def definition_errors(new: Obj, old: Obj | None = None) -> list[str]:
    for crd in filter(None, (old, new)):
        KIND.strategy.default(crd)
        KIND.strategy.prepare(crd, None)
    return [error.field.rpartition('openAPIV3Schema')[2] for error in KIND.under(OLDEST).strategy.validate(new, old)]


@pytest.mark.parametrize('name', ['My_Thing', 'a b:c', 'a' * 254])
def test_a_new_object_needs_a_subdomain_name_and_a_stored_name_stays_valid(name: str) -> None:
    version = served(fields())
    named = thing({}, name=name)
    assert (refused(version, named), refused(version, named, named)) == (['metadata.name'], [])


def test_a_write_of_the_status_leaves_the_metadata_alone() -> None:
    kind = served(fields(), subresources={'status': {}}).kind
    asked = thing({}, finalizers=['a.b/c'], labels={'a': 'b'}) | {'status': {'n': 1}}
    assert STATUS_RULES.shape(kind, asked, thing({})) == thing({}) | {'status': {'n': 1}}


@pytest.mark.parametrize(('schema', 'value', 'where'), [
    (INNER, {'data': {}}, ['spec.apiVersion', 'spec.kind']),
    (INNER, {'apiVersion': 'v1', 'kind': 'A', 'metadata': {'labels': {'a b': ''}}}, ['spec.metadata.labels']),
    (fields(n=POSITIVE, s=STR), {'n': 0, 's': 1}, ['spec.s', '<nil>']),
    (fields(n=POSITIVE, s={**STR, 'minLength': 1}), {'n': 0, 's': ''}, ['spec.s', 'spec.n']),
    ({'type': 'object', 'additionalProperties': POSITIVE}, {'k': 0}, ['spec[k]']),
    ({'type': 'object', 'additionalProperties': False}, {'k': 0}, ['spec']),
    ({**STR, 'enum': ['a', None], 'nullable': True}, None, ['spec']),
    ({**fields(a=INT), 'anyOf': [{'required': ['a']}]}, {}, ['<nil>', 'spec.a']),
    ({**INT, 'format': 'int32'}, 2**31, []), (INT, 2**63, ['spec']), (INT, 2**60, []),
])  # fmt: skip
def test_a_value_is_refused_with_the_causes_of_upstream(schema: Obj, value: Any, where: list[str]) -> None:
    assert refused(served(schema), thing(value)) == where


@pytest.mark.parametrize(('schema', 'wrap', 'where'), [
    (INNER, lambda inner: inner, 'spec'),
    ({'type': 'array', 'items': INNER}, lambda inner: [{}, inner], 'spec[1]'),
    (fields(a=INNER), lambda inner: {'a': inner}, 'spec.a'),
])  # fmt: skip
@pytest.mark.parametrize(('key', 'value'), [('kind', 1), ('apiVersion', []), ('metadata', {'labels': 1})])
def test_an_embedded_object_with_a_wrong_type_cannot_be_decoded(*, schema, wrap, where, key, value):
    with pytest.raises(DecodeError, match=re.escape(f'{where}.{key}: Invalid value')):
        served(schema).schema.conform(thing(wrap({key: value})), 'Ignore')


def test_a_root_that_is_marked_as_embedded_is_decoded_like_any_root():
    sent = {'metadata': 'oak', 'spec': {'kind': 1}}
    marked, plain = (served(None, root=root).schema.conform(deepcopy(sent), 'Ignore') for root in (INNER, ANYTHING))
    assert marked == plain


def test_an_embedded_object_that_was_stored_without_a_kind_can_be_changed() -> None:
    assert refused(served(INNER), thing({'data': 2}), thing({'data': 1})) == []


def test_a_rule_that_an_unchanged_value_breaks_is_a_warning() -> None:
    version = served(fields(n=POSITIVE, m=INT))
    old = thing({'n': 0})
    new = thing({'n': 0, 'm': 1})
    assert (refused(version, new, old), refused(version, thing({'n': -1}), old)) == ([], ['spec.n'])
    assert list(version.kind.strategy.warnings(new, old)) == ['spec.n: Invalid value: "integer": failed rule: self > 0']


@pytest.mark.parametrize(
    ('schema', 'sent', 'kept'),
    [
        ({'type': 'array', 'items': {**INT, 'default': 5}}, [None, 1.0], '[5, 1]'),
        (fields(a={'x-kubernetes-preserve-unknown-fields': True}), {'a': None}, '{}'),
        ({'type': 'object', 'additionalProperties': True}, {'a': 1, 'b': {'c': 1}}, "{'a': 1, 'b': {}}"),
        ({'type': 'array', 'items': fields(), 'x-kubernetes-preserve-unknown-fields': True}, [{'a': 1}], "[{'a': 1}]"),
    ],
)
def test_nulls_and_unknown_fields_are_pruned_as_upstream(schema: Obj, sent: Any, kept: str) -> None:
    assert repr(served(schema).schema.conform(thing(sent), 'Ignore')[0]['spec']) == kept


def test_what_was_stored_below_additional_properties_is_read_whole() -> None:
    stored = thing({'b': {'c': 1}})
    assert served({'type': 'object', 'additionalProperties': True}).schema.settled(deepcopy(stored)) == stored


@pytest.mark.parametrize(('word', 'good', 'bad'), [
    ('hostname', 'A.bc', '1.2.3.4'), ('uri', 'a:b', 'http://a b'), ('email', 'A <a@b>', 'a..b@c'), ('byte', 'YQ==', ''),
    ('ipv4', '01.2.3.4', '::1'), ('cidr', '::/0', '1.0.0.0/255.0.0.0'), ('date', '2020-02-29', '20200229'),
    ('date-time', '2020-01-01t00:00:00z', '2020-01-01T00:00:00'), ('duration', 'in 2 Days', '1y'),
    ('isbn', '1234567806', '1234567807'), ('creditcard', '4111 1111 1111 1111', '4111111111111112'),
])  # fmt: skip
def test_a_format_is_checked_as_upstream(word: str, good: str, bad: str) -> None:
    check = text_check({'format': word}, OLDEST)
    assert (check(good), check(bad)) == (True, False)


@pytest.mark.parametrize(('more', 'where'), [
    ({'root': {**fields(), 'minProperties': 1}}, []),
    ({'root': {**fields(), 'minProperties': 1}, 'subresources': {'status': {}}}, ['']),
    ({'subresources': {'scale': {'specReplicasPath': '.x', 'statusReplicasPath': '.status.n'}}},
     ['spec.subresources.scale.specReplicasPath']),
    ({'selectableFields': [{'jsonPath': '.spec.no'}]}, ['spec.selectableFields[0].jsonPath']),
    ({'root': {**fields(), 'definitions': {'a': {'id': 'a'}}}}, ['.definitions[a].id', '.definitions']),
    ({'deprecationWarning': 'old'}, ['spec.versions[0].deprecationWarning']),
])  # fmt: skip
def test_the_fields_of_a_definition_outside_its_schema_are_validated_too(more: Obj, where: list[str]) -> None:
    assert definition_errors(definition(**more)) == where


@pytest.mark.parametrize('junctor', ['allOf', 'anyOf', 'oneOf', 'not'])
@pytest.mark.parametrize(('part', 'where'), [
    ({'properties': {'a': {'items': {'minimum': 1}}}}, ''),
    ({'description': 'a'}, '.description'),
    ({'additionalProperties': True}, '.additionalProperties'),
    ({'properties': {'a': {'type': 'array'}}}, '.properties[a].type'),
    ({'properties': {'a': {'items': INT}}}, '.properties[a].items.type'),
    ({'properties': {'a': {'not': {'nullable': True}}}}, '.properties[a].not.nullable'),
    ({'properties': {'metadata': {}}}, '.properties[metadata]'),
])  # fmt: skip
def test_an_alternative_may_restrict_values_but_has_no_structure_at_any_depth(junctor, part, where):
    schema = fields(a={'type': 'array', 'items': INT}) | {junctor: part if junctor == 'not' else [part]}
    at = '.properties[spec].not' if junctor == 'not' else f'.properties[spec].{junctor}[0]'
    assert definition_errors(definition(schema)) == ([at + where] if where else [])


EVEN = {'multipleOf': 2}


@pytest.mark.parametrize('even', [
    {'properties': {'a': {'items': EVEN}}},
    {'allOf': [{'properties': {'a': {'items': EVEN}}}]},
    {'anyOf': [{'properties': {'a': {'items': EVEN}}}]},
])  # fmt: skip
@pytest.mark.parametrize('junctor', ['not', 'oneOf'])
def test_a_value_is_refused_if_it_matches_a_nested_rule_that_it_must_not_match(junctor, even):
    excluded = {'not': even} if junctor == 'not' else {'oneOf': [even, {'required': ['a']}]}
    version = served(fields(a={'type': 'array', 'items': INT}) | excluded)
    assert refused(version, thing({'a': [3]})) == []
    assert refused(version, thing({'a': [4]})) == ['<nil>']


@pytest.mark.parametrize('stored', ['self.sort() == self', 'self != null', 'dyn(true)'])
def test_a_stored_rule_survives_an_update_that_moves_it_and_a_new_one_is_refused(stored: str) -> None:
    def with_rules(*rules: str) -> Obj:
        return definition({'type': 'array', 'items': INT, 'maxItems': 9, RULES: [{'rule': rule} for rule in rules]})

    assert definition_errors(with_rules('true', stored), with_rules(stored)) == []
    assert definition_errors(with_rules(stored), with_rules('true')) == [f'.properties[spec].{RULES}[0].rule']


def test_a_definition_with_a_placeholder_ca_bundle_is_not_established(env: Env) -> None:
    crd = definition()
    crd['spec']['conversion'] = {'strategy': 'Webhook', 'webhook': {'clientConfig': {'caBundle': 'Cg=='}}}
    accept_names(crd, (), env.clock.wall(), establish=True)
    assert [c['reason'] for c in crd['status']['conditions']] == ['NoConflicts', 'InvalidCABundle']


def test_a_null_of_an_apply_configuration_gets_the_default_or_is_refused() -> None:
    version = served(fields(a={**INT, 'default': 1}, b=INT))
    new = thing({'a': None, 'b': None})
    version.kind.strategy.default(new)
    assert (new['spec']['a'], refused(version, new)) == (1, ['spec.b'])


def test_a_deprecated_version_names_its_successor() -> None:
    crd = definition(deprecated=True)
    crd['spec']['versions'].append({'name': 'v2', 'served': True, 'storage': False})
    wanted = 'stable.example.com/v1 CronTab is deprecated; use stable.example.com/v2 CronTab'
    assert [version.kind.deprecation for version in build(crd, Renaming())] == [wanted, '']


def test_the_table_of_definitions_shows_the_creation_time(env: Env) -> None:
    created = '2026-01-01T00:00:00Z'
    assert cells(KIND.under(OLDEST), thing({}, creationTimestamp=created), env.clock.wall()) == ['a', created]


@pytest.mark.parametrize(('same_schema', 'same_fields'), [(False, True), (True, False)])
def test_versions_must_agree_on_selectable_fields_as_they_do_on_their_schema(same_schema, same_fields) -> None:
    crd = definition(fields(a=STR), selectableFields=[{'jsonPath': '.spec.a'}])
    (second,) = definition(fields(a=STR) if same_schema else fields(a=STR, b=STR), name='v2', storage=False)['spec'][
        'versions'
    ]
    first = crd['spec']['versions'][0]
    crd['spec']['versions'].append(second | ({'selectableFields': first['selectableFields']} if same_fields else {}))
    assert definition_errors(deepcopy(crd)) == [
        'spec.selectableFields' if same_fields else 'spec.versions[0].selectableFields'
    ]
    assert definition_errors(deepcopy(crd), crd) == []
