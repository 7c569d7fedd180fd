"""The pure parts of the hub."""

import itertools
import math
from datetime import UTC, datetime

import pytest

from kcontrol.federation import capacity, copies, placement, policies
from kcontrol.federation.bindings import binding_of
from kcontrol.federation.model import Ref, pod_spec_of
from kcontrol.federation.overrides import override
from kcore.meta.gvk import DEPLOYMENTS
from kcore.meta.names import dns_subdomain
from kcore.meta.patch import PatchError
from tests.support.federation.objects import WEB, on, policy, weighted
from tests.support.testing.objects import deployment, obj, pod_spec

ROOM = {'a': 2, 'b': 8, 'c': 0}
REF = Ref(DEPLOYMENTS, 'default', 'web')


def member(name, ready='True', **spec):
    status = {'conditions': [{'type': 'Ready', 'status': ready, 'lastTransitionTime': '2026-01-01T00:00:00Z'}]}
    return obj('MemberCluster', name, metadata={'labels': {'site': name}}, spec=spec, status=status)


@pytest.mark.parametrize(
    ('rules', 'replicas', 'shares'),
    [
        ({}, 2, {'a': 2, 'b': 2, 'c': 2}),
        ({'replicaScheduling': {}}, 4, {'a': 2, 'b': 1, 'c': 1}),
        (weighted(a=1, c=3), 2_000_000_000, {'a': 500_000_000, 'c': 1_500_000_000}),
        (weighted(a=1, c=3), None, {'a': None, 'c': None}),
        (weighted(a=1, c=3) | {'spreadConstraints': [{'maxGroups': 1}]}, 4, {'c': 4}),
        ({'clusterAffinity': {'exclude': ['a', 'b']}}, 1, {'c': 1}),
        ({'clusterAffinity': {'labelSelector': {'matchLabels': {'site': 'b'}}}}, 1, {'b': 1}),
        ({'clusterAffinities': [on('lost'), on('b'), on('c')]}, 1, {'b': 1}),
        ({'clusterAffinities': [on('a'), on('b', 'c')], 'spreadConstraints': [{'minGroups': 2}]}, 1, {'b': 1, 'c': 1}),
        (
            {'replicaScheduling': {'weightPreference': {'dynamicWeight': 'AvailableReplicas'}}},
            5,
            {'a': 1, 'b': 4, 'c': 0},
        ),
        ({'replicaScheduling': {'replicaDivisionPreference': 'Aggregated'}}, 5, {'a': 0, 'b': 5, 'c': 0}),
    ],
)
def test_replicas_are_divided_among_members_as_the_placement_says(rules, replicas, shares):
    assert placement.assign(rules, placement.candidates(rules, map(member, ROOM)), replicas, ROOM.get) == shares


def test_no_share_shrinks_when_replicas_are_added_or_a_member_is_lost():
    for total, *weights in itertools.product(range(14), *[(1, 2, 3, 6)] * 3):
        before = placement.divide(total, weights)
        assert sum(before) == total
        for after in (placement.divide(total + 1, weights), placement.divide(total, weights[:2])):
            assert all(map(int.__le__, before, after, strict=False))


@pytest.mark.parametrize(
    ('record', 'tolerations', 'placed_s', 'new_s'),
    [
        (member('a', 'False'), [], 15, 0),
        (member('a', 'False'), [{'key': placement.NOT_READY, 'tolerationSeconds': 60}], 55, 0),
        (member('a', 'False'), [{'key': placement.NOT_READY}], math.inf, 0),
        (member('a', taints=[{'key': 'k', 'effect': 'NoSchedule'}]), [], math.inf, 0),
        (member('a', taints=[{'key': 'k', 'effect': 'NoExecute'}]), [], 0, 0),
        (member('a', taints=[{'key': 'k', 'effect': 'NoExecute'}]), [{'key': 'k'}], math.inf, math.inf),
    ],
)
def test_cluster_tolerations_set_how_long_an_unready_member_keeps_an_object(record, tolerations, placed_s, new_s):
    now = datetime(2026, 1, 1, 0, 0, 5, tzinfo=UTC)
    rules = {'clusterTolerations': tolerations}
    found = [placement.tolerated_s(deployment('web'), rules, record, now, placed=p) for p in (True, False)]
    assert found == [placed_s, new_s]


@pytest.mark.parametrize(
    ('api_version', 'kind', 'spec'),
    [
        ('apps/v1', 'StatefulSet', {}),
        ('batch/v1', 'Job', {}),
        ('batch/v1', 'CronJob', {'jobTemplate': {}}),
        ('v1', 'PersistentVolumeClaim', {}),
        ('apps/v1', 'Deployment', {'template': {'spec': {'volumes': [{'persistentVolumeClaim': {'claimName': 'a'}}]}}}),
    ],
)
def test_an_object_with_state_leaves_a_lost_member_only_if_its_policy_says_when(api_version, kind, spec):
    def left_s(*tolerations, placed=True):
        template = {'apiVersion': api_version, 'kind': kind, 'spec': spec}
        rules = {'clusterTolerations': tolerations}
        return placement.tolerated_s(
            template, rules, member('a', 'False'), datetime(2027, 1, 1, tzinfo=UTC), placed=placed
        )

    assert left_s() == math.inf
    assert left_s(placed=False) == 0
    assert left_s({'key': placement.NOT_READY, 'tolerationSeconds': 60}) == 0


