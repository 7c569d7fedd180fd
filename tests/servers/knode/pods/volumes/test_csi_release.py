"""What a CSI driver finds beside its mount points, and when a node asks it to unstage a volume."""

import asyncio
import contextlib
import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from kcore.contracts.csi import attachment_name
from kcore.meta.gvk import CSIDRIVERS, NODES, VOLUMEATTACHMENTS
from kcore.tasks import stop
from knode.node.errors import VolumeError
from knode.pods.csi import plan, protocol
from knode.pods.csi.errors import CsiError
from knode.pods.csi.plugins import Driver, Plugins
from knode.pods.csi.volumes import CsiVolumes
from kubeling.testing import Cluster

pytestmark = pytest.mark.kubeling
PERSISTENT = {'metadata': {'name': 'pv'}, 'spec': {'csi': {'driver': 'd', 'volumeHandle': 'h'}}}


class Root:
    """A node's root directory without a mount namespace."""

    def __init__(self, directory):
        self.directory = directory
        self.used = asyncio.Event()
        self.used.set()

    def outside(self, path):
        return self.directory / path.lstrip('/')

    @contextlib.asynccontextmanager
    async def open(self, path):
        yield SimpleNamespace(pinned=self.outside(path))

    async def make_directory(self, path):
        self.outside(path).mkdir(parents=True, exist_ok=True)

    async def remove_directories(self, paths):
        for path in filter(Path.exists, map(self.outside, paths)):
            path.rmdir()


class Node:
    """A node with the driver `d`, which stages its volumes."""

    def __init__(self, client, directory):
        self.client = client
        self.directory = directory
        self.root = Root(directory / 'root')
        self.methods = []
        self.refusal = ''
        self.start_agent()

    def start_agent(self):
        self.csi = CsiVolumes(SimpleNamespace(name='n', data_dir=self.directory), self.client, self.root)

    async def on_call(self, method):
        """Tests replace this, to act while the driver is being asked."""

    async def driver(self, name):
        return Driver(name, 'd.sock', frozenset([protocol.STAGE_UNSTAGE]))

    async def call(self, root, endpoint, method, request, timeout_s):
        self.methods.append(method.rpartition('/')[2])
        await self.on_call(self.methods[-1])
        if self.refusal:
            raise CsiError(self.refusal, 'no')

    async def publish(self, uid, persistent=PERSISTENT):
        (self.directory / 'pods' / uid).mkdir(parents=True)
        pod = {'metadata': {'name': uid, 'namespace': 'default', 'uid': uid}, 'spec': {}}
        await self.csi.publish(pod, {'name': 'v', 'persistentVolumeClaim': {'claimName': 'c'}}, persistent)
        self.methods.clear()


@pytest.fixture
async def node(monkeypatch, tmp_path):
    async with Cluster(nodes=0, controllers=()) as cluster:
        await cluster.client.create(NODES, {'metadata': {'name': 'n'}})
        await cluster.client.create(CSIDRIVERS, {'metadata': {'name': 'd'}, 'spec': {'attachRequired': False}})
        made = Node(cluster.client, tmp_path)
        monkeypatch.setattr(Plugins, 'driver', made.driver)
        monkeypatch.setattr(protocol, 'call', made.call)
        yield made


async def test_each_mount_point_has_the_kubelets_file_beside_it_until_it_is_released(node):
    def data_beside(path):
        return json.loads(node.root.outside(path).with_name('vol_data.json').read_text())

    await node.publish('a')
    staged = {'driverName': 'd', 'volumeHandle': 'h'}
    assert data_beside(plan.staging_path('d', 'h')) == staged
    assert data_beside(plan.target_path('a', 'pv')) == staged | {
        'attachmentID': attachment_name('d', 'h', 'n'),
        'nodeName': 'n',
        'specVolID': 'pv',
        'volumeLifecycleMode': 'Persistent',
    }
    await node.csi.unpublish('a')
    assert not [*node.root.directory.rglob('vol_data.json')]
    assert not node.root.outside(f'{plan.KUBELET_DIR}/pods/a').exists()


async def test_a_volume_is_unstaged_only_after_it_was_unpublished_with_success(node):
    await node.publish('a')
    node.refusal = 'NotFound'
    with pytest.raises(VolumeError, match='code = NotFound'):
        await node.csi.unpublish('a')
    node.refusal = ''
    await node.csi.unpublish('a')
    assert node.methods == ['NodeUnpublishVolume', 'NodeUnpublishVolume', 'NodeUnstageVolume']


async def test_a_volume_stays_staged_for_a_pod_whose_record_is_damaged(node):
    await node.publish('a')
    [record] = (node.directory / 'csi').iterdir()
    await node.publish('b')
    record.write_text('{')
    node.start_agent()
    await node.csi.unpublish('b')
    assert node.methods == ['NodeUnpublishVolume']


