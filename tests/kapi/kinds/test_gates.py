"""Fields behind closed feature gates."""

from __future__ import annotations

import copy
import itertools
from typing import Any

import pytest

from kapi.kinds import KINDS, gates
from kapi.schemas.builtin import find
from kcore.features.gates import DEFAULT, gates_of
from kcore.tasks import BadSetting

PODS = '/api/v1/namespaces/default/pods'
OLD = gates_of('1.33')
CONTAINER = {'name': 'c', 'image': 'i'}
HOOK = {'exec': {'command': ['a']}}
GATED = {
    'resourceClaims': [{'name': 'r', 'resourceClaimName': 'r'}],
    'volumes': [{'name': 'i', 'image': {'reference': 'a'}}, {'name': 'v', 'emptyDir': {}}],
    'initContainers': [{'name': 'i', 'lifecycle': {'stopSignal': 'SIGINT'}, 'volumeMounts': [{'name': 'i'}]}],
    'containers': [{'name': 'c', 'lifecycle': {'stopSignal': 'SIGINT', 'preStop': HOOK}}],
}
REST = {
    'volumes': [{'name': 'v', 'emptyDir': {}}],
    'initContainers': [{'name': 'i'}],
    'containers': [{'name': 'c', 'lifecycle': {'preStop': HOOK}}],
}


def written(spec: Any, old: Any = None, kind: str = 'Deployment', **metadata: Any) -> Any:
    new, stored = ({'kind': kind, 'metadata': metadata, 'spec': {'template': {'spec': s}}} for s in (spec, old))
    new = copy.deepcopy(new)
    gates.drop_gated(new, stored if old else None, OLD)
    return new['spec']['template']['spec']


def test_a_gated_field_is_dropped_unless_the_stored_object_has_it() -> None:
    assert written(GATED) == written(GATED, REST) == REST
    assert written(GATED, GATED) == GATED


def test_a_gated_field_that_holds_the_field_of_another_gate_is_dropped() -> None:
    pod = {'kind': 'Pod', 'status': {'containerStatuses': [{'allocatedResourcesStatus': [{'name': 'a'}]}]}}
    gates.drop_gated(pod, None, OLD)
    assert pod['status'] == {'containerStatuses': [{}]}


def test_a_claim_with_a_source_keeps_the_namespace_of_a_new_one_for_validation_to_refuse() -> None:
    for stored in ({'dataSourceRef': {'name': 'a'}}, {}):
        claim: Any = {'kind': 'PersistentVolumeClaim', 'spec': {'dataSourceRef': {'name': 'a', 'namespace': 'b'}}}
        gates.drop_gated(claim, {'spec': stored}, OLD)
        assert claim['spec'].keys() == stored.keys()


async def test_a_write_of_the_status_of_an_api_service_keeps_its_labels(api: Any) -> None:
    path = '/apis/apiregistration.k8s.io/v1/apiservices'
    spec = {'group': 'a.example', 'version': 'v1', 'groupPriorityMinimum': 1, 'versionPriority': 1}
    created = await api.post(path, {'metadata': {'name': 'v1.a.example', 'labels': {'a': 'kept'}}, 'spec': spec})
    assert created.status == 201, created.text
    written = await api.patch(f'{path}/v1.a.example/status', {'metadata': {'labels': {'a': 'changed', 'b': 'new'}}})
    assert written.status == 200, written.text
    assert written.json['metadata']['labels'] == {'a': 'kept'}


def test_a_replica_set_keeps_the_template_of_a_deployment_that_is_older_than_the_gate() -> None:
    assert written(GATED, kind='ReplicaSet') == REST
    assert written(GATED, kind='ReplicaSet', ownerReferences=[{'kind': 'Deployment', 'controller': True}]) == GATED


def test_every_gated_path_is_in_a_schema_of_its_kind() -> None:
    releases = [gates_of('1.35'), gates_of('1.36'), DEFAULT]  # some fields were renamed while they were alpha
    for kind in (kind for kind in KINDS if kind.alias is None):
        r = kind.resource
        closed = gates._closed(r.kind, OLD) | gates._closed(r.kind, gates_of('1.34'))
        roots = [schema.root for release in releases if (schema := find(r.group, r.version, r.kind, release))]
        for keys in (keys for paths in closed.values() for path in paths for keys in itertools.product(*path)):
            nodes = roots
            for key in (key for key in keys if key != '*'):
                nodes = [fields[key] for node in nodes if key in (fields := (node.items or node).fields)]
            assert nodes, (r.kind, keys)


@pytest.mark.parametrize(
    ('release', 'generation', 'error'),
    [
        ('1.33', None, 'metadata.ownerReferences.uid: Invalid value: "": uid must not be empty'),
        ('1.36', None, 'metadata.ownerReferences.uid: Invalid value: "": must not be empty'),
        ('1.37', 2, 'metadata.ownerReferences[0].uid: Required value: must not be empty'),
    ],
)
async def test_metadata_follows_the_release(serve: Any, release: str, generation: int | None, error: str) -> None:
    path, owner = (
        '/apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers',
        {'apiVersion': 'a/v1', 'kind': 'A', 'name': 'a'},
    )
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
        api, body = await world.user('admin', 'system:masters'), {'metadata': {'name': 'a', 'uid': 'x'}}
        assert (await api.put('/api/v1/namespaces/default/configmaps/a', body)).status == code
        assert (await api.put('/api/v1/namespaces/default/endpoints/a', body)).status == 409


@pytest.mark.parametrize(('release', 'code'), [('1.34', 200), ('1.35', 422)])
async def test_a_json_patch_that_makes_a_scalar_of_the_object(serve: Any, release: str, code: int) -> None:
    async with serve(kubernetes_version=release) as world:
        api, patch = await world.user('admin', 'system:masters'), [{'op': 'replace', 'path': '', 'value': 'a'}]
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


@pytest.mark.parametrize(
    ('setting', 'why'), [('ContainerStopSignals=true', 'always off'), ('PodLevelResources', 'write')]
)
def test_the_flag_refuses_a_gate_that_does_not_work_and_a_missing_value(setting: str, why: str) -> None:
    with pytest.raises(BadSetting, match=why):
        gates_of('1.33', [setting])
