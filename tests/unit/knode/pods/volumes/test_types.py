"""What each type of volume makes of its source, and which sources it refuses."""

import errno
import os
import stat
from pathlib import Path
from types import SimpleNamespace

import pytest

from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS
from kcore.network import pem
from knode.localvolumes.disks import Disk
from knode.logs.directory import LogDirectory
from knode.node.errors import VolumeError
from knode.node.linux.userns import UserIdMode
from knode.pods.environment import Downward
from knode.pods.memory_volumes import MemoryVolumes
from knode.pods.volumes import held, local, mount_options, sharing
from knode.pods.volumes.manager import Volumes
from knode.pods.volumes.types import host_path
from knode.runtime.driver import Capabilities
from tests.support.knode.pods.volumes.fixtures import Objects, content

CLAIM = {'persistentVolumeClaim': {'claimName': 'c'}}
ROOT = Capabilities(isolates_fs=True, ids=UserIdMode.ROOT)
TRACED = Capabilities(ids=UserIdMode.TRACED)


def trust_bundle(name, signer, certificates, **labels):
    spec = {'signerName': signer, 'trustBundle': pem.certificates(certificates)}
    return {'metadata': {'name': name, 'labels': labels}, 'spec': spec}


class Api(Objects):
    """Two ConfigMaps, a claim that is bound to `persistent`, and a trust bundle of each of the signers `s` and `t`."""

    persistent = None

    async def read(self, resource, name, namespace):
        if resource == PERSISTENTVOLUMECLAIMS:
            status = {'phase': 'Bound', 'capacity': {'storage': '1'}}
            return {'metadata': {'name': name, 'uid': 'u'}, 'spec': {'volumeName': 'pv'}, 'status': status}
        return self.persistent if name == 'pv' else await super().read(resource, name, namespace)

    async def read_all(self, resource):
        return [trust_bundle('b', 's', [b'x', b'x'], a='1'), trust_bundle('c', 't', [b'y'], a='1')]


@pytest.fixture
def set_up(env, make_pod, make_state):
    async def set_up(source, *, persistent=None, notes=None, use=None, can=None, **node):
        """Set up the volume `v`, and return its pod's state. use: the container's fields, in place of a mount."""
        api = Api(one={'k': '1', 'l': '2'})
        spec = {'claimRef': {'uid': 'u'}, 'capacity': {'storage': '1'}, **(persistent or {})}
        api.persistent = {'metadata': {'name': 'pv', 'annotations': notes}, 'spec': spec}
        lacking = ('csi', 'node_root', 'volume_view', 'root', 'store', 'holders', 'log_directory')
        services = dict.fromkeys(lacking) | node
        host = SimpleNamespace(
            env=env, objects=api, memory=MemoryVolumes(), is_paced=False, states=tuple, node=dict, **services
        )
        host.downward = lambda address: Downward((), (), 'n1')
        host.emit = lambda *event: None
        container = {'name': 'c', **({'volumeMounts': [{'name': 'v', 'mountPath': '/v'}]} if use is None else use)}
        state = make_state(make_pod(containers=[container], volumes=[{'name': 'v', **source}]), can=can)
        await Volumes(host, state).set_up(state.pod)
        return state

    return set_up


async def outcome(setting_up, show=Path.readlink):
    """What the volume shows, or the error of its set-up."""
    try:
        return show((await setting_up).paths.volumes / 'v')
    except VolumeError as e:
        return str(e).removeprefix('MountVolume.SetUp failed for volume "v" : ')


ITEMS = [{'key': 'k', 'path': 'a'}, {'key': 'none', 'path': 'b'}]
BUNDLE = {'f': pem.certificates([b'x'])}


