"""Fields behind closed feature gates."""

from typing import Any

import pytest

PODS = '/api/v1/namespaces/default/pods'
CONTAINER = {'name': 'c', 'image': 'i'}


async def test_a_write_of_the_status_of_an_api_service_keeps_its_labels(api: Any) -> None:
    path = '/apis/apiregistration.k8s.io/v1/apiservices'
    spec = {'group': 'a.example', 'version': 'v1', 'groupPriorityMinimum': 1, 'versionPriority': 1}
    created = await api.post(path, {'metadata': {'name': 'v1.a.example', 'labels': {'a': 'kept'}}, 'spec': spec})
    assert created.status == 201, created.text
    written = await api.patch(f'{path}/v1.a.example/status', {'metadata': {'labels': {'a': 'changed', 'b': 'new'}}})
    assert written.status == 200, written.text
    assert written.json['metadata']['labels'] == {'a': 'kept'}


@pytest.mark.parametrize(
    ('release', 'generation', 'error'),
    [
        ('1.33', None, 'metadata.ownerReferences.uid: Invalid value: "": uid must not be empty'),
        ('1.36', None, 'metadata.ownerReferences.uid: Invalid value: "": must not be empty'),
        ('1.37', 2, 'metadata.ownerReferences[0].uid: Required value: must not be empty'),
    ],
)
async def test_metadata_follows_the_release(serve: Any, release: str, generation: int | None, error: str) -> None:
    path = '/apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers'
    owner = {'apiVersion': 'a/v1', 'kind': 'A', 'name': 'a'}
    async with serve(kubernetes_version=release) as world:
        api = await world.user('admin', 'system:masters')
        await api.post(path, {'metadata': {'name': 'h'}, 'spec': {'scaleTargetRef': owner, 'maxReplicas': 1}})
        changed = await api.patch(f'{path}/h', {'spec': {'maxReplicas': 2}})
        assert changed.json['metadata'].get('generation') == generation
        refused = await api.patch(f'{path}/h', {'metadata': {'ownerReferences': [owner]}})
        assert refused.json['message'].endswith(error)


@pytest.mark.parametrize(('release', 'code'), [('1.33', 409), ('1.34', 404)])
async def test_a_put_of_a_missing_object_with_a_uid(serve: Any, release: str, code: int) -> None:
    async with serve(kubernetes_version=release) as world:
        api = await world.user('admin', 'system:masters')
        body = {'metadata': {'name': 'a', 'uid': 'x'}}
        assert (await api.put('/api/v1/namespaces/default/configmaps/a', body)).status == code
        assert (await api.put('/api/v1/namespaces/default/endpoints/a', body)).status == 409


@pytest.mark.parametrize(('release', 'code'), [('1.34', 200), ('1.35', 422)])
async def test_a_json_patch_that_makes_a_scalar_of_the_object(serve: Any, release: str, code: int) -> None:
    async with serve(kubernetes_version=release) as world:
        api = await world.user('admin', 'system:masters')
        patch = [{'op': 'replace', 'path': '', 'value': 'a'}]
        assert (await api.patch('/api/v1/namespaces/default', patch, 'json-patch')).status == code


async def test_a_resize_owns_the_resources_of_the_pod(api: Any) -> None:
    spec = {'resources': {'limits': {'cpu': '1'}}, 'containers': [CONTAINER]}
    await api.post(PODS, {'metadata': {'name': 'p'}, 'spec': spec})
    resized = await api.patch(f'{PODS}/p/resize', {'spec': {'resources': {'limits': {'cpu': '2'}}}})
    owned = [entry['fieldsV1'] for entry in resized.json['metadata']['managedFields'] if 'subresource' in entry]
    assert owned == [{'f:spec': {'f:resources': {'f:limits': {'f:cpu': {}}}}}]


@pytest.mark.parametrize('opened', [True, False])
async def test_pod_level_resources_need_their_gate(serve: Any, opened: bool) -> None:
    async with serve(kubernetes_version='1.33', feature_gates=f'PodLevelResources={opened}') as world:
        api = await world.user('admin', 'system:masters')
        valid, negative = (
            {'metadata': {'name': 'p'}, 'spec': {'resources': {'limits': {'cpu': cpu}}, 'containers': [CONTAINER]}}
            for cpu in ('1', '-1')
        )
        assert (await api.post(f'{PODS}?dryRun=All', negative)).status == (422 if opened else 201)
        assert ('resources' in (await api.post(PODS, valid)).json['spec']) == opened
        reported = await api.patch(f'{PODS}/p/status', {'status': {'observedGeneration': 1}})
        assert 'observedGeneration' not in reported.json['status']
