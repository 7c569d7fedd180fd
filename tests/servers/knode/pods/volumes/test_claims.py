"""What a node does for a CSI claim after its start and instead of it: expansion, and the limit of attachments."""

import asyncio
from types import SimpleNamespace

import pytest

from kcore import protobuf
from kcore.contracts.csi import attachment_name
from kcore.meta.gvk import (
    CSIDRIVERS,
    CSINODES,
    NODES,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    SECRETS,
    VOLUMEATTACHMENTS,
)
from kcore.tasks import start_detached, stop
from knode.node.errors import VolumeError
from knode.pods.csi import protocol
from knode.pods.csi.errors import CsiError
from knode.pods.csi.protocol import EXPAND_VOLUME, STAGE_UNSTAGE, encode
from knode.pods.csi.volumes import CsiVolumes
from knode.pods.memory_volumes import MemoryVolumes
from knode.pods.objects import ApiObjects
from knode.pods.volumes.expansion import NOT_REQUIRED
from knode.pods.volumes.manager import Volumes
from kubeling.testing import Cluster

pytestmark = pytest.mark.kubeling
PENDING = {'type': 'FileSystemResizePending', 'status': 'True'}


class Node:
    """A node with the driver `d`, and a pod that has the claim `c` of 1Mi."""

    def __init__(self, cluster, state, data_dir):
        self.cluster = cluster
        self.client = cluster.client
        self.state = state
        self.events = []
        self.expansions = []
        self.refusal = ''
        self.capabilities = [STAGE_UNSTAGE, EXPAND_VOLUME]
        self.volumes_max = 8
        root = SimpleNamespace(used=asyncio.Event())
        self.csi = CsiVolumes(SimpleNamespace(name='n', data_dir=data_dir), self.client, root)
        host = SimpleNamespace(
            env=self.client.env,
            objects=ApiObjects(self.client),
            csi=self.csi,
            node_root=root,
            volume_view=None,
            root=None,
            node=lambda: None,
            node_name='n',
            sync_frequency_s=60.0,
            is_paced=False,
            memory=MemoryVolumes(),
            emit=lambda obj, level, reason, text: self.events.append((obj['metadata']['name'], reason)),
        )
        self.volumes = Volumes(host, state)
        self.refresher = None

    async def call(self, root, endpoint, method, request, timeout_s):
        method = method.rpartition('/')[2]
        if method == 'NodeExpandVolume':
            self.expansions.append(protobuf.by_number(request))
            if self.refusal:
                raise CsiError(self.refusal, 'no')
        answers = {
            'GetInfo': ((1, 'CSIPlugin'), (2, 'd'), (4, '1.0.0')),
            'NodeGetInfo': ((1, 'id'), (2, self.volumes_max)),
            'NodeGetCapabilities': [(1, encode((1, encode((1, number))))) for number in self.capabilities],
        }
        return encode(*answers.get(method, ()))

    async def bind(self, access='ReadWriteOnce', annotations=None):
        await self.client.create(NODES, {'metadata': {'name': 'n'}})
        await self.csi.plugins._sync([('d.sock', 1, 1)])
        await self.client.create(SECRETS, {'metadata': {'name': 'key', 'namespace': 'default'}, 'data': {'k': 'dg=='}})
        claim = {
            'metadata': {'name': 'c', 'namespace': 'default', 'annotations': annotations},
            'spec': {'accessModes': [access], 'resources': {'requests': {'storage': '2Mi'}}, 'volumeName': 'pv'},
        }
        uid = (await self.client.create(PERSISTENTVOLUMECLAIMS, claim))['metadata']['uid']
        await self.report(phase='Bound', capacity={'storage': '1Mi'})
        volume = {
            'accessModes': [access],
            'capacity': {'storage': '1Mi'},
            'claimRef': {'name': 'c', 'namespace': 'default', 'uid': uid},
            'csi': {'driver': 'd', 'volumeHandle': 'h', 'nodeExpandSecretRef': {'name': 'key', 'namespace': 'default'}},
        }
        await self.client.create(PERSISTENTVOLUMES, {'metadata': {'name': 'pv'}, 'spec': volume})

    async def run(self, *arguments):
        """Take the pod over from an earlier agent."""
        await self.bind(*arguments)
        self.volumes.path('v').mkdir(parents=True)
        self.volumes.resume()
        self.refresher = start_detached('refresh', self.volumes.keep_fresh())
        await self.cluster.clock.advance(1)

    async def report(self, **status):
        await self.client.patch(PERSISTENTVOLUMECLAIMS, 'c', {'status': status}, 'default', subresource='status')

    async def resize(self, size='2Mi', **status):
        """Do what a resizer does, wait for three syncs of the pod, and return the claim's status."""
        await self.client.patch(PERSISTENTVOLUMES, 'pv', {'spec': {'capacity': {'storage': size}}})
        await self.report(**status)
        await self.cluster.clock.advance(200)
        return (await self.client.get(PERSISTENTVOLUMECLAIMS, 'c', 'default'))['status']


def waiting(size='2Mi'):
    """The status of a claim whose resizer waits for the node."""
    steps = {'storage': 'NodeResizePending'}
    return {'allocatedResources': {'storage': size}, 'allocatedResourceStatuses': steps, 'conditions': [PENDING]}


