"""The rules that drop or keep a gated field, without a server."""

import copy
import itertools
from typing import Any

import pytest

from kapi.kinds import KINDS, gates
from kapi.schemas.builtin import find_builtin_schema
from kcore.bad_setting import BadSetting
from kcore.features.gates import DEFAULT, gates_of

OLD = gates_of('1.33')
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


def test_a_replica_set_keeps_the_template_of_a_deployment_that_is_older_than_the_gate() -> None:
    assert written(GATED, kind='ReplicaSet') == REST
    assert written(GATED, kind='ReplicaSet', ownerReferences=[{'kind': 'Deployment', 'controller': True}]) == GATED


def test_every_gated_path_is_in_a_schema_of_its_kind() -> None:
    releases = [gates_of('1.35'), gates_of('1.36'), DEFAULT]  # some fields were renamed while they were alpha
    for kind in (kind for kind in KINDS if kind.alias is None):
        r = kind.resource
        closed = gates._closed(r.kind, OLD) | gates._closed(r.kind, gates_of('1.34'))
        roots = [
            schema.root for release in releases if (schema := find_builtin_schema(r.group, r.version, r.kind, release))
        ]
        for keys in (keys for paths in closed.values() for path in paths for keys in itertools.product(*path)):
            nodes = roots
            for key in (key for key in keys if key != '*'):
                nodes = [fields[key] for node in nodes if key in (fields := (node.items or node).fields)]
            assert nodes, (r.kind, keys)


@pytest.mark.parametrize(
    ('setting', 'why'), [('ContainerStopSignals=true', 'always off'), ('PodLevelResources', 'write')]
)
def test_the_flag_refuses_a_gate_that_does_not_work_and_a_missing_value(setting: str, why: str) -> None:
    with pytest.raises(BadSetting, match=why):
        gates_of('1.33', [setting])
