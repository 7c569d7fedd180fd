"""Estimates of cost are upstream's to the unit.

Each rule has two figures: with no limits in the schema, and with limits of `most`. None stands for 100 million or more.
They are those of kube-apiserver 1.34.3, which refuses a schema whose rules cost more than 100 million together: beside
the rule `self` on the items of a list of booleans, `maxItems` can be 100 million less the figure, and no more.
"""

from typing import Any

import pytest

from kapi.cel.cost import COST_CEILING
from kapi.cel.decls import decl_of
from kapi.crd.checks import check_schema
from kapi.kinds.apiextensions.customresourcedefinition import KIND
from tests.support.kapi.crd.cost import estimate


def limited(props: dict[str, Any], word: str, most: int | None) -> dict[str, Any]:
    return props if most is None else {**props, word: most}


def plain(kind: str, most: int | None = None) -> dict[str, Any]:
    if kind == 'int-or-string':
        return {'x-kubernetes-int-or-string': True}
    if kind in {'duration', 'date', 'date-time', 'byte'}:
        return {'type': 'string', 'format': kind}
    return limited({'type': kind}, 'maxLength', most) if kind == 'string' else {'type': kind}


NEEDY = {
    'type': 'object',
    'properties': {'title': {'type': 'string'}, 'note': {'type': 'string'}},
    'required': ['title'],
}
NUMBERS = {'type': 'object', 'additionalProperties': plain('number')}
OLD_NEW = {'old': plain('string', 3), 'new': plain('string', 7)}


def array(items: Any) -> Any:
    items = plain(items) if isinstance(items, str) else items
    return lambda most: limited({'type': 'array', 'items': items}, 'maxItems', most)


def mapping(values: Any) -> Any:
    values = plain(values) if isinstance(values, str) else values
    return lambda most: limited({'type': 'object', 'additionalProperties': values}, 'maxProperties', most)


def texts(most: int | None) -> Any:
    return limited({'type': 'array', 'items': plain('string', most)}, 'maxItems', most)


def text(most: int | None) -> Any:
    return plain('string', most)


def raw(most: int | None) -> Any:
    return limited(plain('byte'), 'maxLength', most)


def words(most: int | None) -> Any:
    return limited({'type': 'string', 'enum': ['noon', 'every other day']}, 'maxLength', most)


def fields(**properties: Any) -> Any:
    return lambda most: {'type': 'object', 'properties': {k: v or plain('string', most) for k, v in properties.items()}}


