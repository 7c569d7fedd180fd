"""The default roles and bindings of a release, and how a start completes the stored ones."""

import copy
import gzip
import json

import pytest

from kapi.addons import REPLACES_ANNOTATION
from kapi.authz.policy import AUTOUPDATE, default_objects
from kapi.authz.reconcile import add_missing_defaults
from kcore.features.gates import gates_of
from kcore.meta.objects import key_of
from scripts.generators.upstream_defaults import TARGET, comparable

RBAC = 'rbac.authorization.k8s.io'


@pytest.mark.parametrize('release', ['1.33', '1.36'])
def test_a_release_has_upstreams_roles_and_bindings_and_no_others_of_their_controllers(release):
    recorded = json.loads(gzip.decompress((TARGET / f'{release}.json.gz').read_bytes()))
    upstream = {(obj['kind'], key_of(obj)): obj for obj in recorded if obj['apiVersion'] == f'{RBAC}/v1'}
    ours = {(obj['kind'], key_of(obj)): obj for obj in default_objects(gates_of(release))}
    assert [name for _, name in ours.keys() - upstream.keys() if name.startswith('system:controller:')] == []
    for key, obj in upstream.items():
        assert comparable({'apiVersion': f'{RBAC}/v1', **ours[key]}) == obj


def rule(*verbs):
    return {'verbs': list(verbs), 'apiGroups': [''], 'resources': ['pods']}


def gathers(*labels):
    return {'aggregationRule': {'clusterRoleSelectors': [{'matchLabels': {label: 'true'}} for label in labels]}}


def bound(role, *users):
    return {'roleRef': {'kind': 'ClusterRole', 'name': role}, 'subjects': [{'name': user} for user in users]}


def completed(stored, wanted, **annotations):
    obj = copy.deepcopy(stored) | {'metadata': {'annotations': annotations}}
    add_missing_defaults(obj, wanted | {'metadata': {'labels': {}, 'annotations': {}}})
    del obj['metadata']
    return obj


@pytest.mark.parametrize(('stored', 'wanted', 'result'), [
    ({}, {'rules': [rule('get')]}, {'rules': [rule('get')]}),
    ({'rules': [rule('list')]}, {'rules': [rule('get')]}, {'rules': [rule('list'), rule('get')]}),
    ({'rules': [rule('*')]}, {'rules': [rule('get')]}, {'rules': [rule('*')]}),
    ({}, gathers('a'), gathers('a')),
    (gathers('b', 'a'), gathers('a', 'c'), gathers('b', 'a', 'c')),
    (bound('view', 'ada', 'bo'), bound('view', 'bo', 'cy'), bound('view', 'ada', 'bo', 'cy')),
    (bound('cluster-admin', 'ada'), bound('view', 'bo'), bound('cluster-admin', 'ada')),
])  # fmt: skip
def test_a_default_object_gets_what_it_lacks_unless_the_administrator_has_taken_it_over(stored, wanted, result):
    assert completed(stored, wanted) == result
    assert completed(stored, wanted, **{AUTOUPDATE: 'false'}) == stored
    assert completed(stored, wanted, **{REPLACES_ANNOTATION: 'true'}) == stored


def test_a_default_object_gets_its_missing_labels_and_annotations_and_keeps_its_own():
    stored = {'metadata': {'labels': {'a': 'mine'}}}
    add_missing_defaults(
        stored, {'metadata': {'labels': {'a': 'default', 'b': 'default'}, 'annotations': {'c': 'default'}}}
    )
    assert stored == {'metadata': {'labels': {'a': 'mine', 'b': 'default'}, 'annotations': {'c': 'default'}}}
