"""Pods go where their data is, or can be; their claims are bound before they are."""

from functools import partial

import pytest

from kcontrol.scheduler.core import Bind, BindVolumes, Failure
from kcontrol.scheduler.nodeinfo import REGION, ZONE
from kcontrol.volumes import BIND_COMPLETED, SELECTED_NODE, claim_ref
from tests.support.kcontrol.scheduler.fixtures import in_the_words_of_1_33

UNHELPFUL = 'preemption: 0/2 nodes are available: 2 Preemption is not helpful for scheduling.'


def storage(name: str, provisioner: str = 'kubernetes.io/no-provisioner', **more) -> dict:
    lazy = {'volumeBindingMode': 'WaitForFirstConsumer'}
    return {'metadata': {'name': name}, 'provisioner': provisioner, **lazy, **more}


def claim(name: str, size: str = '1Gi', *, volume: str = '', class_: str = 'local', **meta) -> dict:
    spec = {'resources': {'requests': {'storage': size}}, 'accessModes': ['ReadWriteOnce'], 'storageClassName': class_}
    bound = {'annotations': {BIND_COMPLETED: 'yes'}} if volume else {}
    meta = {'name': name, 'namespace': 'default', 'uid': f'uid-{name}', 'resourceVersion': '7', **bound, **meta}
    phase = 'Bound' if volume else 'Pending'
    return {'metadata': meta, 'spec': spec | ({'volumeName': volume} if volume else {}), 'status': {'phase': phase}}


def volume(name: str, node: str = '', size: str = '1Gi', *, of: dict | None = None, class_: str = 'local') -> dict:
    spec = {'capacity': {'storage': size}, 'accessModes': ['ReadWriteOnce'], 'storageClassName': class_}
    if node:
        rule = {'key': 'kubernetes.io/hostname', 'operator': 'In', 'values': [node]}
        spec['nodeAffinity'] = {'required': {'nodeSelectorTerms': [{'matchExpressions': [rule]}]}}
    if of is not None:
        spec['claimRef'] = claim_ref(of)
    return {'metadata': {'name': name, 'resourceVersion': '3'}, 'spec': spec, 'status': {'phase': 'Available'}}


def uses(*claims: str) -> list[dict]:
    return [{'name': name, 'persistentVolumeClaim': {'claimName': name}} for name in claims]


@pytest.fixture
def world(bench, node):
    """Two nodes, a class of local volumes; `add` and `drop` are what the informers say."""
    bench.nodes(node('a'), node('b'))
    bench.core.storage_changed('classes', None, storage('local'))

    def add(*objs: dict) -> None:
        for obj in objs:
            kind = (
                bench.core.claim_changed
                if 'namespace' in obj['metadata']
                else partial(bench.core.storage_changed, 'volumes')
            )
            kind(None, obj)

    bench.add = add
    return bench


@pytest.mark.parametrize(
    ('given', 'text'),
    [
        ([], 'persistentvolumeclaim "c" not found'),
        ([claim('c', class_='')], 'pod has unbound immediate PersistentVolumeClaims'),
        ([claim('c', deletionTimestamp='2026-01-01T00:00:00Z')], 'persistentvolumeclaim "c" is being deleted'),
        (
            [{**claim('c', volume='v'), 'status': {'phase': 'Lost'}}],
            'persistentvolumeclaim "c" bound to non-existent persistentvolume "v"',
        ),
    ],
)
@in_the_words_of_1_33
def test_a_claim_problem_that_affects_all_nodes_is_reported_without_node_counts(world, pod, given, text):
    world.add(*given)
    message = world.failure(pod('p', volumes=uses('c'))).message
    assert message == f'0/2 nodes are available: {text}. {UNHELPFUL}'


def test_a_pod_with_an_ephemeral_volume_waits_for_its_own_claim(world, pod):
    wanted = pod('p', volumes=[{'name': 'v', 'ephemeral': {'volumeClaimTemplate': {}}}])
    text = 'waiting for ephemeral volume controller to create the persistentvolumeclaim "p-v"'
    assert text in world.failure(wanted).message
    world.add(claim('p-v', volume='v'), volume('v'))
    world.now += 20
    assert 'PVC default/p-v was not created for pod default/p (pod is not owner)' in world.core.next().message
    world.add(claim('p-v', volume='v', ownerReferences=[{'uid': 'uid-p', 'controller': True, 'kind': 'Pod'}]))
    world.now += 20
    assert world.run() in ({'p': 'a'}, {'p': 'b'})