CASES = [
    (array('number'), 'self.exists(n, n > 9.5)', 9437180, 14, 86),
    (array('string'), 'self.exists(s, false)', 4194302, 33, 134),
    (array('boolean'), 'self.exists_one(b, b)', 1887438, 6, 21),
    (array(array('number')(None)), 'self.all(row, row.size() < 8)', 6291452, 64, 386),
    (array(NEEDY), 'self.all(part, has(part.note))', 898778, 45, 182),
    (mapping('number'), 'self.exists(k, false)', 1797558, 18, 74),
    (mapping('string'), "self.all(k, k != '')", 1572862, 7, 30),
    (mapping('boolean'), 'self.all(k, self[k])', 1887434, 90, 542),
    (text, "self.contains('a long needle')", 629147, 70, 57),
    (text, "self.startsWith('registry.example/')", 3, 40, 3),
    (text, "self.endsWith('.yaml')", 2, 63, 2),
    (text, "size('pre-' + self) < size(self + '-and-after')", 629152, 21, 24),
    (array('number'), 'self[3] <= 1.5', 3, 800, 3),
    (array('string'), 'self[0] != self[2]', 314577, 12, 314577),
    (array('number'), 'self.all(a, self.exists(b, a < b))', None, 16, 1874),
    (array('number'), 'self.exists(a, self.all(b, self.exists(c, a + b == c)))', None, 6, 1946),
    (text, "self.matches('^[a-z]+(-[a-z]+)*$')", 1572866, 48, 101),
    (text, "'v12'.matches('^v[0-9]+((alpha|beta)[0-9]+)?$')", 8, 9, 8),
    (text, "!self.matches('')", 2, 75, 2),
    (mapping('string'), 'self.exists(k, self[k].startsWith(k))', 3145722, 13, 106),
    (mapping('string'), 'self.exists(k, k.contains(self[k]))', 3145722, 13, 106),
    (mapping('number'), "self['load'] < 0.8", 3, 0, 3),
    (text, "self != 'none'", 2, 0, 1),
    (raw, "self != b'none'", 2, 0, 1),
    (array('number'), 'self.all(n, n >= 0.5)', 7864317, 5_000_000, 25000002),
    (array(mapping(NEEDY)(None)), "self.all(m, m['first'].title != 'none')", 7340027, 22, 156),
    (array('int-or-string'), 'self.exists(v, false)', 6291454, 17, 70),
    (array('int-or-string'), 'self[1] != 80', 3, 4, 3),
    (array('boolean'), 'self[2] != true', 2, 11, 2),
    (array(NEEDY), 'self[1] != null', 2, 300, 2),
    (array(array('number')(None)), 'self[2][1] > 0.25', 4, 28, 4),
    (array(NUMBERS), 'self.exists(m, m.low < 3.5)', 7340027, 19, 135),
    (array(NUMBERS), 'self[1].high <= 7.0', 4, 640, 4),
    (array('duration'), 'self.exists(d, false)', 3145726, 8, 34),
    (array('duration'), 'self[1].getMinutes() < 90', 4, 120, 4),
    (array('date'), 'self.exists(d, false)', 967914, 31, 126),
    (array('date'), 'self[0].getFullYear() > 1999', 4, 52, 4),
    (array('date-time'), 'self.exists(t, false)', 571950, 24, 98),
    (mapping('int-or-string'), 'self.exists(k, false)', 1797558, 26, 106),
    (mapping(NEEDY), 'self.exists(k, false)', 662258, 35, 142),
    (mapping(NUMBERS), 'self.exists(k, false)', 1572862, 9, 38),
    (mapping('duration'), 'self.exists(k, false)', 1398102, 4, 18),
    (mapping('date'), 'self.exists(k, false)', 699050, 12, 50),
    (mapping('date-time'), 'self.exists(k, false)', 466034, 60, 242),
    (text, "self.find('v[0-9]+[.][0-9]+') != 'v0.0'", 1258294, 32, 54),
    (texts, "self.join(', ') != 'tea, jam'", None, 7, 23),
    (texts, '!self.isSorted()', None, 14, 100),
    (fields(line=None, **OLD_NEW), "self.line.replace(self.old, self.new) != 'as it was'", 629153, 27, 29),
    (fields(line=None, mark=None), "self.line.split(self.mark) != ['all']", 629161, 36, 44),
    (text, "self.upperAscii() != 'QUIET'", 314575, 44, 20),
    (mapping('integer'), 'self.size() >= oldSelf.size()', 5, 23, 5),
    (mapping('date-time'), "self['start'] != self['end']", 8, 5, 8),
    (mapping('duration'), "self['soft'] != self['hard']", 8, 3, 8),
    (words, "self.contains('day')", 3, 500, 201),
]  # fmt: skip


@pytest.mark.parametrize(('schema', 'rule', 'without', 'most', 'within'), CASES)
def test_a_rules_estimated_cost_equals_upstreams(schema, rule, without, most, within):
    free = estimate(rule, decl_of(schema(None)))
    assert free == without if without is not None else free >= 100_000_000
    assert estimate(rule, decl_of(schema(most))) == within


def test_the_result_of_a_conversion_has_no_known_size():
    """So a message that concatenates numbers is refused, and one that formats them is not."""
    limits = {'type': 'object', 'properties': {'min': {'type': 'integer'}, 'max': {'type': 'integer'}}}
    joined = "'min (' + string(self.min) + ') is over max (' + string(self.max) + ')'"
    assert estimate(joined, decl_of(limits)) > COST_CEILING // 11
    assert estimate("'min (%d) is over max (%d)'.format([self.min, self.max])", decl_of(limits)) == 17


def object_of(**properties: Any) -> dict[str, Any]:
    return {'type': 'object', 'properties': properties}


