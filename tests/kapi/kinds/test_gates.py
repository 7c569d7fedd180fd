"""Fields behind closed feature gates."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from kapi.kinds import KINDS, gates
from kapi.schemas import schema_for
from kcore.features.gates import gates_of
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


def test_a_replica_set_keeps_the_template_of_a_deployment_that_is_older_than_the_gate() -> None:
    assert written(GATED, kind='ReplicaSet') == REST
    assert written(GATED, kind='ReplicaSet', ownerReferences=[{'kind': 'Deployment', 'controller': True}]) == GATED


def test_every_gated_path_is_in_the_schema_of_its_kind() -> None:
    for kind in (kind for kind in KINDS if kind.alias is None):
        for path in (path for paths in gates._closed(kind.resource.kind, OLD).values() for path in paths):
            nodes = [schema_for(kind.resource).root]
            for keys in path:
                nodes = [(node.items or node).fields[key] for node in nodes for key in keys]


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


@pytest.mark.parametrize(('setting', 'why'), [('ImageVolume=true', 'always off'), ('PodLevelResources', 'write')])
def test_the_flag_refuses_a_gate_that_does_not_work_and_a_missing_value(setting: str, why: str) -> None:
    with pytest.raises(BadSetting, match=why):
        gates_of('1.33', [setting])