@pytest.mark.parametrize(
    ('volumes', 'text'),
    [
        ([volume('v', 'nowhere')], "2 node(s) didn't match PersistentVolume's node affinity"),
        ([], '2 node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)'),
    ],
)
def test_a_bound_volume_must_exist_and_be_reachable_from_the_node(world, pod, volumes, text):
    world.add(claim('c', volume='v'), *volumes)
    assert world.failure(pod('p', volumes=uses('c'))).message == f'0/2 nodes are available: {text}. {UNHELPFUL}'
    world.add(volume('v', 'b'))
    world.now += 2
    assert world.run() == {'p': 'b'}


def test_a_claim_gets_the_smallest_free_volume_of_the_node_before_the_pod_is_bound(world, pod):
    world.add(claim('c'), volume('large', 'a', '9Gi'), volume('small', 'a', '2Gi'), volume('tiny', 'b', '1Mi'))
    world.pods(pod('p', volumes=uses('c')))
    asked = world.core.next()
    assert isinstance(asked, BindVolumes)
    assert (asked.pod.node, [(v['metadata']['name'], c['metadata']['name']) for v, c in asked.choice.bind]) == (
        'a',
        [('small', 'c')],
    )
    world.core.volumes_written(asked.pod)
    assert world.core.next() is None
    world.add(claim('c', volume='small'))
    bind = world.core.next()
    assert isinstance(bind, Bind)
    assert (bind.pod.name, bind.pod.node) == ('p', 'a')


def test_two_claims_of_a_pod_and_two_pods_never_get_one_volume(world, pod):
    world.add(claim('big', '2Gi'), claim('small'), volume('v2', 'a', '2Gi'), volume('v1', 'a'))
    world.pods(pod('p', volumes=uses('big', 'small')))
    pairs = {(v['metadata']['name'], c['metadata']['name']) for v, c in world.core.next().choice.bind}
    assert pairs == {('v2', 'big'), ('v1', 'small')}
    world.add(claim('late'))
    text = "2 node(s) didn't find available persistent volumes to bind"
    late = world.failure(pod('q', volumes=uses('late')))
    assert late.message == f'0/2 nodes are available: {text}. {UNHELPFUL}'


def test_pods_that_share_a_claim_go_to_the_node_chosen_first(world, pod):
    world.add(claim('c'), volume('on-a', 'a'), volume('on-b', 'b'))
    world.pods(pod('p', volumes=uses('c')), pod('q', volumes=uses('c')))
    first = world.core.next()
    second = world.core.next()
    assert first.choice == second.choice


def test_a_volume_is_provisioned_for_the_chosen_node_and_another_node_is_found_if_that_fails(world, pod):
    topology = [{'matchLabelExpressions': [{'key': 'kubernetes.io/hostname', 'values': ['b']}]}]
    world.core.storage_changed('classes', None, storage('made', 'example.com/p', allowedTopologies=topology))
    asked = claim('c', class_='made')
    world.add(asked)
    world.pods(pod('p', volumes=uses('c')))
    chosen = world.core.next()
    assert ([c['metadata']['name'] for c in chosen.choice.provision], chosen.choice.node) == (['c'], 'b')
    world.core.volumes_written(chosen.pod)
    marked = claim('c', class_='made', annotations={SELECTED_NODE: 'b'})
    world.core.claim_changed(asked, marked)
    assert world.core.next() is None
    world.core.claim_changed(marked, asked)
    failed = world.core.next()
    assert isinstance(failed, Failure)
    assert failed.message == 'binding volumes: provisioning failed for PVC "c"'
    world.now += 2
    assert isinstance(world.core.next(), BindVolumes)


def test_a_pod_can_only_go_to_the_node_already_selected_for_its_claim(world, pod):
    world.core.storage_changed('classes', None, storage('made', 'example.com/p'))
    world.add(claim('c', class_='made', annotations={SELECTED_NODE: 'b'}))
    world.pods(pod('p', volumes=uses('c')))
    assert world.core.next().pod.node == 'b'


def test_a_node_is_rejected_if_its_driver_reports_too_little_capacity(world, pod):
    world.core.storage_changed('classes', None, storage('made', 'example.com/p'))
    world.core.storage_changed(
        'drivers', None, {'metadata': {'name': 'example.com/p'}, 'spec': {'storageCapacity': True}}
    )
    world.add(claim('c', '2Gi', class_='made'))
    text = '2 node(s) did not have enough free storage'
    assert world.failure(pod('p', volumes=uses('c'))).message == f'0/2 nodes are available: {text}. {UNHELPFUL}'
    for number, (where, size) in enumerate((('a', '1Gi'), ('b', '2Gi'))):
        world.core.storage_changed(
            'capacities',
            None,
            {
                'metadata': {'name': f'c{number}', 'namespace': 'csi'},
                'storageClassName': 'made',
                'capacity': size,
                'nodeTopology': {'matchLabels': {'kubernetes.io/hostname': where}},
            },
        )
    world.now += 2
    assert world.core.next().pod.node == 'b'