@pytest.mark.parametrize(
    ('source', 'expected'),
    [
        ({'configMap': {'name': 'one'}}, {'k': '1', 'l': '2'}),
        ({'configMap': {'name': 'one', 'items': ITEMS[:1]}}, {'a': '1'}),
        ({'configMap': {'name': 'one', 'items': ITEMS, 'optional': True}}, {'a': '1'}),
        ({'configMap': {'name': 'one', 'items': ITEMS}}, 'configmap references non-existent config key: none'),
        ({'secret': {'name': 'none', 'optional': True}}, {}),
        ({'secret': {'name': 'none'}}, 'secret "none" not found'),
        ({'clusterTrustBundle': {'path': 'f', 'name': 'b'}}, BUNDLE),
        ({'clusterTrustBundle': {'path': 'f', 'name': 'x'}}, 'ClusterTrustBundle "x" not found'),
        ({'clusterTrustBundle': {'path': 'f', 'name': 'x', 'optional': True}}, {'f': ''}),
        ({'clusterTrustBundle': {'path': 'f', 'signerName': 's', 'labelSelector': {}}}, BUNDLE),
        (
            {'clusterTrustBundle': {'path': 'f', 'signerName': 's', 'labelSelector': {'matchLabels': {'a': '1'}}}},
            BUNDLE,
        ),
        (
            {'clusterTrustBundle': {'path': 'f', 'signerName': 's', 'labelSelector': {'matchLabels': {'a': '2'}}}},
            'combination of signerName and labelSelector matched zero ClusterTrustBundles',
        ),
        ({'clusterTrustBundle': {'path': 'f', 'signerName': 's', 'optional': True}}, {'f': ''}),
    ],
)
async def test_a_missing_object_or_key_fails_a_volume_unless_it_is_optional(set_up, source, expected):
    assert await outcome(set_up({'projected': {'sources': [source]}}), content) == expected


@pytest.mark.parametrize(
    ('kind', 'present', 'result'),
    [
        ('', None, 'directory'),
        ('', 'file', 'file'),
        ('DirectoryOrCreate', None, 'directory'),
        ('DirectoryOrCreate', 'file', 'is not a directory'),
        ('Directory', 'directory', 'directory'),
        ('Directory', None, 'is not a directory'),
        ('FileOrCreate', None, 'file'),
        ('FileOrCreate', 'directory', 'is not a file'),
        ('File', None, 'is not a file'),
        ('Socket', 'file', 'is not a socket file'),
        ('CharDevice', 'file', 'is not a character device'),
        ('BlockDevice', 'file', 'is not a block device'),
    ],
)
async def test_a_host_path_is_checked_or_created_by_its_type(set_up, tmp_path, kind, present, result):
    path = tmp_path / 'path'
    if present:
        {'file': path.touch, 'directory': path.mkdir}[present]()
    found = await outcome(set_up({'hostPath': {'path': str(path), 'type': kind}}))
    if result.startswith('is not'):
        assert found == f'hostPath type check failed: {path} {result}'
    else:
        assert (found, found.is_dir(), found.is_file()) == (path, result == 'directory', result == 'file')


@pytest.mark.parametrize(
    ('code', 'kind', 'read_only', 'exists', 'words'),
    [
        (errno.EACCES, '', True, False, '/.empty'),
        (errno.EACCES, '', False, False, 'Prepare it there'),
        (errno.EACCES, '', True, True, 'Prepare it there'),
        (errno.EROFS, 'DirectoryOrCreate', True, False, 'Prepare it there'),
        (errno.ENOSPC, '', True, False, 'space left on device'),
    ],
)
async def test_a_host_path_that_the_agent_may_not_create_is_empty_for_a_reader(
    set_up, tmp_path, monkeypatch, *, code, kind, read_only, exists, words
):
    def refuse(*_):
        raise OSError(code, os.strerror(code))

    monkeypatch.setattr(host_path, 'of_machine', refuse)
    use = {'volumeMounts': [{'name': 'v', 'mountPath': '/v', 'readOnly': read_only}, {'name': 'w', 'mountPath': '/w'}]}
    source = {'hostPath': {'path': str(tmp_path if exists else tmp_path / 'missing'), 'type': kind}}
    found = str(await outcome(set_up(source, use=use)))
    assert words in found
    assert ('Prepare it there' in found) == (words == 'Prepare it there')


async def test_a_simulated_machine_has_every_host_path_and_any_node_has_its_own_logs(set_up, tmp_path):
    assert await outcome(set_up({'hostPath': {'path': '/a', 'type': 'Socket'}}, root=tmp_path)) == tmp_path / 'a'
    node = {'log_directory': LogDirectory(tmp_path), 'root': None}
    (tmp_path / 'pods/file').touch()
    assert await outcome(set_up({'hostPath': {'path': '/var/log/pods/file'}}, **node)) == tmp_path / 'pods/file'
    assert 'is not a directory' in await outcome(set_up({'hostPath': {'path': '/var/log/pods/x'}}, **node))
    assert await outcome(set_up({'hostPath': {'path': str(tmp_path)}}, **node)) == tmp_path


DEVICE = {'volumeDevices': [{'name': 'v', 'devicePath': '/dev/v'}]}


