"""Server-side apply: conflicts, taking fields over and letting them go."""

from unittest.mock import Mock

import orjson
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kcore.meta import fields, fieldsets, lastapplied, merging
from kcore.meta.fields import Manager, apply, conflict_message, record_update
from kcore.meta.merging import prune
from tests.support.kcore.meta.things import LATER, NOW, SCHEMA, A, B, applied, owner_paths, thing


def test_the_first_apply_creates_the_object_and_owns_its_fields():
    made = applied(None, thing({'replicas': 1, 'containers': [{'name': 'c', 'image': 'x'}]}, labels={'l': '1'}))
    assert made['spec']['replicas'] == 1
    assert owner_paths(made, 'a') == {
        '.metadata.labels.l',
        '.spec.replicas',
        '.spec.containers[name="c"]',
        '.spec.containers[name="c"].name',
        '.spec.containers[name="c"].image',
    }


def test_managed_fields_have_upstreams_form():
    made = applied(None, thing({'containers': [{'name': 'c', 'image': 'x'}]}, finalizers=['f']))
    assert made['metadata']['managedFields'] == [
        {
            'manager': 'a',
            'operation': 'Apply',
            'apiVersion': 'v1',
            'time': '2026-01-01T00:00:00Z',
            'fieldsType': 'FieldsV1',
            'fieldsV1': {
                'f:metadata': {'f:finalizers': {'v:"f"': {}}},
                'f:spec': {'f:containers': {'k:{"name":"c"}': {'.': {}, 'f:image': {}, 'f:name': {}}}},
            },
        }
    ]


def test_changing_another_managers_field_is_a_conflict_and_setting_the_same_value_is_not():
    live = applied(None, thing({'replicas': 1}))
    same = applied(live, thing({'replicas': 1}), B)
    assert owner_paths(same, 'a') == owner_paths(same, 'b') == {'.spec.replicas'}
    result = apply(live, thing({'replicas': 2}), SCHEMA, B, LATER)
    assert conflict_message(result.conflicts) == 'Apply failed with 1 conflict: conflict with "a": .spec.replicas'
    assert result.conflicts[0].cause() == {
        'reason': 'FieldManagerConflict',
        'message': 'conflict with "a"',
        'field': '.spec.replicas',
    }


def test_force_takes_the_field_over():
    live = applied(None, thing({'replicas': 1}, labels={'k': 'v'}))
    forced = applied(live, thing({'replicas': 2}), B, force=True)
    assert forced['spec']['replicas'] == 2
    assert owner_paths(forced, 'a') == {'.metadata.labels.k'}
    assert owner_paths(forced, 'b') == {'.spec.replicas'}


def test_a_field_left_out_goes_away_unless_another_owns_it():
    live = applied(None, thing({'replicas': 1}, labels={'x': '1', 'y': '2'}))
    live = applied(live, thing(labels={'y': '2'}), B)
    after = applied(live, thing(), A, LATER)
    assert after['metadata']['labels'] == {'y': '2'}
    assert 'replicas' not in after.get('spec', {})


def test_an_item_left_out_goes_with_its_defaulted_fields():
    live = applied(None, thing({'containers': [{'name': 'c', 'image': 'x'}, {'name': 'd'}]}))
    live['spec']['containers'][0]['args'] = ['defaulted']
    after = applied(live, thing({'containers': [{'name': 'd'}]}))
    assert after['spec']['containers'] == [{'name': 'd'}]


def test_an_item_in_which_another_owns_a_field_stays_with_its_key():
    live = applied(None, thing({'containers': [{'name': 'c', 'image': 'x', 'args': ['a']}]}))
    live = applied(live, thing({'containers': [{'name': 'c', 'image': 'y'}]}), B, force=True)
    after = applied(live, thing(), A)
    assert after['spec']['containers'] == [{'name': 'c', 'image': 'y'}]


def test_pruning_accepts_sets_of_paths():
    x, y = (('f:metadata', 'f:labels', f'f:{key}') for key in 'xy')
    assert prune(thing(labels={'x': '1', 'y': '2'}), SCHEMA, {x, y}, {y}) == thing(labels={'y': '2'})


def test_a_port_without_protocol_is_keyed_as_tcp():
    live = applied(None, thing({'containers': [{'name': 'c', 'ports': [{'port': 80}]}]}))
    live['spec']['containers'][0]['ports'][0]['protocol'] = 'TCP'
    after = applied(live, thing({'containers': [{'name': 'c', 'ports': [{'port': 80, 'name': 'web'}]}]}))
    assert after['spec']['containers'][0]['ports'] == [{'port': 80, 'protocol': 'TCP', 'name': 'web'}]


