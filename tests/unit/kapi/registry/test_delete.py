"""How the registry carries out a deletion. Source: apiserver pkg/registry/generic/registry/store.go, Delete."""

from functools import partial

import pytest

from kapi.errors import Conflict, Forbidden, NotFound
from tests.support.kapi.registry import HELD, NAME, Objects, status_write, write

BOUND = {'nodeName': 'n', 'containers': [{'name': 'c', 'image': 'i'}]}


async def refuse():
    raise Forbidden('no')


def grace_period(obj):
    return obj['metadata'].get('deletionGracePeriodSeconds')


async def replace_object(objects, metadata=None, **fields):
    await objects.delete(grace_period_s=0)
    await objects.create(metadata, **fields)


@pytest.mark.parametrize(('plural', 'metadata', 'is_gone'), [
    ('configmaps', {}, True), ('configmaps', HELD, False), ('pods', {}, True), ('pods', HELD, False),
])  # fmt: skip
async def test_a_dry_run_answers_as_the_deletion_does_and_changes_nothing(registry, plural, metadata, is_gone):
    objects = Objects(registry, plural)
    created = await objects.create(metadata)
    rehearsed, would_go = await objects.delete(dry_run=True)
    assert await objects.stored() == created
    deleted, went = await objects.delete()
    assert (would_go, went, await objects.stored() is None) == (is_gone,) * 3
    assert rehearsed['metadata'].keys() == deleted['metadata'].keys()


async def test_an_object_without_a_grace_period_is_removed_as_it_was_by_one_write(maps):
    created = (await maps.create())['metadata']
    deleted, _ = await maps.delete()
    assert deleted['metadata'] == created | {'resourceVersion': str(int(created['resourceVersion']) + 1)}


async def test_a_dry_run_finds_no_object_that_only_the_cache_still_has(maps):
    await maps.create()
    await maps.stored()
    await maps.delete()
    with pytest.raises(NotFound):
        await maps.delete(dry_run=True)


@pytest.mark.parametrize('is_cached', [True, False])
async def test_admission_is_asked_only_once_about_a_deletion_that_it_refuses(maps, reviewer, is_cached):
    await maps.create()
    if is_cached:
        await maps.stored()
    reviewer.steps = [refuse]
    with pytest.raises(Forbidden):
        await maps.delete()


async def test_a_refusal_of_an_outdated_copy_does_not_count(maps):
    await maps.create()
    await maps.stored()
    version = (await maps.update(data={'a': 'b'}))['metadata']['resourceVersion']
    await maps.delete(resource_version=version)
    assert await maps.stored() is None


async def test_a_system_priority_class_cannot_be_deleted(registry):
    classes = Objects(registry, 'priorityclasses')
    await classes.create({'name': 'system-node-critical'}, value=2_000_001_000)
    with pytest.raises(Forbidden, match='cannot be deleted'):
        await classes.delete(name='system-node-critical')


async def test_a_finalizer_that_is_added_during_admission_holds_the_object(maps, reviewer):
    await maps.create()
    reviewer.steps = [partial(maps.update, HELD)]
    await maps.delete()
    assert 'deletionTimestamp' in (await maps.stored())['metadata']


async def test_marking_an_object_keeps_a_change_that_is_made_during_admission(maps, reviewer):
    await maps.create(HELD)
    reviewer.steps = [partial(maps.update, data={'a': 'b'})]
    await maps.delete()
    assert (await maps.stored())['data'] == {'a': 'b'}


@pytest.mark.parametrize('plural', ['configmaps', 'pods'])
async def test_the_precondition_spares_a_successor_that_is_created_during_admission(registry, reviewer, plural):
    objects = Objects(registry, plural)
    uid = (await objects.create())['metadata']['uid']
    reviewer.steps = [partial(replace_object, objects)]
    with pytest.raises(Conflict, match='UID'):
        await objects.delete(uid=uid)
    assert 'deletionTimestamp' not in (await objects.stored())['metadata']


async def test_the_second_step_of_a_pods_deletion_spares_its_successor(pods, reviewer):
    uid = (await pods.create())['metadata']['uid']
    reviewer.steps = [pods.stored, partial(replace_object, pods)]
    deleted, is_gone = await pods.delete()
    assert (deleted['metadata']['uid'], is_gone) == (uid, True)
    assert (await pods.stored())['metadata']['uid'] != uid


async def test_a_deletion_that_is_often_overtaken_removes_the_last_version(maps, reviewer):
    await maps.create()
    reviewer.steps = [partial(maps.update, data={'n': str(n)}) for n in range(100)]
    deleted, is_gone = await maps.delete()
    assert (deleted['data'], is_gone) == ({'n': '99'}, True)


@pytest.mark.parametrize(('phase', 'is_matching', 'writes', 'admitted'), [
    ('Running', True, 2, [30, 0]),
    ('Failed', True, 2, [30, 0]),
    ('Running', False, 2, [30]),
    ('Failed', False, 1, [30]),
])  # fmt: skip
async def test_a_pod_is_removed_in_two_steps_unless_it_has_ended_and_no_webhook_would_notice(
    pods, reviewer, *, phase, is_matching, writes, admitted
):
    reviewer.is_matching = is_matching
    await pods.create(spec=BOUND)
    await pods.delete()
    version = int((await pods.update(how=status_write(), status={'phase': phase}))['metadata']['resourceVersion'])
    reviewer.seen.clear()
    deleted, is_gone = await pods.delete(grace_period_s=0)
    assert (is_gone, grace_period(deleted), await pods.stored()) == (True, 0, None)
    assert int(deleted['metadata']['resourceVersion']) == version + writes
    assert [grace_period(a.old) for a in reviewer.seen] == admitted


async def test_a_pod_whose_second_step_was_refused_stays_marked_until_the_next_deletion(pods, reviewer):
    await pods.create()
    reviewer.steps = [pods.stored, refuse]
    with pytest.raises(Forbidden):
        await pods.delete()
    assert grace_period(await pods.stored()) == 0
    reviewer.seen.clear()
    await pods.delete()
    assert (await pods.stored(), len(reviewer.seen)) == (None, 1)


async def test_admission_sees_a_pods_grace_period_and_no_deletion_that_changes_nothing(pods, reviewer):
    await pods.create(spec=BOUND)
    reviewer.seen.clear()
    for _ in range(2):
        await pods.delete()
    assert [(a.review_name, a.obj, a.options['gracePeriodSeconds']) for a in reviewer.seen] == [(NAME, None, 30)]
    assert grace_period(await pods.stored()) == 30


async def test_a_deletion_whose_request_was_admitted_is_not_admitted_again(pods, reviewer):
    await pods.create()
    reviewer.steps = [refuse]
    await pods.delete(write(admitted=True))
    assert await pods.stored() is None


async def test_admission_sees_a_deletecollection_without_a_name_and_only_for_selected_objects(pods, reviewer):
    await pods.create(spec=BOUND)
    reviewer.seen.clear()
    with pytest.raises(NotFound):
        await pods.delete(write(selects=lambda _: False))
    await pods.delete(write(selects=lambda _: True))
    assert [(a.review_name, a.options.get('gracePeriodSeconds')) for a in reviewer.seen] == [('', None)]
