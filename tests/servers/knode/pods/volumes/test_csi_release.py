"""What a CSI driver finds beside its mount points, and when a node asks it to unstage a volume."""

from __future__ import annotations

import contextlib
import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from kcore.contracts.csi import attachment_name
from kcore.meta.gvk import CSIDRIVERS, NODES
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

    async def driver(self, name):
        return Driver(name, 'd.sock', frozenset([protocol.STAGE_UNSTAGE]))

    async def call(self, root, endpoint, method, request, timeout_s):
        self.methods.append(method.rpartition('/')[2])
        if self.refusal:
            raise CsiError(self.refusal, 'no')

    async def publish(self, uid):
        (self.directory / 'pods' / uid).mkdir(parents=True)
        pod = {'metadata': {'name': uid, 'namespace': 'default', 'uid': uid}, 'spec': {}}
        await self.csi.publish(pod, {'name': 'v', 'persistentVolumeClaim': {'claimName': 'c'}}, PERSISTENT)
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
    assert not node.root.outside(f'{plan.KUBELET}/pods/a').exists()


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