@pytest.fixture
async def node(monkeypatch, tmp_path, make_pod, make_state):
    container = {'name': 'c', 'image': 'x', 'volumeMounts': [{'name': 'v', 'mountPath': '/v'}]}
    pod = make_pod(containers=[container], volumes=[{'name': 'v', 'persistentVolumeClaim': {'claimName': 'c'}}])
    pod['metadata'] |= {'name': 'p', 'namespace': 'default'}
    async with Cluster(kubernetes='1.36', nodes=0, controllers=()) as cluster:
        made = Node(cluster, make_state(pod), tmp_path)
        monkeypatch.setattr(protocol, 'call', made.call)
        yield made
        if made.refresher:
            await stop(made.refresher)


@pytest.mark.parametrize('reported', [waiting(), {'conditions': [PENDING]}], ids=['with steps', 'older resizer'])
async def test_a_volume_that_has_grown_is_expanded_once_while_its_pod_runs(node, reported):
    await node.run()
    assert not node.expansions
    status = await node.resize(**reported)
    assert status['capacity'] == {'storage': '2Mi'}
    assert not status.keys() & {'conditions', 'allocatedResourceStatuses'}
    [request] = node.expansions
    assert (request[1], request[3], request[6]) == (b'h', encode((1, 2 << 20)), encode((1, 'k'), (2, 'v')))
    assert request[2].endswith(b'/kubernetes.io~csi/pv/mount')
    assert request[4].endswith(b'/globalmount')
    assert node.events == [('p', 'FileSystemResizeSuccessful'), ('c', 'FileSystemResizeSuccessful')]


@pytest.mark.parametrize(
    ('code', 'size', 'calls', 'step', 'has_error'),
    [
        ('OutOfRange', '2Mi', 1, 'NodeResizeInfeasible', True),
        ('FailedPrecondition', '2Mi', 1, 'NodeResizeInProgress', True),
        ('Internal', '2Mi', 3, 'NodeResizeInProgress', True),
        ('Internal', '3Mi', 2, 'NodeResizeInfeasible', True),  # the user has lowered the request since
        ('Unavailable', '3Mi', 3, 'NodeResizeInProgress', False),
    ],
)
async def test_a_drivers_error_decides_the_claims_status_and_the_retries(node, *, code, size, calls, step, has_error):
    await node.run()
    node.refusal = code
    status = await node.resize(size, **waiting(size))
    assert len(node.expansions) == calls
    assert (status['capacity'], status['allocatedResourceStatuses']) == ({'storage': '1Mi'}, {'storage': step})
    assert ('NodeResizeError' in str(status['conditions'])) is has_error
    assert node.events == ([] if code == 'FailedPrecondition' else [('p', 'VolumeResizeFailed')] * calls)


@pytest.mark.parametrize(
    ('access', 'annotations', 'calls'),
    [('ReadWriteOnce', None, 0), ('ReadWriteMany', None, 1), ('ReadWriteMany', {NOT_REQUIRED: 'true'}, 0)],
)
async def test_only_a_shared_volume_is_expanded_after_its_claim_has_the_new_size(node, access, annotations, calls):
    await node.run(access, annotations)
    await node.resize(capacity={'storage': '2Mi'}, allocatedResources={'storage': '2Mi'})
    assert len(node.expansions) == calls


async def test_a_driver_without_the_capability_is_not_asked(node):
    node.capabilities = []
    await node.run()
    assert (await node.resize(phase='Bound'))['capacity'] == {'storage': '1Mi'}
    assert (node.expansions, node.events) == ([], [])


async def test_a_read_only_volume_is_not_expanded(node):
    node.state.pod['spec']['volumes'][0]['persistentVolumeClaim']['readOnly'] = True
    await node.run()
    assert (await node.resize(**waiting()))['allocatedResourceStatuses'] == {'storage': 'NodeResizePending'}
    assert not node.expansions


async def test_a_pod_fails_after_two_minutes_on_a_node_that_can_attach_no_more(node):
    await node.bind()
    client = node.client
    await client.create(CSIDRIVERS, {'metadata': {'name': 'd'}, 'spec': {'nodeAllocatableUpdatePeriodSeconds': 600}})
    name = attachment_name('d', 'h', 'n')
    spec = {'attacher': 'd', 'nodeName': 'n', 'source': {'persistentVolumeName': 'pv'}}
    await client.create(VOLUMEATTACHMENTS, {'metadata': {'name': name}, 'spec': spec})
    status = {'attached': False, 'attachError': {'message': 'full', 'errorCode': 8}}
    await client.patch(VOLUMEATTACHMENTS, name, {'status': status}, subresource='status')
    node.volumes_max = 3
    failures = []
    for _ in range(2):
        attempt = start_detached('set up', failure_of(node.volumes.set_up(node.state.pod)))
        await node.cluster.clock.advance(120)
        assert 'full' in await attempt
        failures.append(node.state.checkpoint.failure)
    assert failures[0] is None
    assert failures[1].reason == 'VolumeAttachmentLimitExceeded'
    assert (await client.get(CSINODES, 'n'))['spec']['drivers'][0]['allocatable'] == {'count': 3}


async def failure_of(work):
    with pytest.raises(VolumeError) as caught:
        await work
    return str(caught.value)
