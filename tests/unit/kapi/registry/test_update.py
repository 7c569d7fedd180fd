"""What the registry makes of an update. Source: apiserver pkg/registry/generic/registry/store.go, Update."""

import copy
from functools import partial

import pytest

from kapi.errors import Forbidden, InvalidObject, NotFound
from tests.support.kapi.cached import StoppedClock
from tests.support.kapi.kinds.valid import VALID, valid_name
from tests.support.kapi.registry import HELD, NAME, NAMESPACE, Objects, status_write, write

UNHELD = {'finalizers': []}
OWNER = {'apiVersion': 'v1', 'kind': 'Pod', 'name': 'p', 'uid': 'u'}
WITH_AND_WITHOUT_A_WEBHOOK = pytest.mark.parametrize('is_matching', [True, False])


def managers(obj):
    return [entry['manager'] for entry in obj['metadata'].get('managedFields', ())]


@pytest.mark.parametrize('dry_run', [False, True])
async def test_a_missing_object_is_not_found(maps, dry_run):
    with pytest.raises(NotFound):
        await maps.update(how=write(dry_run=dry_run))


async def test_an_update_that_is_overtaken_is_made_again_on_the_new_version(maps, reviewer):
    await maps.create()
    reviewer.steps = [partial(maps.update, {'labels': {'a': 'b'}})]
    updated = await maps.update(data={'c': 'd'})
    assert (updated['metadata']['labels'], updated['data']) == ({'a': 'b'}, {'c': 'd'})


async def test_an_update_that_is_often_overtaken_succeeds_and_reserves_once(maps, reviewer):
    await maps.create()
    reviewer.shares = 0
    reviewer.steps = [partial(maps.update, data={'n': str(n)}) for n in range(100)]
    updated = await maps.update({'labels': {'a': 'b'}})
    assert (updated['metadata']['labels'], updated['data']) == ({'a': 'b'}, {'n': '99'})
    assert reviewer.shares == 1


@pytest.mark.parametrize('metadata', [{'labels': {'a': 'b'}}, UNHELD], ids=['labels', 'the last finalizer'])
async def test_a_dry_run_shows_its_result_and_leaves_the_stored_object(maps, metadata):
    await maps.create(HELD)
    marked, _ = await maps.delete()
    shown = (await maps.update(metadata, write(dry_run=True)))['metadata']
    assert {key: shown.get(key, []) for key in metadata} == metadata
    assert shown['resourceVersion'] == marked['metadata']['resourceVersion']
    assert await maps.stored() == marked


async def test_only_storing_an_update_removes_its_self_link(maps):
    await maps.create()
    assert (await maps.update({'selfLink': '/a'}, write(dry_run=True)))['metadata']['selfLink'] == '/a'
    assert 'selfLink' not in (await maps.update({'selfLink': '/a'}))['metadata']


async def test_the_last_finalizer_removes_an_object_that_has_changed_meanwhile(maps, reviewer):
    await maps.create(HELD)
    await maps.delete()
    reviewer.steps = [partial(maps.update, data={'a': 'b'})]
    assert (await maps.update(UNHELD))['data'] == {'a': 'b'}
    assert await maps.stored() is None


async def test_a_handler_that_edits_its_draft_in_place_does_not_change_the_old_object(registry, maps):
    async def edit(draft):
        draft['data']['a'] = 'edited'
        return draft

    await maps.create(immutable=True, data={'a': 'b'})
    with pytest.raises(InvalidObject, match='immutable'):
        await registry.update(maps.kind, NAMESPACE, NAME, edit, write())


@WITH_AND_WITHOUT_A_WEBHOOK
async def test_admission_sees_the_stored_object_of_each_kind_as_the_old_one(registry, reviewer, is_matching):
    reviewer.is_matching = is_matching
    for plural in VALID:
        objects = Objects(registry, plural, valid_name(plural, NAME))
        fields = {'involvedObject': {'namespace': NAMESPACE}} if plural == 'events' else {}
        await objects.create({'labels': {'changed': '1', 'removed': '1'}, 'annotations': {'removed': '1'}}, **fields)
        changes = {'labels': {'changed': '2', 'added': '2'}, 'annotations': {'added': '2'}, **HELD}
        before = copy.deepcopy(await objects.stored())
        for how in (status_write(dry_run=True), write(dry_run=True), write(replaces=True)):
            reviewer.seen.clear()
            await objects.update(changes, how)
            assert [seen.old for seen in reviewer.seen] == [before], plural


async def test_an_update_whose_request_was_admitted_gets_only_its_own_review(maps, reviewer):
    async def refuse(new, old):
        raise Forbidden(f'{old["data"]["n"]} to {new["data"]["n"]}')

    await maps.create()
    reviewer.seen.clear()
    reviewer.patch = lambda obj: obj.update(data={'n': 'patched'})
    assert (await maps.update(how=write(admitted=True), data={'n': '1'}))['data'] == {'n': '1'}
    with pytest.raises(Forbidden, match='1 to 2'):
        await maps.update(how=write(admitted=True, review=refuse), data={'n': '2'})
    assert reviewer.seen == []


