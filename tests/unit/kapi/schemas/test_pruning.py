"""The walks over a custom resource: unknown fields, embedded objects, nulls and defaults."""

import copy

import orjson
import pytest

from kapi.schemas import pruning, sizes
from kapi.schemas.builtin import builtin_definitions
from kapi.schemas.props import EMBEDDED_RESOURCE, child_schemas, mentions
from kapi.schemas.pruning import AddedDefaults, Default, WholeFloat
from kapi.schemas.schema import ObjectWithPairs
from kapi.schemas.structural import Shape, StructuralSchema
from kcore.features.gates import DEFAULT
from tests.support.kapi.crd.schemas import INT, OLDEST, STR, fields
from tests.support.kapi.crd.things import INNER

META = builtin_definitions(DEFAULT).object_meta
NULLABLE = {'nullable': True}
TIME = '2030-01-02T03:04:05Z'


def embedding(**properties):
    return fields(inner=INNER | fields(**properties))


@pytest.mark.parametrize(
    ('below', 'metadata', 'kept', 'unknown'),
    [
        (INNER, {'name': 'a', 'own': 1}, {'name': 'a'}, ['inner.metadata.own']),
        (fields(metadata=fields(own=INT)), {'name': 'a', 'own': 1}, {'own': 1}, ['inner.metadata.name']),
        (INNER, 'text', 'text', []),
        (INNER, [{'own': 1}], [{'own': 1}], []),
    ],
)
def test_only_the_metadata_of_an_embedded_object_has_the_fields_of_object_meta(below, metadata, kept, unknown):
    props = fields(inner=below)
    obj = {'inner': {'metadata': copy.deepcopy(metadata)}}
    errors = pruning.unknown_field_errors(META, props, obj, '', root=True)
    assert list(errors) == [f'unknown field "{path}"' for path in unknown]
    pruning.prune(META, props, obj, root=True)
    assert obj == {'inner': {'metadata': kept}}


def test_a_duplicate_is_found_in_metadata_that_has_no_schema():
    obj = {'inner': {'metadata': ObjectWithPairs([('name', 'a'), ('name', 'b')])}}
    assert list(pruning.duplicates(obj)) == ['duplicate field "inner.metadata.name"']


def test_an_object_with_duplicates_does_not_pass_the_quick_test():
    shape = Shape(fields(a=INT))
    assert shape.is_clean({'a': 2})
    assert not shape.is_clean(ObjectWithPairs([('a', 1), ('a', 2)]))


@pytest.mark.parametrize(
    ('props', 'inner', 'errors'),
    [
        (embedding(), {'kind': None}, ['inner.kind: Invalid value: null: must be a string']),
        (embedding(kind=STR | NULLABLE), {'kind': None}, ['inner.kind: Invalid value: null: must be a string']),
        (embedding(kind=STR), {'kind': None}, []),
        (embedding(kind=STR), {'kind': 1}, ['inner.kind: Invalid value: 1: must be a string']),
        (embedding(), {'metadata': None}, []),
        (embedding(), [{'kind': 1}], []),
        (
            fields(inner={'type': 'array', 'items': INNER}),
            [{'kind': 'A'}, {'apiVersion': []}],
            ['inner[1].apiVersion: Invalid value: []: must be a string'],
        ),
    ],
)
def test_the_type_of_an_embedded_object_is_text_or_a_null_that_the_schema_drops(props, inner, errors):
    assert list(pruning.malformed(META, props, {'inner': inner}, '')) == errors


@pytest.mark.parametrize(
    ('props', 'metadata', 'inner'),
    [
        (embedding(), None, {'metadata': {}}),
        (embedding(metadata=fields() | NULLABLE), None, {'metadata': {}}),
        (embedding(metadata=fields()), None, {}),
        (embedding(), {'name': 'a', 'creationTimestamp': None}, {'metadata': {'name': 'a'}}),
        (embedding(), {'creationTimestamp': TIME}, {'metadata': {'creationTimestamp': TIME}}),
    ],
)
@pytest.mark.parametrize('gates', [OLDEST, DEFAULT], ids=['oldest', 'newest'])
def test_the_metadata_of_an_embedded_object_has_no_nulls(gates, props, metadata, inner):
    obj = {'inner': {'metadata': copy.deepcopy(metadata)}}
    pruning.tidy(builtin_definitions(gates).object_meta, props, obj, AddedDefaults())
    assert obj == {'inner': inner}


@pytest.mark.parametrize(('added', 'value'), [(AddedDefaults(), 7), (None, None)])
def test_a_null_with_a_default_is_replaced_only_when_defaults_are_added(added, value):
    obj = {'a': None, 'b': None, 'c': None}
    pruning.tidy(META, fields(a=INT | {'default': 7}, b=INT, c=INT | NULLABLE), obj, added)
    assert obj == {'a': value, 'c': None}


@pytest.mark.parametrize(('number', 'becomes'), [(2.0**53 - 1, WholeFloat), (2.0**53, float), (1.5, float)])
def test_a_float_becomes_an_integer_only_while_it_is_exact(number, becomes):
    obj = {'a': number, 'b': -number}
    pruning.tidy(META, fields(a=INT, b=INT), obj, None)
    assert [*map(type, obj.values())] == [becomes, becomes]


@pytest.mark.parametrize(
    'half',
    [[0] * (sizes.VALUES_MAX // 2 - 1), 'x' * (pruning.DEFAULTS_BYTES_MAX // 2 - len(orjson.dumps('')))],
    ids=['values', 'bytes'],
)
def test_defaults_may_add_exactly_as_much_as_the_limit(half):
    added = AddedDefaults()
    default = Default(half)
    assert added.copy_of(default) == added.copy_of(default) == half
    with pytest.raises(sizes.TooManyValues, match='the defaults of the schema add more than the limit'):
        added.copy_of(Default(0))


def test_a_part_of_a_schema_that_is_no_object_is_passed_over():
    props = fields(a=None, b=INNER) | {'additionalProperties': True, 'items': [INT]}
    assert list(child_schemas(props)) == [INNER]
    assert mentions(props, EMBEDDED_RESOURCE)
    assert not mentions(None, EMBEDDED_RESOURCE)


def test_a_stored_object_for_which_later_defaults_are_too_large_is_only_pruned(monkeypatch):
    monkeypatch.setattr(pruning, 'DEFAULTS_BYTES_MAX', 10)
    schema = StructuralSchema(fields(rows={'type': 'array', 'items': fields(a=STR | {'default': 'text'})}), 'v1', 'K')
    assert schema.settled({'rows': [{}], 'unknown': 1}) == {'rows': [{'a': 'text'}]}
    assert schema.settled({'rows': [{}, {}, {}], 'unknown': 1}) == {'rows': [{}, {}, {}]}
