"""Which pod's `fsGroup` a `local` volume gets."""

import asyncio
from types import SimpleNamespace

import pytest

from kcore.contracts.localvolumes import STORE_KEY
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS
from knode.pods.paths import PodPaths
from knode.pods.volumes.manager import Volumes
from knode.pods.volumes.types import groups
from tests.support.knode.pods.volumes.fixtures import mounted


class Node:
    """A node whose claims all lead to one directory. It records each group that the directory is given."""

    def __init__(self, env, directory, annotations):
        self.states = []
        self.groups = []
        self.events = []
        spec = {'claimRef': {'uid': 'u'}, 'local': {'path': str(directory)}, 'capacity': {'storage': '1'}}
        self.volume = {'metadata': {'name': 'pv', 'annotations': annotations}, 'spec': spec}
        self.host = SimpleNamespace(
            env=env,
            objects=SimpleNamespace(read=self.read, follow=lambda *_: None),
            states=lambda: self.states,
            emit=lambda pod, level, reason, text: self.events.append(reason),
            node=lambda: None,
            node_root=None,
            volume_view=None,
            root=None,
            store=None,
            holders=None,
            is_paced=False,
        )

    async def read(self, resource, name, namespace):
        status = {'phase': 'Bound', 'capacity': {'storage': '1'}}
        claim = {'metadata': {'name': name, 'uid': 'u'}, 'spec': {'volumeName': 'pv'}, 'status': status}
        return claim if resource == PERSISTENTVOLUMECLAIMS else self.volume

    async def perform(self, call, fds):
        await asyncio.sleep(0)
        self.groups.append(call[2])
        return [{}]


@pytest.fixture(params=[{}, {STORE_KEY: 's'}], ids=['hand-made', 'provisioned'])
def node(request, env, tmp_path, monkeypatch):
    made = Node(env, tmp_path, request.param)
    monkeypatch.setattr(groups, 'run_operations', made.perform)
    return made


@pytest.fixture
def start(node, make_pod, make_state):
    async def start(group, claim='c', *, is_used=True):
        volumes = [{'name': 'v', 'persistentVolumeClaim': {'claimName': claim}}]
        pod = make_pod(volumes=volumes, securityContext={'fsGroup': group})
        state = make_state(mounted(pod) if is_used else pod)
        state.paths = PodPaths(state.paths.root / str(len(node.states)))
        node.states.append(state)
        await Volumes(node.host, state).set_up(pod)

    return start


async def test_a_volume_keeps_its_group_until_the_pods_that_have_it_have_ended(node, start):
    await asyncio.gather(start(1000), start(1000), start(2000), start(3000, 'same directory'))
    assert node.groups == [1000]
    assert node.events == ['AlreadyMountedVolume'] * 2
    for state in node.states:
        state.reported = {'phase': 'Succeeded'}
    await start(2000)
    assert node.groups == [1000, 2000]


async def test_a_pod_that_does_not_mount_its_volume_neither_changes_nor_keeps_the_group(node, start):
    await start(1000, is_used=False)
    await start(2000)
    assert node.groups == [2000]


async def test_a_directory_with_the_mount_option_ro_keeps_its_group(node, start):
    node.volume['spec']['mountOptions'] = ['ro']
    await start(1000)
    assert node.groups == []


@pytest.mark.parametrize(
    ('source', 'link', 'is_shared'),
    [
        pytest.param({'hostPath': {}}, '.', False, id='no claim'),
        pytest.param({'persistentVolumeClaim': {'claimName': 'other'}}, 'pods', False, id='another directory'),
        pytest.param({'persistentVolumeClaim': {'claimName': 'other'}}, None, False, id='another disk'),
        pytest.param({'persistentVolumeClaim': {'claimName': 'c'}}, None, True, id='the same disk'),
    ],
)
async def test_only_a_claim_of_the_same_directory_or_disk_keeps_the_group(
    node, start, make_pod, make_state, tmp_path, *, source, link, is_shared
):
    other = make_state(mounted(make_pod(volumes=[{'name': 'v', **source}])))
    other.paths.volumes.mkdir(parents=True)
    if link:
        (other.paths.volumes / 'v').symlink_to(tmp_path / link)
    else:
        (other.paths.volumes / 'v').mkdir()
    node.states.append(other)
    await start(1000)
    assert (node.groups, node.events) == (([], ['AlreadyMountedVolume']) if is_shared else ([1000], []))


async def test_a_pod_that_has_not_mounted_the_claim_yet_does_not_keep_its_group(node, start, make_pod, make_state):
    volumes = [{'name': 'v', 'persistentVolumeClaim': {'claimName': 'c'}}]
    node.states.append(make_state(mounted(make_pod(volumes=volumes))))
    await start(1000)
    assert node.groups == [1000]