async def test_a_plugin_that_changes_nothing_can_refuse_an_update(maps, reviewer):
    def refuse(_obj):
        raise Forbidden('no')

    await maps.create()
    reviewer.is_matching = False
    reviewer.patch = refuse
    await maps.update(data={'n': '1'})
    reviewer.may_refuse = lambda _: True
    with pytest.raises(Forbidden):
        await maps.update(data={'n': '2'})


async def test_admission_sees_the_request_and_both_objects(pods, reviewer):
    created = await pods.create()
    how = status_write(asked=pods.kind)
    await pods.update(how=how, status={'phase': 'Running'})
    seen = reviewer.seen[-1]
    assert (seen.operation, seen.name, seen.subresource) == ('UPDATE', 'oak', 'status')
    assert (seen.old, seen.obj['status']['phase'], seen.converted_from) == (created, 'Running', pods.kind)
    seen.warn('careful')
    seen.annotate('example.com/by', 'reviewer')
    assert (how.warnings, how.annotations) == (['careful'], {'example.com/by': 'reviewer'})


@WITH_AND_WITHOUT_A_WEBHOOK
@pytest.mark.parametrize(('patches', 'when'), [(False, ';'), (True, ' after mutating admission happens;')])
async def test_a_repeated_owner_is_dropped_with_upstreams_warning(maps, reviewer, is_matching, patches, when):
    await maps.create()
    reviewer.is_matching = is_matching
    how = write(patches=patches)
    updated = await maps.update({'ownerReferences': [OWNER, dict(OWNER)]}, how)
    assert updated['metadata']['ownerReferences'] == [OWNER]
    [warning] = how.warnings
    assert f'contains duplicate entries{when}' in warning


async def test_the_client_manages_what_it_sent_and_not_what_a_webhook_added(maps, reviewer):
    await maps.create(data={'sent': 'first'})
    reviewer.patch = lambda obj: obj['data'].update(added='x')
    entries = (await maps.update(how=write(manager='second'), data={'sent': 'second'}))['metadata']['managedFields']
    assert {entry['manager']: entry['fieldsV1'] for entry in entries}['second'] == {'f:data': {'f:sent': {}}}


@WITH_AND_WITHOUT_A_WEBHOOK
async def test_an_update_adds_its_manager_and_can_clear_all_managers(maps, reviewer, is_matching):
    await maps.create(data={'a': 'b'})
    reviewer.is_matching = is_matching
    assert managers(await maps.update({'labels': {'a': 'b'}}, write(manager='labeller'))) == ['editor', 'labeller']
    assert managers(await maps.update({'managedFields': [{}]})) == []


@pytest.mark.parametrize('has_empty_metadata', [False, True])
async def test_a_new_time_of_a_manager_is_no_change_unless_an_apply_had_empty_metadata(maps, has_empty_metadata):
    created = await maps.create(data={'a': 'b'})
    later = [entry | {'time': '2099-01-01T00:00:00Z'} for entry in created['metadata']['managedFields']]
    updated = await maps.update({'managedFields': later}, write(recorded=True, has_empty_metadata=has_empty_metadata))
    assert (updated != created) == has_empty_metadata


async def test_an_empty_map_changes_an_immutable_config_map_unless_a_webhook_has_patched_it_away(maps, reviewer):
    await maps.create(immutable=True)
    with pytest.raises(InvalidObject, match='data: Forbidden: field is immutable'):
        await maps.update(how=write(empties=[('data',)]))
    reviewer.patch = lambda obj: obj['metadata'].update(labels={'a': 'b'})
    assert (await maps.update(how=write(empties=[('data',)])))['metadata']['labels'] == {'a': 'b'}


async def test_the_server_notes_when_a_status_write_changes_the_phase_of_a_volume(registry, env):
    clock = StoppedClock(env)
    volumes = Objects(registry, 'persistentvolumes')
    before = (await volumes.create())['status']['lastPhaseTransitionTime']
    clock.advance(60)
    updated = await volumes.update(how=status_write(), status={'phase': 'Available'})
    assert updated['status']['lastPhaseTransitionTime'] > before


async def test_a_write_gets_the_warnings_of_the_part_that_it_writes(registry):
    services = Objects(registry, 'services')
    spec = {'type': 'LoadBalancer', 'ports': [{'port': 80}], 'externalIPs': ['2001:db8:0::1']}
    status = {'loadBalancer': {'ingress': [{'ip': '2001:db8:0::2'}]}}
    await services.create(spec=spec)
    for how, part in ((status_write(), 'status'), (write(), 'spec')):
        await services.update(how=how, spec=spec | {'externalIPs': ['2001:db8:0::3']}, status=status)
        assert {warning.partition('.')[0] for warning in how.warnings} == {part}
