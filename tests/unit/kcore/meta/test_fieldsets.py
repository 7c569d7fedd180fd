"""Sets of fields: their encoding, their algebra, and those of random objects and updates."""

import orjson
from hypothesis import given
from hypothesis import strategies as st

from kcore.meta import fieldsets, managers
from kcore.meta.fields import Manager, record_update
from kcore.meta.fieldsets import changes
from kcore.meta.schema import ANY
from tests.support.kcore.meta.things import LATER, NOW, SCHEMA, U


@given(st.dictionaries(st.sampled_from('abc'), st.dictionaries(st.sampled_from('xyz'), st.just({}))))
def test_field_sets_survive_encoding(tree):
    paths = {(f'f:{a}', f'f:{b}') for a, inner in tree.items() for b in inner} | {(f'f:{a}',) for a in tree}
    assert fieldsets.decode(fieldsets.encode(paths)) == paths


_item = st.fixed_dictionaries(
    {'name': st.sampled_from('ab')},
    optional={'image': st.just('x'), 'args': st.just([]), 'ports': st.lists(st.just({'port': 1}), max_size=1)},
)
_labels = st.dictionaries(st.sampled_from('zya'), st.text(max_size=1))
_some_meta = {'labels': _labels, 'finalizers': st.lists(st.sampled_from('ba'))}
_some_spec = {
    'replicas': st.integers(),
    'selector': st.just({'matchLabels': {'a': '1'}}),
    'containers': st.lists(_item, max_size=3),
    'other': st.sampled_from([None, 1, [], {}, [{}], {'x': []}]),
}
_things = st.fixed_dictionaries(
    {},
    optional={
        'metadata': st.fixed_dictionaries({}, optional=_some_meta),
        'spec': st.fixed_dictionaries({}, optional=_some_spec),
    },
)


@given(_things)
def test_the_field_set_of_a_configuration_has_its_leaves_but_not_its_declared_objects(obj):
    containers = obj.get('spec', {}).get('containers', [])
    described = fieldsets.describe(obj, SCHEMA)
    assert not obj.get('spec') or not fieldsets.contains(described, ('f:spec',))
    if len({c['name'] for c in containers}) == len(containers):
        assert all(fieldsets.contains(described, path) for path in fieldsets.leaves(obj, SCHEMA))


@given(_things, _things, st.sampled_from([U, Manager('other', 'Update', 'v1')]))
def test_an_update_leaves_every_field_with_its_last_writer(old, new, who):
    old, new = ({**o, 'metadata': {**o.get('metadata', {}), 'generateName': 'x'}} for o in (old, new))
    live = {**old, 'metadata': {**old['metadata'], 'managedFields': record_update(None, old, SCHEMA, U, NOW)}}
    owned = {o.manager: o.paths for o in managers.read_managed(record_update(live, new, SCHEMA, who, LATER))}
    assert owned.get(who, set()) >= fieldsets.diff(old, new, SCHEMA)[0]
    everything = fieldsets.diff({'metadata': {}}, new, SCHEMA)[0]
    assert set().union(*owned.values()) == everything
    assert sum(map(len, owned.values())) == len(everything)


@given(_things, _things)
def test_field_sets_are_written_in_sorted_order_with_their_own_path_first(old, new):
    """Go clients compare FieldsV1 as bytes, and the dynamic one sorts the keys."""
    created, _ = changes({}, old, SCHEMA)
    changed, removed = changes(old, new, SCHEMA)
    updated = fieldsets.union(fieldsets.subtract(created, removed), changed)
    for tree in (created, updated, fieldsets.describe(new, SCHEMA), fieldsets.encode(fieldsets.decode(updated))):
        assert orjson.dumps(tree) == orjson.dumps(tree, option=orjson.OPT_SORT_KEYS)


_paths = st.sets(st.lists(st.sampled_from(['f:a', 'f:b']), min_size=1, max_size=3).map(tuple))


@given(_paths, _paths)
def test_trees_unite_and_subtract_as_their_sets_do(ours, theirs):
    left = fieldsets.encode(ours) or None
    right = fieldsets.encode(theirs) or None
    for tree, paths in (
        (fieldsets.union(left, right), ours | theirs),
        (fieldsets.subtract(left, right), ours - theirs),
    ):
        assert orjson.dumps(tree) == orjson.dumps(fieldsets.encode(paths) or None)
        assert (tree is left) == (paths == ours)
    assert (fieldsets.decode(left), fieldsets.decode(right)) == (ours, theirs)


def test_a_change_from_1_to_true_counts_as_a_change_of_the_field():
    assert changes({'a': {'b': 1, 'c': 1}}, {'a': {'b': True, 'c': 1}}, ANY) == ({'f:a': {'f:b': {}}}, None)


def test_any_number_of_sets_unite_and_the_empty_ones_add_nothing():
    paths = [('f:a',), ('f:a', 'f:b'), ('f:c', 'f:d'), ('f:c', 'f:e'), ('f:f',)]
    trees = [fieldsets.encode({path}) for path in paths]
    for count in range(1, len(paths) + 1):
        assert fieldsets.union_of([None, None, *trees[:count], None]) == fieldsets.encode(set(paths[:count]))
    assert fieldsets.union_of([]) is fieldsets.union_of([None, None]) is None