def complaints(props: dict[str, Any]) -> list[tuple[str, str]]:
    return [(b.field, b.message.partition(' (try')[0]) for b in check_schema(props, 'spec.validation.openAPIV3Schema')]


def cases_of(length: int, most: int | None) -> dict[str, Any]:
    """A list whose elements have a rule that compares two texts."""
    element = object_of(message=plain('string', 4096), wanted=plain('string', length))
    element['x-kubernetes-validations'] = [{'rule': '!self.message.contains(self.wanted)'}]
    return object_of(cases=array(element)(most))


def test_a_rule_that_costs_too_much_is_refused_with_its_path_and_the_excess_factor():
    at = 'spec.validation.openAPIV3Schema.properties[cases].items.x-kubernetes-validations[0].rule'
    assert complaints(cases_of(4096, 20)) == [(at, 'Forbidden: estimated rule cost exceeds budget by factor of 5.4x')]
    assert complaints(cases_of(512, 20)) == []
    unlimited = complaints(cases_of(64, None))
    assert (at, 'Forbidden: estimated rule cost exceeds budget by factor of more than 100x') in unlimited


def test_rules_that_are_cheap_alone_can_be_too_expensive_together():
    one = {'rule': 'self.all(x, x == 0.0)'}
    props = object_of(a={**array('number')(None), 'x-kubernetes-validations': [one] * 16})
    *named, last = complaints(props)
    share = 'Forbidden: contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema'
    assert [text for _, text in named] == [share] * 4
    what = 'x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema'
    assert last == ('spec.validation.openAPIV3Schema', f'Forbidden: {what} exceeds budget by factor of 1.006633x')


def test_a_message_expression_of_unbounded_size_is_refused():
    props = object_of(
        spec={
            **object_of(n={'type': 'integer'}),
            'x-kubernetes-validations': [{'rule': 'self.n > 1', 'messageExpression': "'it is ' + string(self.n)"}],
        }
    )
    at = 'spec.validation.openAPIV3Schema.properties[spec].x-kubernetes-validations[0].messageExpression'
    text = 'Forbidden: estimated messageExpression cost exceeds budget by factor of more than 100x'
    assert complaints(props)[0] == (at, text)


def test_a_stored_schema_may_keep_a_cost_above_the_limit():
    def definition(schema: dict[str, Any]) -> dict[str, Any]:
        version = {'name': 'v1', 'served': True, 'storage': True, 'schema': {'openAPIV3Schema': schema}}
        named = {'plural': 'things', 'singular': 'thing', 'kind': 'Thing', 'listKind': 'ThingList'}
        spec = {'group': 'a.example', 'scope': 'Namespaced', 'names': named, 'versions': [version]}
        spec['conversion'] = {'strategy': 'None'}
        return {'metadata': {'name': 'things.a.example'}, 'spec': spec, 'status': {'storedVersions': ['v1']}}

    dear = definition(cases_of(4096, 20))
    cheap = definition(cases_of(512, 20))
    assert [b.cause for b in KIND.strategy.validate(dear, None)] == ['FieldValueForbidden']
    assert list(KIND.strategy.validate(dear, dear)) == []
    assert [b.cause for b in KIND.strategy.validate(dear, cheap)] == ['FieldValueForbidden']


@pytest.mark.parametrize('rule', ["self.?s.orValue('').contains('a')", "self.m.key.contains('a')"])
def test_an_optional_and_a_field_of_a_map_have_no_known_size(rule):
    assert estimate(rule, decl_of(object_of(s=text(9), m=mapping(text(9))(9)))) > COST_CEILING // 11


def test_long_chains_of_boolean_and_unary_operators_are_estimated():
    decl = decl_of(object_of(n={'type': 'integer'}))
    one = estimate('self.n > 1', decl)
    assert estimate(' && '.join(['self.n > 1'] * 900), decl) == 900 * one
    assert estimate('!' * 9000 + 'true', decl) == 0
    assert estimate('!' * 9001 + 'true', decl) == 1
    assert estimate('-' * 9000 + '1 > 0', decl) == 1
