"""Field managers of several API versions, and of a schema that changes."""

from datetime import UTC, datetime, timedelta
from itertools import count
from typing import Any

import pytest

from kcore.meta.fieldsets import decode, show
from kcore.meta.objects import Obj
from tests.support.kapi.admission.webhooks import configuration, hook  # noqa: F401
from tests.support.kapi.crd.fixtures import ANYTHING, CRDS, Custom, acting, definition

GROUP = 'stable.example.com'
TEXT = {'type': 'string'}
NUMBER = {'type': 'integer'}
MAP = {'type': 'object', 'additionalProperties': TEXT}
SIZES = {'v1': 'size', 'v2': 'replicas'}
"""The field that the webhook renames."""


def fields(**properties: Obj) -> Obj:
    return {'type': 'object', 'properties': properties}


def crd_of(**specs: Obj) -> Obj:
    """A definition with these versions and schemas of the spec. The first version is stored."""
    crd = definition()
    crd['spec']['versions'] = [
        {
            'name': name,
            'served': True,
            'storage': name == next(iter(specs)),
            'schema': {'openAPIV3Schema': fields(spec=spec, status=fields(ready=NUMBER))},
            'subresources': {'status': {}},
        }
        for name, spec in specs.items()
    ]
    return crd


def renamed(request: Obj) -> Obj:
    wanted = request['desiredAPIVersion']
    name = SIZES[wanted.partition('/')[2]]
    objects = [obj | {'apiVersion': wanted} for obj in request['objects']]
    for obj in objects:
        if obj.get('spec'):
            obj['spec'] = {name if key in SIZES.values() else key: value for key, value in obj['spec'].items()}
    return {'result': {'status': 'Success'}, 'convertedObjects': objects}


def failing(_: Obj) -> Obj:
    return {'result': {'status': 'Failure', 'message': 'down'}}


def owners(obj: Obj) -> dict[str, list[str]]:
    """The owned leaves by manager and version, such as `helm v1`."""
    return {
        f'{entry["manager"]} {entry["apiVersion"].rpartition("/")[2]}': sorted(map(show, decode(entry['fieldsV1'])))
        for entry in obj['metadata'].get('managedFields', ())
    }


class Thing:
    """Writes the custom resource `x` as any manager and in any version."""

    def __init__(self, custom: Custom) -> None:
        self.custom = custom
        self.api = custom.api

    def path(self, version: str, manager: str = '', subresource: str = '') -> str:
        return f'/apis/{GROUP}/{version}/namespaces/default/crontabs/x{subresource}?fieldManager={manager}'

    async def apply(self, manager: str, version: str, spec: Obj, *, force: bool = False, **metadata: Any) -> Any:
        body = self.custom.obj('x', spec, apiVersion=f'{GROUP}/{version}')
        body['metadata'] |= metadata
        return await self.api.patch(f'{self.path(version, manager)}&force={force}', body, 'apply-patch')

    async def patch(self, manager: str, version: str, subresource: str = '', **body: Any) -> Obj:
        reply = await self.api.patch(self.path(version, manager, subresource), body)
        assert reply.status == 200, reply.text
        return reply.json

    async def redefine(self, **changes: Any) -> None:
        reply = await self.api.patch(f'{CRDS}/crontabs.{GROUP}', {'spec': changes})
        assert reply.status == 200, reply.text

    async def declare_renaming(self, authority: Any, webhook: Any) -> None:
        webhook.answer = renamed
        crd = crd_of(**{version: fields(image=TEXT, **{size: NUMBER}) for version, size in SIZES.items()})
        for version in crd['spec']['versions']:
            scale = {'specReplicasPath': f'.spec.{SIZES[version["name"]]}', 'statusReplicasPath': '.status.ready'}
            version['subresources']['scale'] = scale
        client = configuration(authority, webhook.port)['webhooks'][0]['clientConfig']
        settings = {'clientConfig': client, 'conversionReviewVersions': ['v1']}
        crd['spec']['conversion'] = {'strategy': 'Webhook', 'webhook': settings}
        await self.custom.declare(crd)


@pytest.fixture
def plain(custom: Custom) -> Thing:
    """A `Thing` whose definition the test declares."""
    return Thing(custom)


@pytest.fixture
async def thing(plain: Thing, authority: Any, hook: Any) -> Thing:  # noqa: F811
    await plain.declare_renaming(authority, hook)
    return plain


