"""What server-side apply says of a configuration that does not fit, in upstream's words."""

import pytest

from kcore.meta.schema import ANY, Node
from kcore.meta.typed import joined, misfits

PORTS = Node(
    'array',
    list_type='map',
    keys=('port', 'protocol'),
    items=Node('object', fields={'port': Node('int32'), 'protocol': Node('string')}),
)
NAMED = Node('array', list_type='map', keys=('name',), items=Node('object', fields={'name': Node('string')}))
SCHEMA = Node(
    'object',
    fields={
        'n': Node('int32'),
        's': Node('string'),
        'b': Node('boolean'),
        'any': ANY,
        'ports': PORTS,
        'named': NAMED,
        'set': Node('array', list_type='set', items=Node('string')),
        'plain': Node('array', items=Node('string')),
        'labels': Node('map', items=Node('string')),
        'quantity': Node('quantity'),
        'kept': Node('object', preserve_unknown=True, fields={'n': Node('int32')}),
    },
)


@pytest.mark.parametrize(
    ('obj', 'said'),
    [
        ({'n': 1, 's': 'x', 'b': True, 'any': {'a': [1]}, 'labels': {'a': 'b'}, 'quantity': 1}, []),
        ({'plain': ['a', 'a']}, []),
        ({'n': None, 'ports': None}, []),
        ({'kept': {'more': {'x': 1}}}, []),
        ({'kept': {'n': 'x'}}, ['.kept.n: expected numeric (int or float), got string']),
        ({'foo': 1, 'labels': {'a': 1}}, [
            '.foo: field not declared in schema',
            '.labels.a: expected string, got &value.valueUnstructured{Value:1}',
        ]),
        ({'n': 'lots'}, ['.n: expected numeric (int or float), got string']),
        ({'b': 'true'}, ['.b: expected boolean, got &{true}']),
        ({'labels': [1]}, ['.labels: expected map, got &{[1]}']),
        ({'plain': 'x'}, ['.plain: expected list, got &{x}']),
        ({'quantity': {'a': 1}}, ['.quantity: expected any scalar, got &{map[a:1]}']),
        ({'ports': [{'port': 1}, {'port': 1, 'protocol': 'UDP'}]}, []),
        ({'ports': [{'port': 1}, {'port': 1}]}, ['.ports: duplicate entries for key [port=1,protocol="TCP"]']),
        ({'named': [{'name': 'x', 'foo': 1}]}, ['.named[name="x"].foo: field not declared in schema']),
        ({'named': ['x']}, ['.named: element 0: associative list with keys may not have non-map elements']),
        ({'named': [{}]}, [
            '.named: element 0: associative list with keys has an element that omits key field "name" '
            "(and doesn't have default value)"
        ]),
        ({'set': ['a', 'a']}, ['.set: duplicate entries for key [="a"]']),
    ],
)  # fmt: skip
def test_exactly_the_values_that_violate_the_schema_are_reported(obj, said):
    assert misfits(obj, SCHEMA) == said


def test_several_schema_violations_are_listed_in_one_message():
    assert joined(['.a: x', '.b: y']) == 'errors:\n  .a: x\n  .b: y'
    assert joined(['.a: x']) == '.a: x'


def test_later_releases_refuse_only_an_item_that_has_none_of_its_keys():
    assert misfits({'ports': [{'protocol': 'UDP'}]}, SCHEMA) != []
    assert misfits({'ports': [{'protocol': 'UDP'}]}, SCHEMA, some_keys=True) == []
    [error] = misfits({'named': [{}]}, SCHEMA, some_keys=True)
    assert error.endswith('omits all key fields ["name"] (and doesn\'t have default values for any key fields)')


@pytest.mark.parametrize(('count', 'reported'), [(99, 99), (100, 100), (250, 100)])
def test_only_the_first_hundred_misfits_are_reported(count, reported):
    def places(value, schema):
        return [error.partition(':')[0] for error in misfits(value, schema)]

    assert places({f'x{n}': 1 for n in range(count)}, SCHEMA) == [f'.x{n}' for n in range(reported)]
    assert places([1] * count, SCHEMA.fields['plain']) == [f'[{n}]' for n in range(reported)]


def test_a_long_key_is_cut_in_the_path_of_a_misfit():
    key = 'k' * 600
    [in_map, in_list] = misfits({'labels': {key: 1}, 'named': [{'name': key, 'foo': 1}]}, SCHEMA)
    assert in_map.startswith(f'.labels.{key[:512]}: ')
    assert in_list == f'.named[name="{key[:505]}.foo: field not declared in schema'