def test_an_atomic_object_is_replaced_as_a_whole():
    live = applied(None, thing({'selector': {'matchLabels': {'a': '1'}}}))
    assert owner_paths(live, 'a') == {'.spec.selector'}
    after = applied(live, thing({'selector': {'matchLabels': {'b': '1'}}}))
    assert after['spec']['selector'] == {'matchLabels': {'b': '1'}}


def test_applying_the_same_again_changes_nothing_not_even_the_time():
    config = thing({'replicas': 1, 'containers': [{'name': 'c', 'ports': [{'port': 1, 'protocol': 'TCP'}]}]})
    live = applied(None, config)
    assert applied(live, config, A, LATER) == live


def test_a_manager_that_applies_in_a_new_version_keeps_what_it_applied_in_the_old_one():
    beta = Manager('a', 'Apply', 'v1beta1')
    stable = Manager('a', 'Apply', 'v1')
    live = applied(None, thing({'replicas': 1, 'paused': True}), beta)
    after = applied(live, thing({'replicas': 2}), stable, LATER)
    assert after['spec'] == {'replicas': 2}
    assert [(e['manager'], e['apiVersion']) for e in after['metadata']['managedFields']] == [('a', 'v1')]


def test_two_versions_of_one_applier_become_one_entry():
    """The entries are those that an older release stored, which kept the versions apart."""
    live = applied(None, thing({'replicas': 1}), Manager('a', 'Apply', 'v1beta1'))
    second = applied(None, thing({'paused': True}))
    live['spec']['paused'] = True
    live['metadata']['managedFields'] += second['metadata']['managedFields']
    after = applied(live, thing({'replicas': 1}), A, LATER)
    assert after['spec'] == {'replicas': 1}
    assert len(after['metadata']['managedFields']) == 1


def test_duplicate_items_are_refused():
    with pytest.raises(merging.FieldsError, match='duplicate entries'):
        apply(None, thing({'containers': [{'name': 'c'}, {'name': 'c'}]}), SCHEMA, A, NOW)


@pytest.mark.parametrize(
    ('live', 'config', 'merged'),
    [
        ('b', 'ab', 'ab'),
        ('ba', 'nba', 'nba'),
        ('xay', 'na', 'xnay'),
        ('ab', 'n', 'abn'),
        ('axby', 'ba', 'xbya'),
        ('aab', 'a', 'ab'),
    ],
)
def test_applied_items_come_in_the_order_of_the_configuration(live, config, merged):
    before, wanted = (thing({'containers': [{'name': name} for name in names]}) for names in (live, config))
    assert ''.join(c['name'] for c in merging.merge(before, wanted, SCHEMA)['spec']['containers']) == merged


def test_the_owner_of_a_part_of_what_has_become_atomic_owns_all_of_it():
    live = applied(None, thing({'selector': {'matchLabels': {'a': '1'}}}))
    live['metadata']['managedFields'][0]['fieldsV1'] = {'f:spec': {'f:selector': {'f:matchLabels': {'f:a': {}}}}}
    (conflict,) = apply(live, thing({'selector': {'matchLabels': {'b': '1'}}}), SCHEMA, B, NOW).conflicts
    assert conflict.path == ('f:spec', 'f:selector')


def test_server_side_apply_keeps_kubectls_last_applied_annotation_current():
    kubectl = Manager('kubectl', 'Apply', 'v1')
    live = thing({'replicas': 1}, annotations={lastapplied.LAST_APPLIED: '{"spec":{"replicas":1}}', 'a': 'b'})
    after = applied(live, thing({'replicas': 1}, annotations={'c': 'd'}), kubectl, force=True)
    noted = after['metadata']['annotations']
    assert orjson.loads(noted[lastapplied.LAST_APPLIED])['metadata']['annotations'] == {'c': 'd'}
    assert (noted['a'], noted['c']) == ('b', 'd')
    assert applied(live, thing({'replicas': 1}))['metadata']['annotations'] == live['metadata']['annotations']
    large = applied(live, thing({'replicas': 1}, annotations={'c': 'x' * 200_000}), kubectl, force=True)
    assert lastapplied.LAST_APPLIED not in large['metadata']['annotations'], 'it would not fit beside itself'


def test_the_fields_of_an_object_without_managers_go_to_the_manager_before_first_apply():
    result = apply(thing({'replicas': 1}), thing({'replicas': 2}), SCHEMA, A, NOW)
    assert result.conflicts[0].owner.name == fields.BEFORE_FIRST_APPLY