def test_room_is_counted_node_by_node_without_the_pods_of_the_template():
    status = {'allocatable': {'cpu': '2500m', 'pods': '9'}, 'conditions': [{'type': 'Ready', 'status': 'True'}]}
    specs = [{}, {}, {'unschedulable': True}, {'taints': [{'key': 'k', 'effect': 'NoSchedule'}]}]
    nodes = [obj('Node', str(n), spec=spec, status=status) for n, spec in enumerate(specs)]
    spec = pod_spec(container={'resources': {'limits': {'cpu': '1'}}}, nodeName='0')
    pods = [obj('Pod', app, metadata={'labels': {'app': app}}, spec=spec) for app in ('web', 'other')]
    assert capacity.room(deployment(1, spec), nodes, pods) == 3


def test_policy_priority_goes_before_precision_and_precision_before_the_name():
    kind = WEB | {'name': ''}
    ranked = [policy(kind, name='z', priority=1), policy(name='y'), policy(kind, name='a'), policy(kind, name='b')]
    for n, best in enumerate(ranked):
        assert policies.winner([policy(WEB | {'name': 'x'}, priority=9), *ranked[n:][::-1]], deployment()) is best


@pytest.mark.parametrize(
    ('image', 'component', 'operator', 'value', 'result'),
    [
        ('team/app:1', 'Registry', 'replace', 'r.example:5000', 'r.example:5000/team/app:1'),
        ('r.example:5000/app', 'Registry', 'remove', '', 'app'),
        ('localhost/app@sha256:ab', 'Repository', 'add', '-arm', 'localhost/app-arm@sha256:ab'),
        ('app:1@sha256:ab', 'Tag', 'replace', '2', 'app:2'),
        ('app:1', 'Tag', 'replace', 'sha256:ab', 'app@sha256:ab'),
    ],
)
def test_an_image_overrider_changes_registry_repository_or_tag(image, component, operator, value, result):
    for predicate in ({}, {'predicate': {'path': '/spec/template/spec/containers/0/image'}}):
        rules = {'imageOverrider': [{'component': component, 'operator': operator, 'value': value, **predicate}]}
        assert pod_spec_of(override(deployment(1, pod_spec(image)), rules))['containers'][0]['image'] == result


def test_args_label_and_plaintext_overriders_are_applied():
    rules = {
        'argsOverrider': [
            {'containerName': 'c', 'operator': o, 'value': [*v]} for o, v in (('add', 'xy'), ('remove', 'x'))
        ],
        'labelsOverrider': [
            {'operator': 'add', 'value': {'k': '1'}},
            {'operator': 'replace', 'value': {'k': '2', 'n': ''}},
        ],
        'plaintext': [{'operator': 'replace', 'path': '/spec/replicas', 'value': 7}],
    }
    wanted = deployment(7, pod_spec(container={'args': ['y']})) | {'metadata': {'name': 'web', 'labels': {'k': '2'}}}
    assert override(deployment(), rules) == wanted


@pytest.mark.parametrize('path', ['/metadata/namespace', '/metadata/name', '/metadata', '/metadata/labels', '/no/such'])
def test_an_override_cannot_redirect_or_break_a_copy(path):
    with pytest.raises(PatchError):
        override(deployment(), {'plaintext': [{'operator': 'add', 'path': path, 'value': 'kube-system'}]})


def test_retained_replicas_are_left_to_the_member():
    wanted = copies.marked(REF, REF.new({'labels': {copies.RETAIN_REPLICAS: 'true'}}, spec={'replicas': 2}), 'hub')
    assert copies.update(wanted | {'spec': {'replicas': 5}}, wanted) is None


def test_every_template_gets_its_own_valid_binding_name():
    names = {binding_of(REF._replace(name=name)).name for name in ('a:b', 'a-b', ':A', 'x' * 253, 'x' * 252)}
    assert [dns_subdomain(name) for name in names] == [()] * 5


def test_a_volume_that_is_no_claim_does_not_keep_a_workload_in_a_lost_member():
    spec = {'template': {'spec': {'volumes': [{'emptyDir': {}}]}}}
    template = {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'spec': spec}
    lost_at = datetime(2026, 1, 1, tzinfo=UTC)
    assert placement.tolerated_s(template, {}, member('a', 'False'), lost_at, placed=True) == placement.TOLERATION_S
