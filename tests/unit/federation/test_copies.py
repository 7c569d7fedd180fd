"""What of an object goes to a member, which policies decide that, and what comes back as its status."""

from datetime import UTC, datetime

import pytest

from kcontrol.federation import bindings, copies, namespaces, policies, statuses
from kcontrol.federation.model import Ref, pod_spec_of
from kcontrol.federation.overrides import override
from kcore.contracts.federation import HUB_LABEL, NAMESPACE, POLICIES, POLICY_ANNOTATION
from kcore.contracts.programs import ENFORCE_LABEL
from kcore.meta.gvk import DEPLOYMENTS, NAMESPACES
from kcore.meta.objects import name_of
from kcore.meta.patch import PatchError
from tests.support.federation.objects import WEB, on, policy, weighted
from tests.support.testing.objects import cronjob, deployment, obj, pod_spec

NOW = datetime(2026, 1, 1, tzinfo=UTC)
REF = Ref(DEPLOYMENTS, 'shop', 'web')
RBAC = 'rbac.authorization.k8s.io/v1'


def in_shop(found, **metadata):
    return found | {'metadata': found['metadata'] | {'namespace': 'shop'} | metadata}


def saying(**conditions):
    return {'conditions': [{'type': kind, 'status': str(holds)} for kind, holds in conditions.items()]}


def test_only_an_object_of_a_namespace_has_one_in_its_key_and_its_copy():
    assert (REF.key, REF.new()['metadata']) == ('shop/web', {'name': 'web', 'namespace': 'shop'})
    wide = Ref(NAMESPACES, '', 'shop')
    assert (wide.key, wide.new()) == ('shop', {'apiVersion': 'v1', 'kind': 'Namespace', 'metadata': {'name': 'shop'}})
    assert [bindings.binding_of(ref).key for ref in (REF, wide)] == [
        'shop/web-deployment',
        f'{NAMESPACE}/shop-namespace',
    ]


@pytest.mark.parametrize(
    ('operator', 'labels'),
    [('add', {'a': '2', 'b': '1', 'c': '2'}), ('replace', {'a': '2', 'b': '1'}), ('remove', {'b': '1'})],
)
def test_an_overrider_adds_replaces_or_removes_only_the_entries_that_it_names(operator, labels):
    given = in_shop(deployment(), labels={'a': '1', 'b': '1'}, annotations={'a': '1', 'b': '1'})
    for field in ('labels', 'annotations'):
        changed = override(given, {f'{field}Overrider': [{'operator': operator, 'value': {'a': '2', 'c': '2'}}]})
        assert changed['metadata'] == given['metadata'] | {field: labels}


def test_an_overrider_changes_only_the_container_or_the_image_that_it_names():
    given = deployment(1, pod_spec('app:1', initContainers=[{'name': 'init', 'image': 'app:1'}]))
    tag = {'component': 'Tag', 'operator': 'remove'}
    command = {'containerName': 'init', 'operator': 'add', 'value': ['x']}
    rules = {'imageOverrider': [tag | {'predicate': {'path': '/spec/template/spec/containers/0/image'}}]}
    assert pod_spec_of(override(given, rules | {'commandOverrider': [command]})) == pod_spec(
        'app', initContainers=[{'name': 'init', 'image': 'app:1', 'command': ['x']}]
    )
    assert (
        pod_spec_of(override(cronjob('@daily'), {'imageOverrider': [tag]}))['containers'][0]['image']
        == 'example.com/app'
    )
    with pytest.raises(PatchError, match='there is no image at /spec/replicas'):
        override(given, {'imageOverrider': [tag | {'predicate': {'path': '/spec/replicas'}}]})


JOB = {'selector': {}, 'template': {'metadata': {'labels': {'controller-uid': 'u', 'app': 'x'}}}}
BOUND = {'annotations': {'pv.kubernetes.io/bound-by-controller': 'yes'}}