def test_kubectl_takes_over_what_it_applied_client_side():
    kubectl = Manager('kubectl', 'Apply', 'v1')
    live = thing({'replicas': 1}, annotations={lastapplied.LAST_APPLIED: '{"spec":{"replicas":1}}'})
    client_side = Manager('kubectl-client-side-apply', 'Update', 'v1')
    live['metadata']['managedFields'] = record_update(None, live, SCHEMA, client_side, NOW)
    assert applied(live, thing({'replicas': 2}), kubectl)['spec']['replicas'] == 2
    assert apply(live, thing({'replicas': 2}), SCHEMA, A, NOW).conflicts


@pytest.mark.parametrize(('name', 'replicas', 'reads'), [('kubectl', 2, 1), ('kubectl', 1, 0), ('b', 2, 0)])
def test_the_last_applied_configuration_is_compared_only_for_a_conflict_of_kubectl(monkeypatch, name, replicas, reads):
    live = applied(None, thing({'replicas': 1}))
    untouched = Mock(wraps=lastapplied.untouched)
    monkeypatch.setattr(lastapplied, 'untouched', untouched)
    result = apply(live, thing({'replicas': replicas}), SCHEMA, Manager(name, 'Apply', 'v1'), NOW)
    assert (bool(result.conflicts), untouched.call_count) == (replicas != 1, reads)


_specs = st.fixed_dictionaries(
    {},
    optional={
        'replicas': st.integers(0, 2),
        'containers': st.lists(st.sampled_from('abc'), unique=True, max_size=3).flatmap(
            lambda names: st.tuples(
                *[st.fixed_dictionaries({'name': st.just(n)}, optional={'image': st.sampled_from('xy')}) for n in names]
            ).map(list)
        ),
    },
)


@given(st.lists(st.tuples(st.sampled_from([A, B]), _specs), min_size=1, max_size=5))
def test_forced_applies_leave_exactly_what_the_managers_last_asked_for(steps):
    live = None
    last = {}
    for who, spec in steps:
        live = applied(live, thing(spec), who, force=True)
        last[who.name] = spec
    final = steps[-1][1]
    got = fieldsets.leaves({'spec': live.get('spec', {})}, SCHEMA)
    want = fieldsets.leaves({'spec': final}, SCHEMA)
    assert {p: got.get(p) for p in want if p != ('f:spec',) and want[p] != []} == {
        p: v for p, v in want.items() if p != ('f:spec',) and v != []
    }
    asked = {p for spec in last.values() for p in fieldsets.leaves({'spec': spec}, SCHEMA)}
    items = {p for p in got if p[-1].startswith('k:')}
    assert {p for p in got if got[p] not in ({}, [], None)} | items <= asked


@pytest.mark.parametrize(
    ('count', 'key_chars', 'reported'),
    [(999, 4, 999), (1_001, 4, 1_000), (6, 256 * 1024 - len('f:metadataf:labelsf:'), 4)],
    ids=['all', 'too many', 'too long'],
)
def test_the_conflicts_of_an_apply_are_limited_in_number_and_in_size(count, key_chars, reported):
    keys = [str(n).zfill(key_chars) for n in range(count)]
    live = applied(None, thing(labels=dict.fromkeys(keys, 'a')))
    result = apply(live, thing(labels=dict.fromkeys(keys, 'b')), SCHEMA, B, LATER)
    assert len(result.conflicts) == reported


@pytest.mark.parametrize('others', [3, 20])
def test_a_field_left_out_stays_if_any_of_many_managers_owns_it(others):
    shared = {f'l{n}': '' for n in range(others)}
    live = applied(None, thing(labels=shared | {'alone': '', 'kept': ''}))
    for key in shared:
        live = applied(live, thing(labels={key: ''}), Manager(key, 'Apply', 'v1'))
    assert applied(live, thing(labels={'kept': ''}))['metadata']['labels'] == shared | {'kept': ''}


def test_kubectl_takes_over_nothing_if_the_last_applied_configuration_is_not_json():
    live = thing({'replicas': 1}, annotations={lastapplied.LAST_APPLIED: '{"spec":'})
    client_side = Manager('kubectl-client-side-apply', 'Update', 'v1')
    live['metadata']['managedFields'] = record_update(None, live, SCHEMA, client_side, NOW)
    [conflict] = apply(live, thing({'replicas': 2}), SCHEMA, Manager('kubectl', 'Apply', 'v1'), NOW).conflicts
    assert conflict.owner.name == 'kubectl-client-side-apply'
