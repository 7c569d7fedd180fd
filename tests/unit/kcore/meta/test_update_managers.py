"""The managedFields that a plain update leaves."""

from datetime import UTC, datetime

import pytest

from kcore.meta import fields
from kcore.meta.fields import Manager, apply, conflict_message, record_update
from tests.support.kcore.meta.things import LATER, NOW, SCHEMA, A, U, applied, owner_paths, thing


def test_an_update_owns_what_it_changed_and_takes_it_from_others():
    live = applied(None, thing({'replicas': 1}, labels={'k': 'v'}))
    new = thing({'replicas': 3}, labels={'k': 'v', 'new': '1'})
    new['metadata']['managedFields'] = record_update(live, new, SCHEMA, U, LATER)
    assert owner_paths(new, 'editor') == {'.spec.replicas', '.metadata.labels.new'}
    assert owner_paths(new, 'a') == {'.metadata.labels.k'}
    result = apply(new, thing({'replicas': 1}, labels={'k': 'v'}), SCHEMA, A, LATER)
    assert conflict_message(result.conflicts) == (
        'Apply failed with 1 conflict: conflict with "editor" using v1: .spec.replicas'
    )


def test_status_and_spec_are_owned_through_their_own_endpoints():
    live = applied(None, thing({'replicas': 1}))
    new = {**thing({'replicas': 2}), 'status': {'n': 1}}
    (main,) = record_update(live, new, SCHEMA, U, NOW)
    assert main['fieldsV1'] == {'f:spec': {'f:replicas': {}}}
    _, status = record_update(live, new, SCHEMA, Manager('kubelet', 'Update', 'v1', 'status'), NOW)
    assert status['fieldsV1'] == {'f:status': {'.': {}, 'f:n': {}}}
    assert status['subresource'] == 'status'


def test_a_creator_owns_the_maps_that_it_adds_but_not_what_go_always_writes():
    endpoint = fields.OwnershipRules(zero={'spec': {'containers': None}})
    (entry,) = record_update(
        None, thing({'containers': [{'name': 'c'}]}, labels={'a': 'b'}), SCHEMA, U, NOW, endpoint=endpoint
    )
    assert entry['fieldsV1'] == {
        'f:metadata': {'f:labels': {'.': {}, 'f:a': {}}},
        'f:spec': {'f:containers': {'k:{"name":"c"}': {'.': {}, 'f:name': {}}}},
    }


def test_a_list_item_without_its_key_ends_all_ownership():
    assert record_update(applied(None, thing({'replicas': 1})), thing({'containers': [{}]}), SCHEMA, U, NOW) == []


def test_an_object_without_managers_gets_none_from_an_update():
    assert record_update(thing({'replicas': 1}), thing({'replicas': 2}), SCHEMA, U, NOW) == []


def test_updaters_beyond_the_limit_are_merged_into_the_manager_ancient_changes():
    live = applied(None, thing(finalizers=['f']))
    for i in range(14):
        new = thing({}, labels={f'l{j}': '' for j in range(i + 1)}, finalizers=['f'])
        new['metadata']['managedFields'] = record_update(
            live, new, SCHEMA, Manager(f'm{i}', 'Update', 'v1'), datetime(2026, 1, 1, 0, i, tzinfo=UTC)
        )
        live = new
    names = [e['manager'] for e in live['metadata']['managedFields'] if e['operation'] == 'Update']
    assert len(names) == fields.UPDATE_MANAGERS_MAX
    assert fields.ANCIENT in names
    assert 'm13' in names
    assert owner_paths(live, fields.ANCIENT) >= {'.metadata.labels.l0', '.metadata.labels.l3'}


def written(live, managed, **spec):
    """`live` after a plain update that also sends these managedFields."""
    new = {**live, 'spec': {**live.get('spec', {}), **spec}, 'metadata': {**live['metadata'], 'managedFields': managed}}
    new['metadata']['managedFields'] = record_update(live, new, SCHEMA, Manager('editor', 'Update', 'v1'), NOW)
    return new


def test_a_client_may_reassign_fields_to_another_manager_by_writing_managed_fields():
    live = applied(None, thing({'replicas': 1}))
    (entry,) = live['metadata']['managedFields']
    moved = written(live, [{**entry, 'manager': 'new'}])
    assert [e['manager'] for e in moved['metadata']['managedFields']] == ['new']
    changed = written(live, [{**entry, 'manager': 'new'}], replicas=2)
    assert [e['manager'] for e in changed['metadata']['managedFields']] == ['editor']


@pytest.mark.parametrize(
    'wrong',
    [
        {'operation': 'Delete'},
        {'apiVersion': ''},
        {'fieldsType': 'FieldsV2'},
        {'fieldsV1': {'x:spec': {}}},
        {'fieldsV1': {'f:spec': {'k:{': {}}}},
        {'fieldsV1': {'f:spec': 1}},
    ],
)
def test_unreadable_managed_fields_change_nothing(wrong):
    live = applied(None, thing({'replicas': 1}))
    (entry,) = live['metadata']['managedFields']
    assert written(live, [{**entry, 'manager': 'new', **wrong}])['metadata']['managedFields'] == [entry]


def test_the_repeated_entries_of_an_updater_become_one_and_the_others_stay():
    live = applied(None, thing({'replicas': 1}, labels=dict.fromkeys('wxyz', '')))
    (entry,) = live['metadata']['managedFields']
    live['metadata']['managedFields'] += [
        entry | {'manager': 'editor', 'operation': 'Update', 'fieldsV1': {'f:metadata': {'f:labels': {f'f:{key}': {}}}}}
        for key in 'xyz'
    ]
    new = written(live, None, replicas=2)
    assert [e['manager'] for e in new['metadata']['managedFields']] == ['a', 'editor']
    assert owner_paths(new, 'editor') == {'.spec.replicas', *(f'.metadata.labels.{key}' for key in 'xyz')}
    assert owner_paths(new, 'a') == {f'.metadata.labels.{key}' for key in 'wxyz'}