@pytest.mark.parametrize(
    ('kind', 'api', 'given', 'sent'),
    [
        (
            'Service',
            'v1',
            {'spec': {'clusterIP': '10.0.0.1', 'ports': [{'port': 1, 'nodePort': 2}]}},
            {'spec': {'ports': [{'port': 1}]}},
        ),
        ('Service', 'v1', {'spec': {'clusterIP': 'None', 'clusterIPs': ['None']}}, {'spec': {'clusterIP': 'None'}}),
        (
            'Job',
            'batch/v1',
            {'spec': JOB | {'ttlSecondsAfterFinished': 1}},
            {'spec': {'template': {'metadata': {'labels': {'app': 'x'}}}}},
        ),
        ('Job', 'batch/v1', {'spec': JOB | {'manualSelector': True}}, {'spec': JOB | {'manualSelector': True}}),
        ('PersistentVolumeClaim', 'v1', {'metadata': BOUND, 'spec': {'volumeName': 'v'}}, {'spec': {}}),
        ('PersistentVolumeClaim', 'v1', {'spec': {'volumeName': 'v'}}, {'spec': {'volumeName': 'v'}}),
        (
            'PersistentVolume',
            'v1',
            {'spec': {'claimRef': {'name': 'c', 'uid': 'u'}}},
            {'spec': {'claimRef': {'name': 'c'}}},
        ),
        ('ServiceAccount', 'v1', {'secrets': [{'name': 's'}]}, {}),
        ('ClusterRole', RBAC, {'aggregationRule': {}, 'rules': []}, {'aggregationRule': {}}),
        ('ClusterRole', RBAC, {'rules': []}, {'rules': []}),
        ('ConfigMap', 'v1', {'metadata': {'uid': 'u', 'annotations': {POLICY_ANNOTATION: 'p'}}, 'status': {}}, {}),
    ],
)
def test_a_copy_lacks_what_the_hub_has_allocated(*, kind, api, given, sent):
    made = copies.portable(REF, obj(kind, 'web', api, **given))
    assert made == obj(kind, 'web', api, **sent, metadata={'namespace': 'shop', 'labels': {}, 'annotations': {}})


def test_a_copy_is_known_by_its_hub_and_its_own_name():
    copy = copies.marked(REF, REF.new(), 'hub')
    assert copies.is_copy(REF, copy, 'hub')
    assert not copies.is_copy(REF, copy, 'other')
    assert not copies.is_copy(REF._replace(name='clone'), copy, 'hub')


def test_an_update_removes_only_what_the_hub_had_set_and_only_from_the_version_that_it_saw():
    def wanted(**spec):
        return copies.marked(REF, REF.new(spec=spec), 'hub')

    live = in_shop(wanted(replicas=1, old=1), uid='u', resourceVersion='7')
    live['spec'] |= {'added': 1}
    assert copies.update(live, wanted(replicas=1, old=1) | {'status': {'a': 1}}) is None
    patch = copies.update(live, wanted(replicas=2))
    assert patch['spec'] == {'replicas': 2, 'old': None}
    assert (patch['metadata']['uid'], patch['metadata']['resourceVersion']) == ('u', '7')
    assert [copies.is_current(live, wanted(replicas=1, old=old)) for old in (1, 2)] == [True, False]


@pytest.mark.parametrize(
    ('live', 'wanted', 'holds'),
    [
        ([{'a': 1, 'default': 1}], [{'a': 1}], True),
        ([1, 2], [1], False),
        ([1], [2], False),
        ({}, {'a': []}, True),
        ({}, {'a': [1]}, False),
        ({'a': 1}, {'a': 0}, False),
        ('text', {'a': 1}, False),
        ({'a': 1}, 'text', False),
        ([1], 1, False),
    ],
)
def test_a_copy_may_differ_by_defaults_and_by_omitted_empty_values(live, wanted, holds):
    assert copies.contains(live, wanted) == holds


