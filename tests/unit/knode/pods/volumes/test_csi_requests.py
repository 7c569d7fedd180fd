"""Which calls a CSI driver gets for a pod's volume, and what they carry. The field numbers are those of csi.proto."""

import contextlib
import json
from types import SimpleNamespace

import pytest

from kcore.meta.gvk import CSIDRIVERS, SECRETS, VOLUMEATTACHMENTS
from knode.node.errors import VolumeError
from knode.pods.csi import plan, protocol, volumes
from knode.pods.csi.errors import CsiError
from knode.pods.csi.plugins import Driver
from knode.pods.csi.protocol import STAGE_UNSTAGE, all_of, text_of

TOKENS = 'csi.storage.k8s.io/serviceAccount.tokens'


class Node:
    """A node with the driver `d`. It plays its own client, root directory and driver."""

    def __init__(self, env, directory):
        self.env = env
        self.directory = directory
        self.capabilities = [STAGE_UNSTAGE]
        self.settings = {'volumeLifecycleModes': ['Persistent', 'Ephemeral']}
        self.objects = {
            CSIDRIVERS: {'spec': self.settings},
            SECRETS: {'data': {'key': 'dg=='}},
            VOLUMEATTACHMENTS: {'metadata': {}, 'status': {'attached': True, 'attachmentMetadata': {'lun': '1'}}},
        }
        self.calls = []
        self.refusals = {}
        self.in_use = None
        self.csi = volumes.CsiVolumes(SimpleNamespace(name='n', data_dir=directory), self, self)
        self.csi.plugins = SimpleNamespace(driver=self.driver)

    async def get(self, resource, *_):
        return self.objects[resource]

    async def patch(self, resource, name, change, subresource):
        self.in_use = change['status']['volumesInUse']

    async def create(self, resource, request, subresource, name):
        return {
            'status': {'token': f'{name} {request["spec"]["audiences"]} {request["spec"]["boundObjectRef"]["uid"]}'}
        }

    @contextlib.asynccontextmanager
    async def open(self, path):
        yield SimpleNamespace(pinned=self.directory)

    async def make_directory(self, path):
        return

    remove_directories = make_directory

    async def driver(self, name):
        return Driver(name, 'd.sock', frozenset(self.capabilities))

    async def call(self, root, endpoint, method, request, timeout_s):
        verb = method.rpartition('/Node')[2].removesuffix('Volume')
        self.calls.append((verb, request))
        if verb in self.refusals:
            raise CsiError(self.refusals.pop(verb), 'no')

    @property
    def verbs(self):
        return ' '.join(verb for verb, _ in self.calls)

    async def publish(self, uid='a', mode='Filesystem', **source):
        """Publish a persistent volume of this `volumeMode`, or an inline one for None. Returns the request."""
        (self.directory / 'pods' / uid).mkdir(parents=True)
        pod = {'metadata': {'name': uid, 'namespace': 'shop', 'uid': uid}, 'spec': {'serviceAccountName': 'robot'}}
        source = {'driver': 'd', 'volumeHandle': 'h', **source}
        persistent = mode and {'metadata': {'name': 'pv'}, 'spec': {'csi': source, 'volumeMode': mode}}
        await self.csi.publish(pod, {'name': 'v', 'csi': source}, persistent)
        return self.calls[-1][1]


@pytest.fixture
def node(env, tmp_path, monkeypatch):
    made = Node(env, tmp_path)
    monkeypatch.setattr(protocol, 'call', made.call)
    monkeypatch.setattr(volumes, 'ATTACH_PATIENCE_S', 0.001)
    monkeypatch.setattr(volumes, 'ATTACH_POLL_S', 0.001)
    return made


def map_of(request, number):
    return {text_of(entry, 1): text_of(entry, 2) for entry in all_of(request, number)}


@pytest.mark.parametrize(
    ('mode', 'capabilities', 'verbs'),
    [
        ('Filesystem', [STAGE_UNSTAGE], 'Stage Publish Publish Unpublish Unpublish Unstage'),
        ('Filesystem', [], 'Publish Publish Unpublish Unpublish'),
        (None, [STAGE_UNSTAGE], 'Publish Publish Unpublish Unpublish'),
    ],
)
async def test_two_pods_share_one_staging_of_a_persistent_volume_if_the_driver_stages(node, mode, capabilities, verbs):
    node.capabilities = capabilities
    await node.publish('a', mode)
    request = await node.publish('b', mode)
    assert text_of(request, 3) == (plan.staging_path('d', 'h') if 'Stage' in verbs else '')
    await node.csi.unpublish('a')
    assert (map_of(request, 2), node.in_use) == (({'lun': '1'}, ['kubernetes.io/csi/d^h']) if mode else ({}, None))
    await node.csi.unpublish('b')
    assert (node.verbs, node.in_use) == (verbs, None)


@pytest.mark.parametrize(
    ('verb', 'code', 'verbs'),
    [
        ('Stage', 'InvalidArgument', 'Stage'),
        ('Stage', 'DeadlineExceeded', 'Stage Unstage'),
        ('Publish', 'InvalidArgument', 'Stage Publish Unstage'),
        ('Publish', 'Unavailable', 'Stage Publish Unpublish Unstage'),
    ],
)
async def test_a_step_is_undone_unless_the_driver_has_surely_refused_it(node, verb, code, verbs):
    node.refusals[verb] = code
    with pytest.raises(CsiError):
        await node.publish()
    await node.csi.unpublish('a')
    assert node.verbs == verbs


@pytest.mark.parametrize(
    ('attachment', 'words'),
    [
        ({'metadata': {'deletionTimestamp': '2026-01-01T00:00:00Z'}, 'status': {'attached': True}}, 'no attacher'),
        ({'metadata': {}, 'status': {'attached': False, 'attachError': {'message': 'no slot'}}}, 'no slot'),
    ],
)
async def test_a_driver_is_not_asked_before_the_volume_is_attached(node, attachment, words):
    node.objects[VOLUMEATTACHMENTS] = attachment
    with pytest.raises(VolumeError, match=words):
        await node.publish()
    assert node.verbs == ''


@pytest.mark.parametrize(
    ('settings', 'mode', 'field'),
    [
        ({}, 'Filesystem', None),
        ({'tokenRequests': [{'audience': 'vault'}, {}]}, 'Filesystem', 8),
        ({'tokenRequests': [{'audience': 'vault'}, {}], 'serviceAccountTokenInSecrets': True}, 'Filesystem', 7),
        ({'tokenRequests': [{'audience': 'vault'}, {}]}, 'Block', None),
    ],
)
async def test_a_driver_gets_its_secrets_and_the_tokens_that_it_asks_for(node, settings, mode, field):
    node.settings |= settings
    request = await node.publish(mode=mode, nodePublishSecretRef={'name': 's', 'namespace': 'shop'})
    expected = {7: {'key': 'v'}, 8: {}}
    if field:
        expected[field][TOKENS] = json.dumps({'vault': {'token': "robot ['vault'] a"}, '': {'token': 'robot [] a'}})
    assert {number: map_of(request, number) for number in expected} == expected
