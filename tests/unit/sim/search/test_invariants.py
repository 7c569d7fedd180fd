"""Each invariant of the search finds a made-up violation, and accepts the nearest history without one."""

import pytest

from tests.support.sim.search import invariants
from tests.support.sim.search.convergence import unfinished
from tests.support.sim.search.history import MANAGER, USER, Change, History, Run
from tests.support.sim.search.invariants import CLAIMS, VOLUMES

TERMINATING = {'deletionTimestamp': '2026-01-01T00:00:00Z'}
MOUNT = {'nodeName': 'node-1', 'volumes': [{'name': 'data', 'persistentVolumeClaim': {'claimName': 'data'}}]}
ENDED = {'conditions': [{'type': 'Complete', 'lastTransitionTime': '2026-01-01T00:00:00Z'}]}
ACCOUNT = {'kubernetes.io/service-account.name': 'robot', 'kubernetes.io/service-account.uid': 'robot'}
CLUSTER_WIDE = VOLUMES, 'nodes', 'namespaces', 'localvolumes'


class MadeUp:
    """A history with one change a second. An object's uid is its name, unless it is given."""

    def __init__(self):
        self.history = History()
        self.now = 0.0

    def _commit(self, plural, name, new, by, after_s=1.0):
        self.now += after_s
        old = self.history.objects[plural].get(name if plural in CLUSTER_WIDE else f'default/{name}', {})
        change = Change(plural, old, new, MANAGER if by else USER, by, self.now, self.now)
        self.history.add(change)
        return invariants.judge_change(self.history, change)

    def put(self, plural, name, spec=None, status=None, *, by='', **metadata):
        metadata = {'name': name, 'uid': name, 'namespace': '' if plural in CLUSTER_WIDE else 'default'} | metadata
        return self._commit(plural, name, {'metadata': metadata, 'spec': spec or {}, 'status': status or {}}, by)

    def remove(self, plural, name, *, by='', after_s=1.0):
        return self._commit(plural, name, {}, by, after_s)

    def start(self, uid, node='node-1', *, address=None, agent_since=0.0):
        run = Run(self.history.last(uid), node, agent_since, address or uid)
        found = invariants.judge_run(self.history, run)
        self.history.runs.append(run)
        return found


@pytest.fixture
def made():
    return MadeUp()


def volume(policy):
    claim = {'namespace': 'default', 'name': 'data', 'uid': 'data'}
    return {'persistentVolumeReclaimPolicy': policy, 'claimRef': claim}


def owner(name, kind='ConfigMap'):
    return [{'uid': name, 'kind': kind, 'controller': True}]


def test_a_volume_is_not_released_while_its_claim_exists(made):
    made.put(CLAIMS, 'data')
    found = made.put(VOLUMES, 'disk', volume('Delete'), {'phase': 'Released'}, by='binder')
    assert found == ['released volume: the claim of disk exists']
    made.remove(CLAIMS, 'data')
    made.put(CLAIMS, 'data', uid='successor')
    assert made.remove(VOLUMES, 'disk', by='provisioner') == []


@pytest.mark.parametrize(('bound_to', 'violations'), [('disk', 1), ('another', 0)])
def test_only_a_surplus_volume_of_a_bound_claim_may_be_released(made, bound_to, violations):
    made.put(CLAIMS, 'data', {'volumeName': bound_to})
    notes = {'pv.kubernetes.io/provisioned-by': 'example.com/disks'}
    found = made.put(VOLUMES, 'disk', volume('Delete'), {'phase': 'Released'}, by='binder', annotations=notes)
    assert len(found) == violations


@pytest.mark.parametrize(
    ('after_s', 'expected'), [(1, ['released volume: disk is deleted against its policy']), (0.001, [])]
)
def test_a_policy_counts_unless_it_was_set_after_the_last_possible_read(made, after_s, expected):
    made.put(VOLUMES, 'disk', volume('Delete'))
    made.put(VOLUMES, 'disk', volume('Retain'))
    assert made.remove(VOLUMES, 'disk', by='provisioner', after_s=after_s) == expected


def test_the_files_of_a_retained_or_claimed_volume_are_not_deleted(made):
    made.put(CLAIMS, 'data')
    made.put(VOLUMES, 'disk', volume('Retain'))
    found = made.put('localvolumes', 'disk', {'deleted': True}, by='provisioner')
    assert found == ['erased data: the policy of disk is Retain', 'erased data: the claim of disk exists']