@pytest.mark.parametrize(
    ('path', 'mode', 'use', 'words'),
    [
        ('.', 'Filesystem', None, ''),
        ('file', 'Filesystem', None, 'only directory and block device are supported'),
        ('missing', 'Filesystem', None, 'of persistent volume "pv" does not exist on this node'),
        ('.', 'Block', DEVICE, 'is not a block device, which volumeMode Block needs'),
        ('.', 'Block', None, 'has volumeMode Block, but is specified in volumeMounts'),
        ('.', 'Filesystem', DEVICE, 'has volumeMode Filesystem, but is specified in volumeDevices'),
    ],
)
async def test_a_local_volume_must_be_what_its_mode_and_its_use_say(set_up, tmp_path, *, path, mode, use, words):
    (tmp_path / 'file').touch()
    found = await outcome(
        set_up(CLAIM, persistent={'local': {'path': str(tmp_path / path)}, 'volumeMode': mode}, use=use)
    )
    assert found.endswith(words) if words else found == tmp_path


@pytest.mark.parametrize(
    ('persistent', 'given', 'words'),
    [
        ({'iscsi': {}}, {}, 'only hostPath, local, nfs and csi are supported'),
        ({'hostPath': {}, 'volumeMode': 'Block'}, {'use': DEVICE}, 'a hostPath cannot have volumeMode Block'),
        ({'csi': {}}, {}, 'CSI drivers need --pod-network private'),
        ({'csi': {}}, {'can': TRACED}, 'its traced containers cannot mount'),
    ],
)
async def test_a_persistent_volume_that_the_node_cannot_mount_says_why(set_up, persistent, given, words):
    assert words in await outcome(set_up(CLAIM, persistent=persistent, **given))


@pytest.mark.parametrize(
    ('text', 'use', 'groups'),
    [('5', None, (5,)), ('5', {}, ()), ('2147483647', None, (2147483647,)), ('2147483648', None, ()), ('-1', None, ())],
)
async def test_a_persistent_volume_gives_its_group_to_a_pod_that_uses_it(set_up, tmp_path, text, use, groups):
    persistent = {'hostPath': {'path': str(tmp_path)}}
    state = await set_up(CLAIM, persistent=persistent, notes={'pv.beta.kubernetes.io/gid': text}, use=use)
    assert (state.checkpoint.volume_groups, state.unsaved) == (groups, bool(groups))


@pytest.mark.parametrize(
    ('can', 'mode', 'minor', 'words'),
    [
        (ROOT, stat.S_IFBLK, 1, ''),
        (ROOT, stat.S_IFBLK, 2, 'is not the block device 8:1'),
        (ROOT, stat.S_IFCHR, 1, 'is not the block device 8:1'),
        (Capabilities(isolates_fs=True, ids=UserIdMode.RANGE), stat.S_IFBLK, 1, 'only an agent that runs as root'),
        (Capabilities(ids=UserIdMode.ROOT), stat.S_IFBLK, 1, 'only an agent that runs as root'),
    ],
)
def test_root_mounts_a_disk_by_the_machines_name_of_that_very_device(
    make_state, monkeypatch, *, can, mode, minor, words
):
    machine = SimpleNamespace(major=os.major, minor=os.minor, path=os.path)
    machine.readlink = {'/sys/dev/block/8:1': '../../devices/block/cciss!c0'}.__getitem__
    machine.stat = {'/dev/cciss/c0': SimpleNamespace(st_mode=mode, st_rdev=os.makedev(8, minor))}.__getitem__
    monkeypatch.setattr(local, 'os', machine)

    def disk(**source):
        persistent = {'spec': {'local': {'path': '/disks/a', **source}, 'mountOptions': ['noatime']}}
        return local.disk_of(make_state(can=can), persistent, SimpleNamespace(st_rdev=os.makedev(8, 1)), read_only=True)

    if words:
        with pytest.raises(VolumeError, match=words):
            disk()
    else:
        assert disk() == Disk('/dev/cciss/c0', 'ext4', ('noatime',), True)
        assert disk(fsType='xfs').fs_type == 'xfs'