async def test_an_apply_keeps_a_value_that_another_manager_took_in_another_version(thing):
    await thing.apply('helm', 'v1', {'size': 1, 'image': 'x'})
    patched = await thing.patch('user', 'v2', spec={'replicas': 4})
    assert owners(patched) == {'helm v1': ['.spec.image'], 'user v2': ['.spec.replicas']}
    assert (await thing.apply('helm', 'v1', {'image': 'x'})).json['spec'] == {'size': 4, 'image': 'x'}


async def test_an_apply_keeps_a_value_that_it_shared_with_a_manager_of_another_version(thing):
    await thing.apply('helm', 'v1', {'size': 1, 'image': 'x'})
    await thing.apply('user', 'v2', {'replicas': 1})
    assert (await thing.apply('helm', 'v1', {'image': 'x'})).json['spec'] == {'size': 1, 'image': 'x'}


async def test_an_apply_removes_what_its_manager_applied_under_another_name(thing):
    await thing.apply('helm', 'v1', {'size': 1, 'image': 'x'})
    applied = (await thing.apply('helm', 'v2', {'image': 'x'})).json
    assert applied['spec'] == {'image': 'x'}
    assert owners(applied) == {'helm v2': ['.spec.image']}


async def test_a_renamed_field_conflicts_also_if_its_managers_version_is_no_longer_served(thing):
    await thing.apply('user', 'v2', {'replicas': 1, 'image': 'x'})
    versions = (await thing.api.get(f'{CRDS}/crontabs.{GROUP}')).json['spec']['versions']
    versions[1]['served'] = False
    await thing.redefine(versions=versions)
    refused = await thing.apply('helm', 'v1', {'size': 2})
    assert refused.json['message'] == 'Apply failed with 1 conflict: conflict with "user": .spec.replicas'
    forced = await thing.apply('helm', 'v1', {'size': 2}, force=True)
    assert owners(forced.json) == {'helm v1': ['.spec.size'], 'user v2': ['.spec.image']}


async def test_an_applier_with_an_entry_for_each_version_from_an_earlier_release_gets_one(thing):
    (entry,) = (await thing.apply('helm', 'v1', {'size': 1, 'image': 'x'})).json['metadata']['managedFields']
    first = entry | {'fieldsV1': {'f:spec': {'f:image': {}}}}
    second = entry | {'apiVersion': f'{GROUP}/v2', 'fieldsV1': {'f:spec': {'f:replicas': {}}}}
    await thing.patch('user', 'v1', metadata={'managedFields': [first, second]})
    applied = (await thing.apply('helm', 'v1', {'image': 'y'})).json
    assert applied['spec'] == {'image': 'y'}
    assert owners(applied) == {'helm v1': ['.spec.image']}


async def test_the_webhook_gets_the_partial_objects_of_an_apply(thing, hook):  # noqa: F811
    await thing.apply('helm', 'v1', {'size': 1, 'image': 'x'})
    await thing.apply('helm', 'v2', {'replicas': 1, 'image': 'x'})
    sent = [obj for request in hook.seen for obj in request['objects']]
    assert [obj['apiVersion'] for obj in sent if 'spec' not in obj] == [f'{GROUP}/v1']


async def test_a_partial_object_can_lack_the_metadata_that_a_response_needs(thing):
    await thing.apply('user', 'v1', {'image': 'x'})
    await thing.apply('helm', 'v1', {'size': 1}, labels={'a': 'b'})
    assert (await thing.apply('helm', 'v2', {'replicas': 1})).json['message'] == (
        f'failed to prune fields: failed add back owned items: failed to convert pruned object at version {GROUP}/v2: '
        f'conversion webhook for {GROUP}/v1, Kind=CronTab returned invalid metadata: '
        'missing metadata in converted object'
    )


@pytest.mark.parametrize(('release', 'left'), [('1.35', {}), ('1.36', {'user v2': ['.spec.replicas']})])
async def test_a_dead_webhook_fails_an_apply_but_no_update(serve, authority, hook, release, left):  # noqa: F811
    async with serve(kubernetes_version=release) as world, acting(world.server):
        thing = Thing(Custom(await world.user('admin', 'system:masters')))
        await thing.declare_renaming(authority, hook)
        await thing.apply('user', 'v2', {'replicas': 1})
        hook.answer = failing
        refused = await thing.apply('operator', 'v1', {'image': 'x'})
        assert refused.status == 500
        assert refused.json['message'] == f'conversion webhook for {GROUP}/v1, Kind=CronTab failed: down'
        assert owners(await thing.patch('operator', 'v1', spec={'image': 'x'})) == left


async def test_an_ignored_change_of_the_status_counts_for_a_manager_of_another_version(thing):
    await thing.apply('helm', 'v1', {'size': 1})
    await thing.patch('operator', 'v2', '/status', status={'ready': 1})
    patched = await thing.patch('user', 'v1', status={'ready': 2})
    assert patched['status'] == {'ready': 1}
    assert owners(patched)['operator v2'] == ['.status']