@pytest.mark.parametrize(
    ('found', 'is_local'),
    [
        (in_shop(obj('ConfigMap', 'kube-system')), False),
        (obj('Namespace', 'shop'), False),
        (obj('Namespace', 'kube-system'), True),
        (in_shop(obj('ConfigMap', 'x'), namespace='kube-system'), True),
        (in_shop(obj('ConfigMap', 'kube-root-ca.crt')), True),
        (in_shop(obj('Pod', 'x')), True),
        (in_shop(policy()), True),
        (in_shop(obj('Secret', 'x', type='kubernetes.io/service-account-token')), True),
        (in_shop(deployment(), labels={HUB_LABEL: 'other'}), True),
        (in_shop(deployment(), ownerReferences=[{'controller': True}]), True),
    ],
)
def test_the_hubs_own_objects_are_never_propagated(found, is_local):
    assert policies.is_local(found) == is_local


@pytest.mark.parametrize(
    ('selector', 'precision'),
    [
        ({'name': 'web', 'namespace': 'shop'}, 3),
        ({'name': 'web', 'namespace': 'other'}, 0),
        ({'name': 'other'}, 0),
        ({'labelSelector': {'matchLabels': {'a': '1'}}}, 2),
        ({'labelSelector': {'matchLabels': {'a': '2'}}}, 0),
        ({}, 1),
        ({'apiVersion': 'other/v1'}, 0),
    ],
)
def test_a_name_selects_more_precisely_than_labels_and_those_than_a_kind(selector, precision):
    chosen = policy({'apiVersion': 'apps/v1', 'kind': 'Deployment'} | selector)
    assert policies.precision(chosen, in_shop(deployment(), labels={'a': '1'})) == precision


def test_a_wrong_label_selector_matches_nothing_and_is_reported():
    wrong = {'labelSelector': {'matchExpressions': [{'key': 'a', 'operator': 'Maybe'}]}}
    chosen = policy(WEB | {'name': ''} | wrong, overriders=wrong)
    assert policies.precision(chosen, deployment()) == 0
    [fault] = policies.faults(chosen['spec'])
    assert fault.startswith('a labelSelector matches nothing')


@pytest.mark.parametrize(
    ('found', 'winner', 'applied'),
    [(deployment(), 'own', ['wide', 'own']), (obj('RoleBinding', 'x', RBAC), 'wide', ['wide'])],
)
def test_a_namespaces_policy_wins_except_for_the_kinds_that_confine_it(found, winner, applied):
    kind = {key: found[key] for key in ('apiVersion', 'kind')}
    rules = [{'overriders': {}}, {'targetCluster': on('b'), 'overriders': {}}]
    known = [in_shop(policy(kind, name='own', overrideRules=rules)), policy(kind, name='wide', overrideRules=rules)]
    known.append(policy(kind | {'name': 'other'}, name='unrelated', overrideRules=rules))
    assert name_of(policies.winner(known, in_shop(found))) == winner
    assert [name for name, _ in policies.overriders(known, in_shop(found), obj('MemberCluster', 'a'))] == applied


def test_an_override_policy_without_selectors_applies_to_everything():
    every = obj(
        'ClusterOverridePolicy', 'all', POLICIES.api_version, spec={'overrideRules': [{'overriders': {'a': 1}}]}
    )
    assert [*policies.overriders([every], deployment(), obj('MemberCluster', 'a'))] == [('all', {'a': 1})]


@pytest.mark.parametrize(
    ('live', 'wanted', 'level'),
    [
        ('baseline', 'baseline', ''),
        ('restricted', 'baseline', ''),
        ('privileged', 'baseline', 'baseline'),
        ('baseline', 'typo', 'restricted'),
    ],
)
def test_a_members_namespace_must_be_as_strict_as_the_hubs(live, wanted, level):
    pair = [
        namespaces.portable(obj('Namespace', 'shop', metadata={'labels': {ENFORCE_LABEL: one}}))
        for one in (live, wanted)
    ]
    why = namespaces.weakness(*pair)
    assert f'enforces {live} there, but {level} on the hub' in why if level else why == ''


def copy_of(kind='Deployment', api='apps/v1', replicas=2, **status):
    spec = {} if replicas is None else {'replicas': replicas}
    return obj(kind, 'web', api, metadata={'generation': 3}, spec=spec, status={'observedGeneration': 3, **status})