def test_a_sandbox_holds_secrets_in_memory_on_mount_points_that_begin_empty(make_pod, make_state, tmp_path):
    volumes = [{'name': name, name: {}} for name in ('secret', 'projected', 'configMap', 'emptyDir')]
    state = make_state(make_pod(volumes=volumes), can=ROOT)
    (state.paths.volumes / 'secret/old').mkdir(parents=True)
    (state.paths.volumes / 'projected').symlink_to(tmp_path)
    host = SimpleNamespace(memory=MemoryVolumes())
    points = held.mount_points(host, state)
    assert {Path(path).name: size for path, size in points.items()} == {
        '.memory': 0,
        '.shared-memory': 64 << 20,
        'secret': 0,
        'projected': 0,
    }
    assert [os.listdir(path) for path in points] == [[]] * 4
    assert held.mount_points(SimpleNamespace(memory=MemoryVolumes(declined=True)), state) == {}
    assert held.mount_points(host, make_state(state.pod, can=TRACED)) == {}
    (state.paths.volumes / 'secret/written').touch()
    held.remove_mount_points(state)
    assert os.listdir(state.paths.volumes) == ['secret']


def test_a_volume_is_lost_when_its_directory_in_the_machines_memory_is_gone(make_pod, make_state, tmp_path):
    sources = {'gone': {'emptyDir': {'medium': 'Memory'}}, 'there': {'secret': {}}, 'host': {'hostPath': {}}}
    volumes = [{'name': name, **source} for name, source in sources.items()]
    state = make_state(make_pod(volumes=[*volumes, {'name': 'unmade', 'secret': {}}]))
    state.paths.volumes.mkdir(parents=True)
    (tmp_path / 'there').mkdir()
    for name in sources:
        (state.paths.volumes / name).symlink_to(tmp_path / name)
    assert held.lost_volumes(state) == {'gone'}


def test_a_sandbox_shares_only_the_volumes_whose_mounts_propagate(make_pod, make_state):
    modes = {'both': 'Bidirectional', 'node': 'Bidirectional', 'in': 'HostToContainer'}
    mounts = [{'name': name, 'mountPropagation': mode} for name, mode in modes.items()]
    pod = make_pod(containers=[{'name': 'c', 'volumeMounts': mounts}], volumes=[{'name': name} for name in modes])
    state = make_state(pod, can=ROOT)
    host = SimpleNamespace(
        machine_programs='refuse',
        node_root=SimpleNamespace(namespace=9, inside=lambda path: '/a' if path.name == 'node' else ''),
    )
    assert sharing.shared(host, state) == [str(state.paths.volumes / 'both')]
    assert sharing.shared(host, make_state(pod, can=TRACED)) == []
    others = [make_state(make_pod(volumes=[{'name': 'v', kind: {}}])) for kind in ('emptyDir', 'csi')]
    assert [sharing.node_namespace(host, one) for one in (state, *others)] == [9, -1, 9]
    assert sharing.node_namespace(SimpleNamespace(node_root=None), others[1]) == -1


def test_a_mount_point_that_is_a_link_or_missing_is_not_removed(make_pod, make_state, tmp_path):
    state = make_state(make_pod(volumes=[{'name': name, 'secret': {}} for name in ('link', 'missing')]))
    state.paths.volumes.mkdir(parents=True)
    (tmp_path / 'empty').mkdir()
    (state.paths.volumes / 'link').symlink_to(tmp_path / 'empty')
    held.remove_mount_points(state)
    assert (state.paths.volumes / 'link').is_dir()


@pytest.mark.parametrize(
    ('can', 'ignored'), [(ROOT, 'noatime'), (TRACED, 'noatime, nosuid'), (Capabilities(), 'noatime, nosuid, ro')]
)
def test_a_node_names_the_mount_options_that_its_sandbox_does_not_apply(env, make_state, can, ignored):
    texts = []
    host = SimpleNamespace(env=env, emit=lambda pod, level, reason, text: texts.append(text))
    mount_options.keep(host, make_state(can=can), 'v', {'ro', 'nosuid', 'noatime', 'discard'})
    assert texts == [f'This node does not apply these mountOptions of volume "v": {ignored}']


@pytest.mark.parametrize('kind', ['File', 'Directory'])
async def test_a_path_in_the_nodes_logs_must_have_its_type(set_up, tmp_path, kind):
    logs = SimpleNamespace(root=tmp_path)
    (tmp_path / 'pods').mkdir(exist_ok=True)
    (tmp_path / 'pods' / 'file').touch()
    found = await outcome(set_up({'hostPath': {'path': '/var/log/pods/file', 'type': kind}}, log_directory=logs))
    refusal = 'hostPath type check failed: /var/log/pods/file is not a directory'
    assert found == (tmp_path / 'pods' / 'file' if kind == 'File' else refusal)
