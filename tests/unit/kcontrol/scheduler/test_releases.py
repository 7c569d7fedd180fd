"""What the scheduler does differently from release to release, apart from devices."""

import pytest

from kcontrol.volumes import BIND_COMPLETED
from tests.support.kcontrol.scheduler.fixtures import Bench, make_node, make_pod

TAINTED = make_node('tainted', taints=[{'key': 'k', 'value': 'v', 'effect': 'NoSchedule'}])
CLAIM = [{'persistentVolumeClaim': {'claimName': 'data'}}]
TOO_SMALL = '0/2 nodes are available: 1 Insufficient cpu, 1 node(s) had untolerated taint'
USELESS = 'preemption: 0/2 nodes are available: %sPreemption is not helpful for scheduling.'


@pytest.mark.parametrize(
    ('release', 'spec', 'message'),
    [
        (
            '1.33',
            {'cpu': '5'},
            f'{TOO_SMALL} {{k: v}}. ' + USELESS % '1 No preemption victims found for incoming pod, 1 ',
        ),
        ('1.34', {'cpu': '5'}, f'{TOO_SMALL}(s). no new claims to deallocate, ' + USELESS % '2 '),
        ('1.37', {'cpu': '5'}, f'{TOO_SMALL}(s). ' + USELESS % '2 '),
        ('1.36', {'cpu': '4', 'priority': 1}, f'{TOO_SMALL}(s).'),
        (
            '1.37',
            {'cpu': '4', 'priority': 1},
            f'{TOO_SMALL}(s). preemption: found a potential placement for pod on node n, preempting 1 victims',
        ),
        ('1.34', {'volumes': CLAIM}, '0/2 nodes are available: persistentvolumeclaim "data" not found. not found'),
    ],
)
def test_a_failure_has_the_words_of_its_release(release, spec, message):
    bench = Bench(release=release)
    bench.nodes(make_node('n'), TAINTED)
    bench.pods(make_pod('low', cpu='1', nodeName='n'))
    assert bench.failure(make_pod('p', **spec)).message == message


@pytest.mark.parametrize(
    ('wanted', 'given', 'reason', 'fits'),
    [('1', '3', '', False), ('3', '1', 'Deferred', False), ('3', '1', 'Infeasible', True), ('1', '1', '', True)],
)
def test_a_pod_that_is_resized_as_a_whole_counts_with_the_larger_size(bench, wanted, given, reason, fits):
    conditions = [{'type': 'PodResizePending', 'reason': reason}]
    status = {'resources': {'requests': {'cpu': given}}, 'allocatedResources': {'cpu': given}, 'conditions': conditions}
    bench.nodes(make_node('n'))
    bench.pods(make_pod('resized', cpu='100m', nodeName='n', resources={'requests': {'cpu': wanted}}, status=status))
    bench.pods(make_pod('p', resources={'requests': {'cpu': '2'}}))
    assert bool(bench.run()) == fits


def test_a_pod_waits_for_a_node_that_declares_its_features(bench):
    rules = [{'action': 'RestartAllContainers', 'exitCodes': {'operator': 'In', 'values': [1]}}]
    node = make_node('n')
    bench.nodes(node)
    failure = bench.failure(
        make_pod('p', containers=[{'name': 'c', 'restartPolicy': 'Never', 'restartPolicyRules': rules}])
    )
    assert "1 node(s) didn't match Pod's required features" in failure.message
    bench.nodes({**node, 'status': {**node['status'], 'declaredFeatures': ['RestartAllContainersOnContainerExits']}})
    bench.now += 2
    assert bench.run() == {'p': 'n'}


def with_storage(release, driver, sizes):
    """Nodes with this much free storage, of which `small` is the emptier one, and a claim of 10 bytes."""
    bench = Bench(release=release)
    bench.nodes(*map(make_node, sizes))
    bench.pods(make_pod('load', cpu='200m', nodeName='large'))
    changed = bench.core.storage_changed
    changed('drivers', None, {'metadata': {'name': 'csi'}, 'spec': driver})
    changed(
        'classes', None, {'metadata': {'name': 's'}, 'provisioner': 'csi', 'volumeBindingMode': 'WaitForFirstConsumer'}
    )
    for name, size in sizes.items():
        where = {'matchLabels': {'kubernetes.io/hostname': name}}
        changed(
            'capacities',
            None,
            {'metadata': {'name': name}, 'storageClassName': 's', 'nodeTopology': where, 'capacity': size},
        )
    spec = {'storageClassName': 's', 'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '10'}}}
    bench.core.claim_changed(None, {'metadata': {'namespace': 'default', 'name': 'data', 'uid': 'd'}, 'spec': spec})
    return bench


@pytest.mark.parametrize(
    ('release', 'shape', 'node'),
    [
        ('1.36', '', 'small'),
        ('1.37', '', 'large'),
        ('1.37', '{utilization: 0, score: 0}, {utilization: 100, score: 10}', 'small'),
    ],
)
def test_a_claim_draws_its_pod_to_free_storage_from_1_37_on(release, shape, node):
    bench = with_storage(release, {'storageCapacity': True}, {'small': '20', 'large': '100'})
    bench.configure(f'profiles: [{{pluginConfig: [{{name: VolumeBinding, args: {{shape: [{shape}]}}}}]}}]')
    bench.pods(make_pod('p', volumes=CLAIM))
    assert bench.core.next().pod.node == node


def test_a_driver_can_keep_pods_from_the_nodes_that_lack_it():
    bench = with_storage('', {'preventPodSchedulingIfMissing': True}, {'small': '0', 'large': '0'})
    assert '2 csi CSI driver is not installed on the node' in bench.failure(make_pod('p', volumes=CLAIM)).message
    bench.core.storage_changed(
        'csi_nodes', None, {'metadata': {'name': 'large'}, 'spec': {'drivers': [{'name': 'csi'}]}}
    )
    bench.now += 2
    assert bench.core.next().pod.node == 'large'


@pytest.mark.parametrize(('release', 'node'), [('1.35', 'empty'), ('1.36', 'has')])
def test_the_image_of_a_volume_draws_its_pod_from_1_36_on(release, node):
    bench = Bench(release=release)
    has = make_node('has')
    has['status']['images'] = [{'names': ['model:1'], 'sizeBytes': 10**9}]
    bench.nodes(has, make_node('empty'))
    bench.pods(
        make_pod('load', cpu='200m', nodeName='has'), make_pod('p', volumes=[{'image': {'reference': 'model:1'}}])
    )
    assert bench.run() == {'p': node}


def test_a_read_write_once_pod_claim_is_called_in_use_from_1_34_on():
    bench = Bench(release='1.34')
    bench.nodes(make_node('n'))
    spec = {'accessModes': ['ReadWriteOncePod'], 'volumeName': 'v'}
    metadata = {'namespace': 'default', 'name': 'data', 'annotations': {BIND_COMPLETED: 'yes'}}
    bench.core.claim_changed(None, {'metadata': metadata, 'spec': spec})
    bench.pods(make_pod('holder', volumes=CLAIM, nodeName='n'))
    assert 'access mode already in-use by another pod' in bench.failure(make_pod('p', volumes=CLAIM)).message