def test_a_volume_is_not_recycled_under_a_running_pod(made):
    made.put(VOLUMES, 'disk', volume('Recycle'))
    made.put('pods', 'writer', MOUNT | {'restartPolicy': 'Always'})
    order = {'recycle': '/disk', 'owner': 'disk'}
    assert made.put('localvolumes', 'early', order, by='recycler') == []
    made.start('writer')
    assert made.put('localvolumes', 'late', order, by='recycler') == ['erased data: writer runs on disk']


def test_the_collector_spares_what_has_a_live_owner_or_none_or_is_orphaned(made):
    made.put('configmaps', 'parent')
    made.put('secrets', 'free')
    for name in ('owned', 'orphan'):
        made.put('secrets', name, ownerReferences=owner('parent'))
    assert made.remove('secrets', 'free', by='gc') == ['collected object: secrets/free has no owner']
    assert made.remove('secrets', 'owned', by='gc') == ['collected object: secrets/owned has a live owner']
    made.put('configmaps', 'parent', finalizers=['orphan'], **TERMINATING)
    assert made.remove('secrets', 'orphan', by='gc') == ['collected object: secrets/orphan was to be orphaned']


@pytest.mark.parametrize(
    ('replicas', 'policy', 'expected'),
    [
        (1, 'Delete', ['claim of ordinal: the ordinal of data-db-0 is wanted']),
        (0, 'Retain', ['claim of ordinal: data-db-0 is to be retained']),
        (0, 'Delete', []),
    ],
)
def test_a_claim_goes_with_its_pod_only_as_the_statefulset_says(made, replicas, policy, expected):
    made.put(
        'statefulsets', 'db', {'replicas': replicas, 'persistentVolumeClaimRetentionPolicy': {'whenScaled': policy}}
    )
    made.put('pods', 'db-0')
    made.put(CLAIMS, 'data-db-0', ownerReferences=owner('db-0'))
    made.remove('pods', 'db-0', by='statefulset')
    assert made.remove(CLAIMS, 'data-db-0', by='gc') == expected


def test_a_retained_claim_does_not_go_with_its_statefulset(made):
    spec = {'persistentVolumeClaimRetentionPolicy': {'whenDeleted': 'Retain'}}
    made.put('statefulsets', 'db', spec, {'observedGeneration': 2}, generation=2)
    made.put(CLAIMS, 'data-db-0', ownerReferences=owner('db'))
    made.remove('statefulsets', 'db')
    assert made.remove(CLAIMS, 'data-db-0', by='gc') == ['claim of ordinal: data-db-0 is to be retained']


def test_what_is_in_use_keeps_its_protection(made):
    made.put(CLAIMS, 'data', {'volumeName': 'disk'}, {'phase': 'Bound'}, finalizers=['kubernetes.io/pvc-protection'])
    made.put(VOLUMES, 'disk', volume('Retain'), {'phase': 'Bound'}, finalizers=['kubernetes.io/pv-protection'])
    made.put('resourceclaims', 'gpu', status={'reservedFor': [{'uid': 'writer'}]})
    made.put('pods', 'writer', MOUNT)
    assert made.put(VOLUMES, 'disk', by='protection') == ['lifted protection: disk is bound']
    assert made.remove(CLAIMS, 'data', by='protection') == ['lifted protection: writer uses data']
    assert made.put('resourceclaims', 'gpu', by='release') == ['lifted protection: writer uses gpu']


def test_a_namespace_is_emptied_only_when_it_terminates_and_goes_only_when_it_is_empty(made):
    made.put('namespaces', 'default', {'finalizers': ['kubernetes']})
    for name in 'abc':
        made.put('secrets', name)
    assert made.remove('secrets', 'a', by='namespace') == [
        'emptied namespace: secrets/a is deleted from a live namespace'
    ]
    made.put('namespaces', 'default', {'finalizers': ['kubernetes']}, **TERMINATING)
    assert made.remove('secrets', 'b', by='namespace') == []
    assert made.remove('namespaces', 'default', by='namespace') == ['emptied namespace: secrets/c is left in default']


@pytest.mark.parametrize(('ttl_s', 'expected'), [(1, []), (60, ['expired job: task has time to live'])])
def test_a_job_is_deleted_only_after_its_time_to_live(made, ttl_s, expected):
    made.put('jobs', 'task', {'ttlSecondsAfterFinished': ttl_s}, ENDED)
    assert made.remove('jobs', 'task', by='job') == expected


def test_the_token_of_an_account_that_exists_is_not_deleted(made):
    made.put('serviceaccounts', 'robot')
    made.put('secrets', 'token', annotations=ACCOUNT)
    assert made.remove('secrets', 'token', by='serviceaccount-token') == ['revoked token: the account of token exists']