async def test_a_volume_is_unstaged_with_its_last_pod_also_by_a_later_agent(node):
    for uid in 'ab':
        await node.publish(uid)
    node.start_agent()
    await node.csi.unpublish('a')
    assert node.methods == ['NodeUnpublishVolume']
    await node.csi.unpublish('b')
    assert node.methods == ['NodeUnpublishVolume', 'NodeUnpublishVolume', 'NodeUnstageVolume']


@pytest.mark.parametrize(
    ('last_call', 'undone'),
    [('NodeStageVolume', ['NodeUnstageVolume']), ('NodePublishVolume', ['NodeUnpublishVolume', 'NodeUnstageVolume'])],
)
async def test_the_next_agent_undoes_a_call_during_which_its_predecessor_was_killed(node, last_call, undone):
    async def kill(method):
        if method == last_call:
            raise asyncio.CancelledError

    node.on_call = kill
    with pytest.raises(asyncio.CancelledError):
        await node.publish('a')
    node.methods.clear()
    node.start_agent()
    await node.csi.unpublish('a')
    assert node.methods == undone


async def test_only_the_volumes_of_a_pod_whose_directory_is_gone_are_released_unasked(node):
    for uid in 'ab':
        await node.publish(uid)
    (node.directory / 'pods/a').rmdir()
    sweeping = asyncio.ensure_future(node.csi.run())
    await asyncio.sleep(10)  # virtual time
    await stop(sweeping)
    assert node.methods == ['NodeUnpublishVolume']
    assert [len(node.csi.of_pod(uid)) for uid in 'ab'] == [0, 1]


async def test_files_that_a_driver_has_left_at_its_mount_points_stay(node):
    await node.publish('a')
    files = [node.root.outside(path) / 'data' for path in (plan.target_path('a', 'pv'), plan.staging_path('d', 'h'))]
    for file in files:
        file.parent.mkdir(exist_ok=True)
        file.touch()
    await node.csi.unpublish('a')
    assert [file for file in files if file.exists()] == files
    assert not node.csi.of_pod('a')


async def test_an_attached_volume_is_in_use_from_before_its_staging_until_its_unstaging_has_succeeded(node):
    async def in_use():
        return bool((await node.client.get(NODES, 'n'))['status'].get('volumesInUse'))

    async def on_call(method):
        reported.append(await in_use())
        node.refusal = 'Internal' if len(reported) == 4 else ''  # the first unstaging

    await node.client.delete(CSIDRIVERS, 'd')  # a driver without this object attaches its volumes
    name = attachment_name('d', 'h', 'n')
    spec = {'attacher': 'd', 'nodeName': 'n', 'source': {'persistentVolumeName': 'pv'}}
    await node.client.create(VOLUMEATTACHMENTS, {'metadata': {'name': name}, 'spec': spec})
    await node.client.patch(VOLUMEATTACHMENTS, name, {'status': {'attached': True}}, subresource='status')
    reported = []
    node.on_call = on_call
    await node.publish('a')
    with pytest.raises(VolumeError):
        await node.csi.unpublish('a')
    await node.csi.unpublish('a')
    assert reported == [True] * 5
    assert not await in_use()


async def test_a_new_agent_releases_a_block_volume_at_the_paths_of_a_block_volume(node):
    await node.publish('a', PERSISTENT | {'spec': PERSISTENT['spec'] | {'volumeMode': 'Block'}})
    assert not [*node.root.directory.rglob('vol_data.json')]
    node.start_agent()
    [use] = node.csi.of_pod('a')
    assert (use.target, use.staging) == (f'{plan.DEVICES}/publish/pv/a', f'{plan.DEVICES}/staging/pv')
    await node.csi.unpublish('a')
    assert node.methods == ['NodeUnpublishVolume', 'NodeUnstageVolume']
    assert [*node.root.outside(plan.DEVICES).glob('*/*')] == []


async def test_the_volumes_in_use_are_reported_again_when_the_store_may_have_gone_back(node):
    sweeping = asyncio.ensure_future(node.csi.run())
    await asyncio.sleep(10)  # virtual time
    await node.client.patch(NODES, 'n', {'status': {'volumesInUse': ['of-the-image']}}, subresource='status')
    node.csi.report_again()
    await asyncio.sleep(10)
    await stop(sweeping)
    assert 'volumesInUse' not in (await node.client.get(NODES, 'n'))['status']


async def test_the_draft_of_a_record_that_a_killed_agent_has_left_keeps_no_volume_in_use(node):
    await node.publish('a')
    [record] = (node.directory / 'csi').iterdir()
    record.copy(record.with_name(f'.{record.name}.1.tmp'))
    await node.publish('b')
    await node.csi.unpublish('a')
    node.start_agent()
    assert [len(node.csi.of_pod(uid)) for uid in 'ab'] == [0, 1]