async def test_a_write_to_the_scale_takes_the_replicas_from_any_version_into_its_own(thing):
    await thing.apply('helm', 'v1', {'size': 1, 'image': 'x'})
    for replicas, version in enumerate(('v2', 'v1'), 2):
        await thing.patch('autoscaler', version, '/scale', spec={'replicas': replicas})
        scaled = (await thing.api.get(thing.path('v1'))).json
        assert owners(scaled) == {'helm v1': ['.spec.image'], f'autoscaler {version}': [f'.spec.{SIZES[version]}']}


async def test_an_apply_fails_for_a_field_that_its_managers_last_version_lacks(plain):
    await plain.custom.declare(crd_of(v2=fields(a=TEXT, b=TEXT), v1=fields(a=TEXT)))
    await plain.apply('helm', 'v1', {'a': '1'})
    refused = await plain.apply('helm', 'v2', {'a': '1', 'b': '1'})
    assert refused.status == 500
    assert refused.json['message'] == (
        'failed to prune fields: failed to convert merged object to last applied version: '
        '.spec.b: field not declared in schema'
    )
    assert (await plain.apply('helm', 'v2', {'a': '1'})).status == 200
    assert (await plain.apply('helm', 'v2', {'a': '1', 'b': '1'})).status == 200


async def test_an_apply_beside_a_manager_of_a_removed_version_gets_a_warning(plain):
    await plain.custom.declare(crd_of(v1=fields(a=TEXT, b=TEXT), v2=fields(a=TEXT, b=TEXT)))
    await plain.apply('user', 'v2', {'a': '1'})
    await plain.redefine(versions=crd_of(v1=fields(a=TEXT, b=TEXT))['spec']['versions'])
    applied = await plain.apply('helm', 'v1', {'b': '1'})
    assert owners(applied.json) == {'helm v1': ['.spec.b'], 'user v2': ['.spec.a']}
    assert f'the field manager user of default/x used {GROUP}/v2' in applied.headers['Warning']
    await plain.patch('editor', 'v1', metadata={'managedFields': [{}]})
    assert 'Warning' not in (await plain.apply('helm', 'v1', {'b': '1'})).headers


async def test_a_new_object_loses_its_managers_if_one_has_an_unknown_version(plain):
    await plain.custom.declare(crd_of(v1=fields(a=TEXT)))
    entry = {'manager': 'helm', 'operation': 'Apply', 'apiVersion': f'{GROUP}/v0', 'fieldsType': 'FieldsV1'}
    metadata = {'name': 'x', 'managedFields': [entry | {'fieldsV1': {'f:spec': {'f:a': {}}}}]}
    assert owners((await plain.custom.create({'a': '1'}, metadata=metadata)).json) == {}


async def test_an_apply_fails_for_a_stored_value_whose_type_has_changed(plain):
    await plain.custom.declare(crd_of(v1=fields(storage=TEXT)))
    await plain.apply('helm', 'v1', {'storage': '1'})
    await plain.redefine(versions=crd_of(v1=fields(a=TEXT, storage=fields(size=TEXT)))['spec']['versions'])
    which = f'(default/x; {GROUP}/v1, Kind=CronTab)'
    why = '.spec.storage: expected map, got &{1}'
    refused = await plain.apply('helm', 'v1', {'storage': {'size': '1'}})
    assert refused.status == 500
    assert refused.json['message'] == f'failed to create typed live object {which}: {why}'
    assert owners(await plain.patch('user', 'v1', spec={'a': '1'})) == {'helm v1': ['.spec.storage']}
    await plain.patch('user', 'v1', metadata={'managedFields': [{}]})
    assert (await plain.apply('helm', 'v1', {'storage': {'size': '1'}})).json['message'] == (
        f'failed to create manager for existing fields: failed to convert new object {which} to smd typed: {why}'
    )


@pytest.mark.parametrize(('tags', 'owned'), [(MAP, ['.spec.tags']), (ANYTHING, ['.spec.tags.k'])])
async def test_an_update_gives_a_typed_map_that_became_atomic_to_the_managers_of_its_keys(plain, tags, owned):
    await plain.custom.declare(crd_of(v1=fields(a=TEXT, tags=tags)))
    await plain.apply('helm', 'v1', {'tags': {'k': '1'}})
    atomic = tags | {'x-kubernetes-map-type': 'atomic'}
    await plain.redefine(versions=crd_of(v1=fields(a=TEXT, tags=atomic))['spec']['versions'])
    assert owners(await plain.patch('user', 'v1', spec={'a': '1'}))['helm v1'] == owned


