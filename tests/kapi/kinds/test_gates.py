"""Fields behind closed feature gates."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from kapi.kinds import KINDS, gates
from kapi.schemas import schema_for

PODS = '/api/v1/namespaces/default/pods'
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
    assert gates.drop_gated(new, stored if old else None) == []
    return new['spec']['template']['spec']


def test_a_gated_field_is_dropped_unless_the_stored_object_has_it() -> None:
    assert written(GATED) == written(GATED, REST) == REST
    assert written(GATED, GATED) == GATED


def test_a_replica_set_keeps_the_template_of_a_deployment_that_is_older_than_the_gate() -> None:
    assert written(GATED, kind='ReplicaSet') == REST
    assert written(GATED, kind='ReplicaSet', ownerReferences=[{'kind': 'Deployment', 'controller': True}]) == GATED


def test_every_gated_path_is_in_the_schema_of_its_kind() -> None:
    for kind in (kind for kind in KINDS if kind.alias is None):
        for path in (path for paths in gates._closed(kind.resource.kind).values() for path in paths):
            nodes = [schema_for(kind.resource).root]
            for keys in path:
                nodes = [(node.items or node).fields[key] for node in nodes for key in keys]


@pytest.mark.parametrize(('cpu', 'kept'), [('1', True), ('-1', False)])
async def test_valid_pod_level_resources_stay_with_a_warning(api: Any, cpu: str, kept: bool) -> None:
    spec = {'resources': {'limits': {'cpu': cpu}}, 'containers': [{'name': 'c', 'image': 'i'}]}
    made = await api.post(PODS, {'metadata': {'name': 'p'}, 'spec': spec})
    assert (made.status, 'resources' in made.json['spec']) == (201, kept)
    assert ('it needs 1.34 or later' in made.headers.get('Warning', '')) == kept
    reported = await api.patch(f'{PODS}/p/status', {'status': {'observedGeneration': 1}})
    assert 'observedGeneration' not in reported.json['status']
    assert 'Warning' not in reported.headers