def test_a_pod_is_evicted_only_for_a_taint_of_its_lifetime_and_collected_only_without_a_node(made):
    made.put('nodes', 'node-1', {'taints': [{'key': 'maintenance', 'effect': 'NoExecute'}]})
    made.put('pods', 'old', MOUNT)
    made.put('nodes', 'node-1')
    for name in ('new', 'other'):
        made.put('pods', name, MOUNT)
    assert made.remove('pods', 'old', by='tainteviction') == []
    assert made.remove('pods', 'new', by='tainteviction') == ['evicted pod: node-1 had no taint while new lived']
    assert made.remove('pods', 'other', by='podgc') == ['evicted pod: other is collected from node-1, which exists']


@pytest.mark.parametrize(
    ('plural', 'spec', 'status', 'held'),
    [
        ('nodes', {'podCIDR': '10.0.0.0/24'}, {}, '10.0.0.0/24'),
        ('services', {'clusterIP': '10.96.0.9'}, {}, '10.96.0.9'),
        ('services', {'ports': [{'nodePort': 30_001}]}, {}, '30001'),
        (CLAIMS, {'volumeName': 'disk'}, {'phase': 'Bound'}, 'disk'),
        ('resourceclaims', {}, {'allocation': {'devices': {'results': [{'pool': 'p', 'device': 'gpu'}]}}}, 'p/gpu'),
    ],
)
def test_nothing_has_two_holders(made, plural, spec, status, held):
    assert made.put(plural, 'a', spec, status) == []
    assert made.put(plural, 'b', spec, status) == [f'unique holder: a and b have {held}']


def test_an_acknowledged_deletion_has_an_effect(made):
    made.put('secrets', 'a')
    assert invariants.judge_deletion(made.history, 'a') == ['acknowledged deletion: a stays']
    made.put('secrets', 'a', **TERMINATING)
    assert invariants.judge_deletion(made.history, 'a') == []


@pytest.mark.parametrize(('since', 'expected'), [(1.5, []), (3, ['deleted pod: node-1 starts web'])])
def test_an_agent_does_not_start_a_pod_that_was_deleted_before_it_began(made, since, expected):
    made.put('pods', 'web', {'restartPolicy': 'Always'})
    made.remove('pods', 'web')
    assert made.start('web', agent_since=since) == expected


def test_a_container_that_must_not_restart_runs_once(made):
    made.put('pods', 'task', {'restartPolicy': 'Never'})
    assert made.start('task', address='first') == []
    assert made.start('task', address='second') == ['single run: task runs again']


@pytest.mark.parametrize(
    ('by', 'expected'), [('podgc', ['single ordinal: db-0 runs on node-1 and on node-2']), ('', [])]
)
def test_an_ordinal_runs_once_unless_the_user_has_forced_its_deletion(made, by, expected):
    made.put('pods', 'db-0', {'restartPolicy': 'Always'}, ownerReferences=owner('db', 'StatefulSet'))
    made.start('db-0')
    made.remove('pods', 'db-0', by=by)
    made.put('pods', 'db-0', {'restartPolicy': 'Always'}, ownerReferences=owner('db', 'StatefulSet'), uid='next')
    assert made.start('next', 'node-2') == expected


def test_two_running_pods_do_not_have_one_address(made):
    for name in 'ab':
        made.put('pods', name, {'restartPolicy': 'Always'})
    assert made.start('a', address='10.0.0.2') == []
    assert made.start('b', address='10.0.0.2') == ['single address: a and b have 10.0.0.2']


def test_a_cluster_with_work_left_has_not_converged(made):
    made.put('nodes', 'node-1', status={'conditions': [{'type': 'Ready', 'status': 'True'}]})
    made.put('pods', 'gone', {'restartPolicy': 'Always'})
    made.start('gone')
    assert unfinished(made.history) == []
    made.remove('pods', 'gone')
    made.put('secrets', 'stuck', **TERMINATING)
    made.put('secrets', 'garbage', ownerReferences=owner('gone'))
    made.put(VOLUMES, 'disk', volume('Retain'), {'phase': 'Bound'})
    made.put('deployments', 'api', {'replicas': 1, 'template': {'spec': {'containers': [{'image': 'app'}]}}})
    made.put('jobs', 'task')
    made.put('services', 'web', {'selector': {'app': 'web'}})
    made.put('pods', 'web', status={'conditions': [{'type': 'Ready', 'status': 'True'}]}, labels={'app': 'web'})
    assert unfinished(made.history) == [
        'secrets/stuck is terminating',
        'secrets/garbage has outlived its owners',
        'disk is bound to no claim',
        'deployments/api is not rolled out',
        'jobs/task has not ended',
        'a container of gone has outlived its pod',
        'services/web has the wrong endpoints',
    ]