async def test_only_a_list_with_an_empty_entry_clears_the_managers_of_a_custom_resource(plain):
    await plain.custom.declare(crd_of(v1=fields(a=TEXT)))
    await plain.apply('helm', 'v1', {'a': '1'})
    assert owners(await plain.patch('user', 'v1', metadata={'managedFields': []})) == {'helm v1': ['.spec.a']}
    assert owners(await plain.patch('user', 'v1', metadata={'managedFields': [{}]})) == {}


@pytest.mark.parametrize(
    ('metadata', 'inner', 'versions'),
    [
        ({'creationTimestamp': None}, {}, 1),
        ({'labels': {}}, {}, 3),
        ({'finalizers': None}, {}, 3),
        ({}, {'creationTimestamp': None}, 3),
    ],
)
async def test_a_repeated_apply_is_stored_if_it_has_parts_that_storing_drops(
    plain, world, monkeypatch, *, metadata, inner, versions
):
    embedded = {'type': 'object', 'x-kubernetes-embedded-resource': True, 'x-kubernetes-preserve-unknown-fields': True}
    await plain.custom.declare(crd_of(v1=fields(pod=embedded)))
    times = (datetime.now(UTC) + timedelta(seconds=n) for n in count())
    monkeypatch.setattr(world.server.env.clock, 'wall', lambda: next(times))
    spec = {'pod': {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': 'p', **inner}}}
    applied = [(await plain.apply('operator', 'v1', spec, **metadata)).json for _ in range(3)]
    assert len({obj['metadata']['resourceVersion'] for obj in applied}) == versions
    assert [obj['spec']['pod']['metadata'] for obj in applied] == [{'name': 'p'}] * 3


async def autoscale(api: Any, manager: str, version: str, *, status: int = 200, **more: Any) -> Any:
    spec = {'scaleTargetRef': {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'name': 'd'}, 'maxReplicas': 5, **more}
    head = {'apiVersion': f'autoscaling/{version}', 'kind': 'HorizontalPodAutoscaler', 'metadata': {'name': 'x'}}
    path = f'/apis/autoscaling/{version}/namespaces/default/horizontalpodautoscalers/x?fieldManager={manager}'
    reply = await api.patch(path, head | {'spec': spec}, 'apply-patch')
    assert reply.status == status, reply.text
    return reply.json.get('spec')


async def test_an_autoscaler_keeps_abandoned_metrics_beside_a_manager_of_v1(api):
    target = {'type': 'Utilization', 'averageUtilization': 60}
    metrics = [{'type': 'Resource', 'resource': {'name': 'memory', 'target': target}}]
    await autoscale(api, 'a', 'v2', metrics=metrics, status=201)
    await autoscale(api, 'b', 'v1')
    assert (await autoscale(api, 'a', 'v2'))['metrics'] == metrics


async def test_an_autoscalers_behavior_gets_its_defaults_after_an_apply_across_versions(api):
    await autoscale(api, 'a', 'v1', status=201)
    spec = await autoscale(api, 'a', 'v2', behavior={'scaleDown': {'stabilizationWindowSeconds': 1}})
    assert spec['behavior']['scaleDown']['policies'] == [{'type': 'Percent', 'value': 100, 'periodSeconds': 15}]


async def test_an_incomplete_policy_of_an_autoscaler_is_invalid_also_across_versions(api):
    await autoscale(api, 'a', 'v1', status=201)
    await autoscale(api, 'a', 'v2', behavior={'scaleDown': {'policies': [{'type': 'Pods'}]}}, status=422)


@pytest.mark.parametrize('patch_type', ['apply-patch', 'merge-patch'])
async def test_a_write_of_an_event_drops_the_managers_of_the_other_group(api, patch_type):
    event = {'kind': 'Event', 'metadata': {'name': 'x'}}
    first = event | {'apiVersion': 'events.k8s.io/v1', 'eventTime': '2026-01-01T00:00:00.000000Z', 'note': 'first'}
    first |= {'reportingController': 'a.b/c', 'reportingInstance': 'i', 'action': 'a', 'reason': 'r', 'type': 'Normal'}
    await api.patch('/apis/events.k8s.io/v1/namespaces/default/events/x?fieldManager=a', first, 'apply-patch')
    second = event | {'apiVersion': 'v1', 'message': 'second'}
    written = await api.patch('/api/v1/namespaces/default/events/x?fieldManager=b', second, patch_type)
    assert owners(written.json) == {'b v1': ['.message']}