@pytest.mark.parametrize(
    ('copy', 'health'),
    [
        (copy_of(availableReplicas=2), 'Healthy'),
        (copy_of(availableReplicas=1), 'Unhealthy'),
        (copy_of(availableReplicas=2, observedGeneration=2), 'Unknown'),
        (copy_of(replicas=0, observedGeneration=0), 'Healthy'),
        (copy_of('DaemonSet', replicas=None, numberAvailable=2, desiredNumberScheduled=2), 'Healthy'),
        (copy_of('DaemonSet', replicas=None, numberAvailable=1, desiredNumberScheduled=2), 'Unhealthy'),
        (copy_of('Widget', observedGeneration=0), 'Healthy'),
        (copy_of('Widget', **saying(Ready=False)), 'Unhealthy'),
        (copy_of('Job', 'batch/v1', **saying(Failed=True)), 'Unhealthy'),
    ],
)
def test_a_copy_is_healthy_once_its_present_version_is_available(copy, health):
    assert statuses.health(copy) == health


UP = copy_of(readyReplicas=2, **saying(Available=True))


@pytest.mark.parametrize(
    ('other', 'complete', 'ready', 'is_observed', 'conditions'),
    [
        (UP, True, 4, True, {'Available': 'True'}),
        (UP, False, 4, False, {'Available': 'False'}),
        (copy_of(replicas=0), True, 2, True, {'Available': 'True'}),
        (copy_of(observedGeneration=2), True, 2, False, {'Available': 'False'}),
        (copy_of(**saying(Progressing=False)), True, 2, True, {'Available': 'False', 'Progressing': 'False'}),
    ],
)
def test_a_deployment_is_available_only_if_it_is_in_every_member(*, other, complete, ready, is_observed, conditions):
    status = statuses.gathered(copy_of(**saying(Progressing=False)), [UP, other], NOW, complete=complete)
    assert (status['readyReplicas'], 'observedGeneration' in status) == (ready, is_observed)
    assert [(one['type'], one['status']) for one in status['conditions']] == [*conditions.items()]
    assert status['conditions'][0]['reason'].endswith('Unavailable') == (conditions['Available'] == 'False')


@pytest.mark.parametrize(
    ('kind', 'api', 'first', 'second', 'gathered'),
    [
        ('CronJob', 'batch/v1', {'lastScheduleTime': '1'}, {'lastScheduleTime': '2'}, {'lastScheduleTime': '2'}),
        (
            'HorizontalPodAutoscaler',
            'autoscaling/v2',
            {'currentReplicas': 1},
            {'currentReplicas': 2},
            {'currentReplicas': 3, 'desiredReplicas': 0},
        ),
        (
            'ReplicaSet',
            'apps/v1',
            {'readyReplicas': 1},
            {},
            {'replicas': 0, 'readyReplicas': 1, 'availableReplicas': 0},
        ),
        ('Widget', 'example.com/v1', {'size': 1}, {'size': 2}, {}),
    ],
)
def test_other_kinds_get_the_sums_or_the_latest_times_of_their_copies(*, kind, api, first, second, gathered):
    found = [copy_of(kind, api, **first), copy_of(kind, api, **second)]
    assert statuses.gathered(copy_of(kind, api), found, NOW, complete=False) == gathered


def test_a_job_ends_when_all_copies_have_and_fails_if_one_has():
    def gathered(*found, complete=True, **before):
        return statuses.gathered(copy_of('Job', 'batch/v1', **before), found, NOW, complete=complete)

    done = copy_of('Job', 'batch/v1', succeeded=1, startTime='2', completionTime='5', **saying(Complete=True))
    failed = copy_of('Job', 'batch/v1', failed=1, startTime='1', **saying(Failed=True))
    counts = {'active': 0, 'ready': 0, 'succeeded': 1, 'failed': 0}
    assert gathered(done) == counts | {'startTime': '2', 'completionTime': '5'} | saying(Complete=True)
    assert gathered(done, failed) == counts | {'failed': 1, 'startTime': '1'} | saying(Failed=True)
    assert gathered(done, copy_of('Job', 'batch/v1', active=1)) == counts | {'active': 1, 'startTime': '2'}
    assert gathered(done, complete=False, succeeded=2, startTime='3') == counts | {'succeeded': 2, 'startTime': '3'}
    assert gathered(complete=False, succeeded=1) == counts
    assert not statuses.is_finished(copy_of('Widget', **saying(Complete=True)))


