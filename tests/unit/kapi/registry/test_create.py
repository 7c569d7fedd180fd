"""What the registry makes of a new object. Source: apiserver pkg/registry/generic/registry/store.go, Create."""

import re
import threading
from dataclasses import replace

import pytest

from kapi.errors import AlreadyExists, BadRequest, InvalidObject
from kapi.kinds import KINDS
from kapi.registry.strategy import Invalid, Strategy
from tests.support.kapi.registry import HELD, NAME, NAMESPACE, Objects, status_write, write

GENERATED = {'name': None, 'generateName': 'elm-'}


async def test_eight_names_are_tried_for_a_generated_one(maps, env):
    async def create_with_the_same_draws():
        env.rng.seed(7)
        return (await maps.create(GENERATED))['metadata']['name']

    names = {await create_with_the_same_draws() for _ in range(8)}
    assert len(names) == 8
    assert [name for name in names if not re.fullmatch('elm-[a-z0-9]{5}', name)] == []
    with pytest.raises(AlreadyExists, match='not able to generate a unique name'):
        await create_with_the_same_draws()


async def test_a_name_wins_over_a_prefix_and_one_of_them_is_required(maps):
    assert (await maps.create({'generateName': 'elm-'}))['metadata']['name'] == NAME
    with pytest.raises(InvalidObject, match='name or generateName is required'):
        await maps.create({'name': None})


async def test_an_object_that_a_webhook_renames_is_reviewed_by_the_name_that_was_sent(maps, reviewer):
    reviewer.patch = lambda obj: obj['metadata'].update(name='elm')
    assert (await maps.create())['metadata']['name'] == 'elm'
    assert [a.review_name for a in reviewer.seen] == [NAME]


@pytest.mark.parametrize('dry_run', [False, True])
async def test_a_taken_name_is_refused_and_the_error_says_if_its_object_is_being_deleted(maps, dry_run):
    await maps.create(HELD)
    with pytest.raises(AlreadyExists, match=r'^configmaps "oak" already exists$'):
        await maps.create(how=write(dry_run=dry_run))
    await maps.delete()
    await maps.stored()
    with pytest.raises(AlreadyExists, match=r'^object is being deleted: configmaps "oak" already exists$'):
        await maps.create(how=write(dry_run=dry_run))


async def test_a_dry_run_is_admitted_as_such_and_stores_nothing(maps, reviewer):
    assert (await maps.create(how=write(dry_run=True), data={'a': 'b'}))['data'] == {'a': 'b'}
    assert [(a.dry_run, a.options['dryRun']) for a in reviewer.seen] == [(True, ['All'])]
    assert await maps.stored() is None


@pytest.mark.parametrize(('plural', 'status', 'is_kept'), [
    ('deployments', {'replicas': 3}, False),
    ('nodes', {'phase': 'Running'}, True),
])  # fmt: skip
async def test_only_a_node_is_created_with_the_status_that_was_sent(registry, plural, status, is_kept):
    created = await Objects(registry, plural).create(status=status)
    assert (status.items() <= created['status'].items()) == is_kept


@pytest.mark.parametrize(('plural', 'generation'), [('deployments', 1), ('configmaps', None)])
async def test_a_new_object_has_generation_one_if_its_kind_counts_generations(registry, plural, generation):
    assert (await Objects(registry, plural).create())['metadata'].get('generation') == generation


@pytest.mark.parametrize('asked', [False, True], ids=['by the server', 'by a client'])
async def test_what_admission_adds_gets_its_defaults_and_loses_its_empty_fields(pods, reviewer, asked):
    reviewer.patch = lambda pod: pod['spec']['containers'].append({'name': 'd', 'image': 'i', 'args': []})
    added = (await pods.create(how=write(asked=pods.kind if asked else None)))['spec']['containers'][1]
    assert added['imagePullPolicy'] == 'Always'
    assert 'args' not in added


async def test_a_pod_that_the_server_writes_itself_loses_its_empty_fields(pods):
    created = await pods.create(spec={'containers': [{'name': 'c', 'image': 'i'}], 'volumes': []})
    assert 'volumes' not in created['spec']


class Emptying(Strategy):
    def prepare(self, new, old):
        new['data'] = {}


async def test_a_field_that_a_kind_leaves_empty_is_not_stored(maps):
    maps.kind = replace(maps.kind, strategy=Emptying())
    assert 'data' not in await maps.create(how=write(asked=maps.kind))


async def test_an_event_from_the_other_group_loses_the_fields_that_its_conversion_left_empty(registry):
    events = Objects(registry, 'events')
    other = next(kind for kind in KINDS if kind.alias and kind.alias.stored is events.kind)
    how = write(asked=replace(other, strategy=Strategy()))
    assert 'message' not in await events.create(how=how, involvedObject={'namespace': NAMESPACE}, message='')


@pytest.mark.parametrize('verb', ['create', 'update'])
@pytest.mark.parametrize(('patch', 'error', 'text'), [
    (lambda obj: obj['metadata'].update(namespace='other'), BadRequest, 'does not match the namespace'),
    (lambda obj: obj.update(kind='Secret'), InvalidObject, 'must be ConfigMap'),
], ids=['namespace', 'kind'])  # fmt: skip
async def test_a_webhook_cannot_change_the_namespace_or_the_kind(maps, reviewer, *, verb, patch, error, text):
    if verb == 'update':
        await maps.create()
    reviewer.patch = patch
    with pytest.raises(error, match=text):
        await getattr(maps, verb)()


async def test_each_write_of_a_resource_with_a_time_to_live_asks_the_store_for_it(registry, maps, pods, monkeypatch):
    registry.ttl_s = {'configmaps': 3600}
    asked = []

    def noting(method):
        def call(*arguments, ttl_s, **options):
            asked.append(ttl_s)
            return method(*arguments, ttl_s=ttl_s, **options)

        return call

    storage = registry.cache.storage
    for verb in ('create', 'update'):
        monkeypatch.setattr(storage, verb, noting(getattr(storage, verb)))
    for objects in (maps, pods):
        await objects.create()
        await objects.update({'labels': {'a': 'b'}})
    assert asked == [3600, 3600, 0, 0]


class SlowIfLabelled(Strategy):
    """Refuses a labelled object, and names the thread in which it did."""

    def is_slow_to_validate(self, obj):
        return 'slow' in obj['metadata']['labels']

    def validate(self, new, old):
        if 'refused' in new['metadata']['labels']:
            is_on_loop = threading.current_thread() is threading.main_thread()
            yield Invalid('spec', 'on the loop' if is_on_loop else 'in a thread')

    validate_status = validate


@pytest.mark.parametrize(('label', 'where'), [('slow', 'in a thread'), ('quick', 'on the loop')])
async def test_only_a_slow_validation_leaves_the_event_loop_and_its_errors_count(pods, label, where):
    pods.kind = replace(pods.kind, strategy=SlowIfLabelled())
    refused = {'labels': {label: '', 'refused': ''}}
    with pytest.raises(InvalidObject, match=where):
        await pods.create(refused)
    await pods.create({'labels': {label: ''}})
    with pytest.raises(InvalidObject, match=where):
        await pods.update(refused)
    with pytest.raises(InvalidObject, match='on the loop'):
        await pods.update(refused, status_write())