def test_a_volume_binding_that_does_not_complete_in_time_is_given_up(world, pod):
    world.add(claim('c'), volume('v', 'a'))
    world.pods(pod('p', volumes=uses('c')))
    asked = world.core.next()
    world.core.volumes_written(asked.pod)
    assert world.core.idle_s() == 600
    world.now += 600
    assert world.core.next().message == 'binding volumes: context deadline exceeded'
    world.now += 2
    assert world.core.next().choice == asked.choice


def test_a_pod_deleted_during_volume_binding_leaves_its_volume_to_others(world, pod):
    world.add(claim('c'), claim('d'), volume('v', 'a'))
    gone = pod('p', volumes=uses('c'))
    world.pods(gone)
    asked = world.core.next()
    world.core.pod_changed(gone, None)
    world.core.volumes_written(asked.pod)
    world.add(claim('c', volume='other'))
    world.pods(pod('q', volumes=uses('d')))
    assert [v['metadata']['name'] for v, _ in world.core.next().choice.bind] == ['v']
    assert world.core.next() is None


@pytest.mark.parametrize(
    ('of_volume', 'of_node', 'fits'),
    [
        ({ZONE: 'x__y'}, {ZONE: 'y'}, True),
        ({ZONE: 'x'}, {ZONE: 'y'}, False),
        ({ZONE: 'x'}, {}, True),
        ({ZONE: 'x'}, {REGION: 'r'}, False),
        ({'failure-domain.beta.kubernetes.io/zone': 'x'}, {ZONE: 'x'}, True),
    ],
)
def test_a_volume_is_reached_only_from_its_zones(bench, node, pod, *, of_volume, of_node, fits):
    bench.nodes(node('a', labels=of_node))
    bench.core.storage_changed('volumes', None, volume('v') | {'metadata': {'name': 'v', 'labels': of_volume}})
    bench.core.claim_changed(None, claim('c', volume='v'))
    bench.pods(pod('p', volumes=uses('c')))
    assert bool(bench.run()) == fits


def test_a_node_takes_as_many_volumes_as_its_driver_allows(world, pod):
    for name, count in (('a', 2), ('b', 0)):
        drivers = [{'name': 'd', 'allocatable': {'count': count}}]
        world.core.storage_changed('csi_nodes', None, {'metadata': {'name': name}, 'spec': {'drivers': drivers}})
    for name in 'xyz':
        world.add(claim(name, volume=name), volume(name) | {'spec': {'csi': {'driver': 'd', 'volumeHandle': name}}})
    attached = {'metadata': {'name': 'z'}, 'spec': {'nodeName': 'a', 'source': {'persistentVolumeName': 'z'}}}
    world.core.storage_changed('attachments', None, attached)
    world.pods(pod('first', volumes=uses('x')), pod('sharing', volumes=uses('x')))
    assert world.run() == {'first': 'a', 'sharing': 'a'}
    assert '2 node(s) exceed max volume count' in world.failure(pod('p', volumes=uses('y'))).message
    world.core.storage_changed('attachments', attached, None)
    world.now += 20
    assert world.run() == {'p': 'a'}


@in_the_words_of_1_33
def test_a_read_write_once_pod_claim_admits_one_pod_which_can_be_preempted(world, pod):
    single = claim('c', volume='v')
    single['spec']['accessModes'] = ['ReadWriteOncePod']
    world.add(single, volume('v'))
    world.pods(pod('holder', volumes=uses('c'), nodeName='b'), pod('other', nodeName='a'))
    assert '2 node has pod using PersistentVolumeClaim' in world.failure(pod('p', volumes=uses('c'))).message
    assert [v.name for v in world.failure(pod('urgent', volumes=uses('c'), priority=9)).victims] == ['holder']


@pytest.mark.parametrize(('iqn', 'read_only', 'fits'), [('x', True, True), ('x', False, False), ('y', False, True)])
def test_only_read_only_pods_share_an_inline_disk(verdict, node, pod, *, iqn, read_only, fits):
    present = pod('q', nodeName='a', volumes=[{'name': 'v', 'iscsi': {'iqn': 'x', 'readOnly': True}}])
    wanted = pod('p', volumes=[{'name': 'v', 'iscsi': {'iqn': iqn, 'readOnly': read_only}}])
    assert verdict(wanted, node('a'), [present]) == (() if fits else ('node(s) had no available disk',))


def test_a_profile_without_volume_binding_binds_a_pod_and_none_of_its_claims(world, pod):
    world.configure('profiles: [{plugins: {multiPoint: {disabled: [{name: VolumeBinding}]}}}]')
    world.add(claim('c'), volume('v'))
    world.pods(pod('p', volumes=uses('c')))
    assert isinstance(world.core.next(), Bind)