def member(name, ready=True, **metadata):
    condition = {'type': 'Ready', 'status': str(ready), 'lastTransitionTime': '2025-01-01T00:00:00Z'}
    return obj('MemberCluster', name, metadata=metadata, spec={}, status={'conditions': [condition]})


def decided(before, *, to='b', replicas=2, is_up=False, a=None, **spec):
    records = {'a': a or member('a'), 'b': member('b')}
    chosen = policy(placement=weighted(**{to: 1}), **spec)
    template = in_shop(deployment(replicas, pod_spec(serviceAccountName='robot')))
    return bindings.decide(template, chosen, before, records, NOW, room=lambda name: 9, is_up=lambda *_: is_up)


ON_A = {'replicas': 2, 'clusters': [{'name': 'a', 'replicas': 2}]}


@pytest.mark.parametrize(
    ('before', 'change', 'running', 'again_s'),
    [
        (ON_A, {}, {'a': 2, 'b': 2}, 300),
        (ON_A | {'evictAt': '2026-01-01T00:00:10Z'}, {}, {'a': 2, 'b': 2}, 10),
        (ON_A | {'evictAt': '2026-01-01T00:00:00Z'}, {}, {'b': 2}, None),
        (ON_A, {'is_up': True}, {'b': 2}, None),
        (ON_A, {'replicas': 1}, {'b': 1}, None),
        (ON_A, {'a': member('a', False)}, {'b': 2}, None),
        (ON_A, {'to': 'a'}, {'a': 2}, None),
        (ON_A, {'to': 'typo'}, {'a': 2}, 30),
        (ON_A, {'to': 'typo', 'a': member('a', deletionTimestamp='2025-01-01T00:00:00Z')}, {}, 30),
    ],
)
def test_replicas_leave_a_ready_member_once_they_run_elsewhere_or_after_five_minutes(
    *, before, change, running, again_s
):
    decision = decided(before, **change)
    assert (bindings.running(decision.spec), decision.again_s) == (running, again_s or float('inf'))
    assert decision.scheduled[:2] == ((False, 'NoClusterFit') if again_s == 30 else (True, 'Success'))


def test_dependencies_follow_a_template_only_on_request():
    assert 'dependencies' not in decided({}).spec
    decision = decided({}, propagateDeps=True)
    assert (decision.spec['dependencies'], decision.scheduled[2]) == (['serviceaccounts/shop/robot'], 'placed on b (2)')
    ingress = in_shop(obj('Ingress', 'web', spec={'tls': [{'secretName': 'key'}, {}]}))
    assert bindings.dependencies(ingress) == ['secrets/shop/key']


def test_a_frozen_placement_keeps_its_shares_and_ends_a_move():
    moving = decided(ON_A).spec | {'requiredIn': [{'name': 'a'}]}
    assert bindings.running(moving) == {'a': 2, 'b': 2}
    assert bindings.running(bindings.frozen(moving, {'a': member('a'), 'b': member('b')})) == {'b': 2}


@pytest.mark.parametrize('path', ['/spec/missing/image', '/spec/images/1/image', '/spec/images/first/image'])
def test_an_image_override_is_refused_if_its_path_leads_nowhere(path):
    thing = {'apiVersion': 'a.test/v1', 'kind': 'Thing', 'metadata': {}, 'spec': {'images': [{'image': 'web:1'}]}}
    rule = {'predicate': {'path': path}, 'component': 'Tag', 'operator': 'replace', 'value': '2'}
    with pytest.raises(PatchError, match=f'there is no image at {path}'):
        override(thing, {'imageOverrider': [rule]})
