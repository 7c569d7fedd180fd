"""The mounts that a container gets: of its volumes, of its devices, and those that the node adds."""

import asyncio
import errno
import os
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from knode.images.catalogue import stand_in
from knode.logs.directory import LogDirectory
from knode.node.config import NodeConfig
from knode.runtime.driver import Mount
from knode.runtime.node_root import NodeRoot
from knode.runtime.traced_root import TracedNodeRoot
from tests.support.knode.pods.starting import BARE, IMAGE, PROGRAM, ROOT, SIMULATED, TRACED

EMPTY = {'emptyDir': {}}
SECRET = {'secret': {'secretName': 's'}}
CLAIM = {'persistentVolumeClaim': {'claimName': 'data'}}
HOST = {'hostPath': {'path': '/data'}}


@pytest.fixture
def volume_path(tmp_path):
    path = tmp_path / 'pods/u1/volumes/my-v'
    path.parent.mkdir(parents=True)
    return path


@pytest.fixture
def make_root(env, tmp_path):
    def make_root(kind, *mounts):
        """The root directory of a private node. mounts: as `--mount` takes them."""
        config = NodeConfig(
            name='n', kubeconfig='/dev/null', data_dir=tmp_path / 'node', pod_network='private', node_mounts=mounts
        )
        return kind(config, env, ask=None, machine_id='1', logs=tmp_path / 'logs')

    return make_root


@pytest.fixture
def mounting(start):
    def mounting(volume, mount=None, *, container=None, pod=None, **more):
        """Start a container that has the volume `my-v` at /m."""
        mounts = [{'name': 'my-v', 'mountPath': '/m', **(mount or {})}]
        spec = {'volumes': [{'name': 'my-v', **volume}], **(pod or {})}
        return start({'volumeMounts': mounts, **(container or {})}, pod=spec, **more)

    return mounting


@pytest.mark.parametrize(
    ('volume', 'mount', 'expected'),
    [
        (EMPTY, {}, {}),
        (CLAIM, {'mountPropagation': 'None', 'recursiveReadOnly': 'Disabled'}, {}),
        (EMPTY, {'readOnly': True}, {'read_only': True}),
        *(({kind: {}}, {'readOnly': False}, {'read_only': True}) for kind in ('secret', 'configMap', 'downwardAPI')),
        ({'persistentVolumeClaim': {'claimName': 'data', 'readOnly': True}}, {}, {'read_only': True}),
        ({'csi': {'readOnly': True}}, {}, {'read_only': True}),
        (HOST, {'readOnly': True, 'recursiveReadOnly': 'Enabled'}, {'read_only': True, 'recursive': True}),
        (HOST, {'readOnly': True, 'recursiveReadOnly': 'IfPossible'}, {'read_only': True, 'recursive': True}),
        (HOST, {'mountPropagation': 'HostToContainer'}, {'propagation': 'HostToContainer'}),
        (EMPTY, {'mountPropagation': 'Bidirectional'}, {'propagation': 'Bidirectional'}),
        (EMPTY, {'subPath': 'a/b'}, {'sub_path': 'a/b'}),
    ],
)
async def test_a_volume_is_mounted_as_the_pod_asks(mounting, volume_path, volume, mount, expected):
    started = await mounting(volume, mount)
    assert started.mounts['/m'] == Mount(str(volume_path), '/m', **expected)
    assert started.remarks == []


@pytest.mark.parametrize(
    ('can', 'volume', 'mount', 'words'),
    [
        (ROOT, EMPTY, {'name': 'other'}, 'volumeMount other not found'),
        (ROOT, HOST, {'mountPropagation': 'Bidirectional'}, 'would change the mounts of the machine'),
        (TRACED, EMPTY, {'mountPropagation': 'Bidirectional'}, 'a traced container cannot mount'),
        (BARE, EMPTY, {'mountPropagation': 'Bidirectional'}, 'this node mounts nothing'),
        (BARE, EMPTY, {'recursiveReadOnly': 'Enabled'}, 'this node mounts nothing'),
    ],
)
async def test_a_mount_that_the_node_cannot_make_is_refused(mounting, *, can, volume, mount, words):
    refusal = (await mounting(volume, mount, can=can)).refusal
    assert refusal.startswith('CreateContainerConfigError')
    assert words in refusal


@pytest.mark.parametrize('mount', [{'mountPropagation': 'Bidirectional'}, {'recursiveReadOnly': 'Enabled'}])
async def test_a_simulated_node_makes_every_kind_of_mount(mounting, mount):
    assert '/m' in (await mounting(HOST, mount, can=SIMULATED)).mounts


@pytest.mark.parametrize('name', ['HOSTNAME', 'POD_IP', 'PATH', 'OF_IMAGE'])
async def test_a_sub_path_expression_sees_only_the_variables_that_the_pod_gives(mounting, name):
    mount = {'subPathExpr': f'logs/$({name})'}
    image = replace(IMAGE, env={'OF_IMAGE': 'x'})
    assert (
        await mounting(EMPTY, mount, image=image)
    ).refusal == f'CreateContainerConfigError: missing value for {name}'
    declared = {'env': [{'name': name, 'valueFrom': {'fieldRef': {'fieldPath': 'metadata.name'}}}]}
    assert (await mounting(EMPTY, mount, image=image, container=declared)).mounts['/m'].sub_path == 'logs/p'


@pytest.mark.parametrize('can', [ROOT, SIMULATED])
async def test_a_missing_sub_path_is_created_but_never_outside_its_volume(mounting, volume_path, tmp_path, can):
    await mounting(EMPTY, {'subPath': 'a/b'}, can=can)
    assert (volume_path / 'a/b').is_dir()
    (volume_path / 'link').symlink_to(tmp_path)
    started = await mounting(EMPTY, {'subPath': 'link/new'}, can=can)
    assert started.refusal.endswith('failed to prepare subPath for volumeMount "my-v" of container "c"')
    assert not (tmp_path / 'new').exists()


async def test_the_sub_path_of_a_volume_in_memory_is_not_created_on_disk(mounting, volume_path):
    started = await mounting({'emptyDir': {'medium': 'Memory'}}, {'subPath': 'a'})
    assert started.mounts['/m'].sub_path == 'a'
    assert not (volume_path / 'a').exists()


async def test_a_program_finds_a_volume_by_a_variable_also_where_nothing_is_mounted(mounting, volume_path):
    started = await mounting(EMPTY, {'subPath': 'a'}, image=PROGRAM, can=BARE)
    assert started.spec.env['KUBELING_MOUNT_MY_V'] == str(volume_path / 'a')
    assert (started.mounts, started.remarks) == ({}, ['MountPathUnavailable'])
    assert (await mounting(EMPTY, image=stand_in('busybox'))).spec.env['KUBELING_MOUNT_MY_V'] == '/m'
    assert 'KUBELING_MOUNT_MY_V' not in (await mounting(EMPTY)).spec.env


@pytest.mark.parametrize('can', [ROOT, SIMULATED])
async def test_an_image_volume_is_the_read_only_layers_of_its_image(mounting, volume_path, can):
    mount = {'subPath': 'a', 'mountPropagation': 'HostToContainer'}
    started = await mounting({'image': {}}, mount, can=can, volume_images={'my-v': IMAGE})
    assert started.mounts['/m'] == Mount(str(volume_path), '/m', True, 'a', layers=IMAGE.layers)
    assert started.spec.facts.volume_images == (IMAGE.id,)
    assert (volume_path / 'a').exists() == can.simulated  # a simulated container works in the directory itself


@pytest.mark.parametrize(
    ('option', 'expected'),
    [
        ('ro', {'read_only': True}),
        ('noexec', {'no_exec': True}),
        ('nosuid', {'no_suid': True}),
        ('nodev', {'no_dev': True}),
    ],
)
async def test_the_stored_options_of_a_claims_volume_apply_to_its_mount(mounting, volume_path, option, expected):
    options = volume_path.parent.with_name('mount-options')
    options.mkdir()
    (options / f'my-v.{option}').touch()
    assert (await mounting(CLAIM)).mounts['/m'] == Mount(str(volume_path), '/m', **expected)


async def test_a_path_of_a_private_node_is_resolved_in_its_root_directory(mounting, volume_path, make_root):
    root = make_root(NodeRoot)
    assert (await mounting(EMPTY, node={'node_root': root})).mounts['/m'] == Mount(str(volume_path), '/m')
    volume_path.rmdir()
    volume_path.symlink_to(root.directory / 'data')
    started = await mounting(HOST, {'mountPropagation': 'Bidirectional'}, node={'node_root': root})
    assert started.mounts['/m'] == Mount('/data', '/m', within=str(root.directory), propagation='Bidirectional')


@pytest.mark.parametrize('option', ['read_only', 'no_exec', 'is_device'])
def test_a_traced_node_keeps_the_options_of_a_mount(make_root, tmp_path, option):
    root = make_root(TracedNodeRoot, f'{tmp_path}:/data')
    [mount] = root.container_mounts(Mount('', '/m', **{option: True}), '/data')
    assert mount == Mount(
        str(tmp_path.resolve()), '/m', is_resolved=True, has_data=option != 'is_device', **{option: True}
    )


def test_a_traced_node_follows_the_link_of_a_volume_inside_itself_but_no_sub_path_out_of_the_volume(
    make_root, tmp_path
):
    data = tmp_path / 'data'
    (data / 'real').mkdir(parents=True)
    (data / 'volume').symlink_to('/data/real')
    (data / 'real/out').symlink_to('/data')
    root = make_root(TracedNodeRoot, f'{data}:/data')
    [mount] = root.container_mounts(Mount('', '/m'), '/data/volume')
    assert mount.source == str(data.resolve() / 'real')
    with pytest.raises(OSError, match='the subPath leads out of its volume'):
        root.container_mounts(Mount('', '/m', sub_path='out'), '/data/volume')


@pytest.mark.parametrize(
    ('path', 'sub_path', 'below', 'read_only'),
    [
        ('/var/log/pods', '', 'pods', True),
        ('/var/log', 'pods/x', 'pods/x', True),
        ('/var/./log/containers/', '', 'containers', False),
    ],
)
async def test_the_log_directories_of_the_machine_are_those_of_the_node(
    mounting, tmp_path, *, path, sub_path, below, read_only
):
    node = {'log_directory': LogDirectory(tmp_path / 'log')}
    started = await mounting({'hostPath': {'path': path}}, {'subPath': sub_path}, node=node, can=TRACED)
    assert started.mounts['/m'] == Mount(str(tmp_path / 'log'), '/m', read_only, below, has_data=not read_only)


@pytest.mark.parametrize('path', ['/var/log/journal', '/var/lib/pods', '/var'])
async def test_other_host_paths_are_not_taken_for_log_directories(mounting, volume_path, tmp_path, path):
    started = await mounting({'hostPath': {'path': path}}, node={'log_directory': LogDirectory(tmp_path / 'log')})
    assert started.mounts['/m'] == Mount(str(volume_path), '/m')


@pytest.mark.parametrize('read_only', [True, False])
async def test_var_log_shows_the_pods_logs_and_only_a_writer_changes_the_machine(
    mounting, tmp_path, monkeypatch, read_only
):
    machine = tmp_path / 'machine'
    logs = tmp_path / 'log'
    (machine / 'journal').mkdir(parents=True)
    logs.mkdir()
    monkeypatch.setattr('knode.pods.steps.volumes.VAR_LOG', str(machine))
    node = {'log_directory': LogDirectory(logs)}
    started = await mounting({'hostPath': {'path': str(machine)}}, {'readOnly': read_only}, node=node)
    sources = {target: Path(mount.source) for target, mount in started.mounts.items() if target.startswith('/m')}
    others = {'/m': logs, '/m/journal': machine / 'journal'} if read_only else {'/m': machine}
    assert sources == others | {'/m/pods': logs / 'pods', '/m/containers': logs / 'containers'}
    assert (started.mounts['/m/pods'].read_only, started.mounts['/m/containers'].read_only) == (True, read_only)
    assert (machine / 'pods').exists() != read_only
    for mount_point in logs.iterdir():  # it has mode 0, and the search for secrets enters every directory
        mount_point.rmdir()


@pytest.mark.parametrize(
    ('volume', 'has_data', 'group', 'users'),
    [
        (EMPTY, True, 5, []),
        (HOST, True, None, []),
        (SECRET, False, 5, []),
        ({'projected': {'sources': [{'serviceAccountToken': {'path': 'a/token'}}]}}, False, 5, [('/a/token', 7)]),
    ],
)
async def test_a_tracer_is_told_who_owns_the_files_of_a_volume(mounting, *, volume, has_data, group, users):
    pod = {'securityContext': {'fsGroup': 5, 'runAsUser': 7}}
    mount = (await mounting(volume, can=TRACED, pod=pod)).mounts['/m']
    assert (mount.has_data, mount.group, [*mount.users]) == (has_data, group, users)


@pytest.mark.parametrize(('sub_path', 'inside'), [('a', '/token'), ('a/token', '')])
async def test_a_traced_sub_path_keeps_its_content_when_the_volume_is_updated(mounting, volume_path, sub_path, inside):
    (volume_path / 'a').mkdir(parents=True)
    (volume_path / 'a/token').write_text('old')
    sources = [{'serviceAccountToken': {'path': path}} for path in ('a/token', 'b')]
    pod = {'securityContext': {'runAsUser': 7}}
    started = await mounting({'projected': {'sources': sources}}, {'subPath': sub_path}, can=TRACED, pod=pod)
    (volume_path / 'a/token').unlink()
    mount = started.mounts['/m']
    assert (Path(mount.source + inside).read_text(), mount.sub_path, mount.users) == ('old', '', [(inside, 7)])
    assert (await mounting(EMPTY, {'subPath': 'a'}, can=TRACED)).mounts['/m'].source == str(volume_path)


@pytest.mark.parametrize('path', ['/etc/hosts', '/etc/resolv.conf', '/dev/shm/', '/dev/termination-log'])
async def test_a_volume_takes_the_place_of_a_mount_that_the_node_would_add(mounting, volume_path, path):
    started = await mounting(HOST, {'mountPath': path})
    assert [mount.source for mount in started.spec.mounts if Path(mount.target) == Path(path)] == [str(volume_path)]


async def test_containers_share_a_dev_shm_of_their_pod_unless_they_have_the_machines_ipc(start):
    mount = (await start()).mounts['/dev/shm']
    assert (mount.no_exec, os.stat(mount.source).st_mode & 0o7777) == (True, 0o1777)
    assert Path(mount.source).is_relative_to((await start()).state.paths.root)
    assert (await start(image=stand_in('busybox'))).mounts['/dev/shm'] == mount
    assert (await start(pod={'hostIPC': True})).mounts['/dev/shm'] == Mount('/dev/shm', '/dev/shm')
    assert '/dev/shm' not in (await start(image=PROGRAM)).mounts


@pytest.mark.parametrize('is_old', [False, True])
async def test_host_ipc_gives_a_private_nodes_dev_shm_unless_the_pod_has_the_machines_ipc(
    start, make_root, monkeypatch, is_old
):
    root = make_root(NodeRoot)
    monkeypatch.setattr(os.path, 'samefile', lambda *paths: is_old and paths == ('/proc/1/ns/ipc', '/proc/self/ns/ipc'))
    mount = (await start(pod={'hostIPC': True}, node={'node_root': root})).mounts['/dev/shm']
    assert mount == Mount('/dev/shm', '/dev/shm', within='' if is_old else str(root.directory))


async def test_a_container_waits_if_its_nodes_dev_shm_cannot_be_found(start):
    root = Mock(used=asyncio.Event(), container_mounts=Mock(side_effect=OSError(errno.ELOOP, 'a loop')))
    refusal = (await start(pod={'hostIPC': True}, can=TRACED, node={'node_root': root})).refusal
    assert refusal.startswith('CreateContainerConfigError: failed to prepare /dev/shm of container "c": ')


async def test_a_node_looks_after_its_mounts_before_each_container_that_may_use_them(mounting, volume_path, make_root):
    root = make_root(NodeRoot)
    root.prepare = AsyncMock()
    root.used.set()
    await mounting(EMPTY, node={'node_root': root})
    root.prepare.assert_not_awaited()
    volume_path.rmdir()
    volume_path.symlink_to(root.directory / 'data')
    await mounting(HOST, node={'node_root': root})
    root.prepare.assert_awaited_once()


@pytest.mark.parametrize('host_ipc', [False, True])
async def test_a_tracer_learns_that_its_node_is_private_and_where_its_pods_share_ipc(start, make_root, host_ipc):
    root = make_root(TracedNodeRoot)
    spec = (await start(pod={'hostIPC': host_ipc}, can=TRACED, node={'node_root': root})).spec
    assert (spec.private_node, spec.node_ipc) == (True, f'{root.directory.parent}/ipc' if host_ipc else '')
    spec = (await start(pod={'hostIPC': host_ipc}, can=TRACED)).spec
    assert (spec.private_node, spec.node_ipc) == (False, '')


async def test_each_attempt_has_a_termination_file_for_any_user_and_the_last_two_are_kept(start):
    files = []
    for attempt in range(3):
        started = await start({'terminationMessagePath': '/end'}, attempt=attempt)
        files.append(Path(started.mounts['/end'].source))
    assert [file.exists() for file in files] == [False, True, True]
    assert files[2].stat().st_mode & 0o777 == 0o666


async def test_no_termination_file_is_made_in_a_mounted_dev(mounting):
    assert '/dev/termination-log' in (await mounting(HOST)).mounts
    assert '/dev/termination-log' not in (await mounting(HOST, {'mountPath': '/dev'})).mounts
    assert '/end' in (await mounting(HOST, {'mountPath': '/dev'}, container={'terminationMessagePath': '/end'})).mounts


async def test_a_web_servers_stand_in_has_its_default_page_unless_a_volume_is_there(mounting):
    image = replace(PROGRAM, pages=('/www/html', b'welcome'))
    started = await mounting(EMPTY, image=image)
    assert Path(started.mounts['/www/html'].source, 'index.html').read_bytes() == b'welcome'
    assert '/www/html' not in (await mounting(EMPTY, {'mountPath': '/www'}, image=image)).mounts
    assert '/www/html' not in (await mounting(EMPTY, image=image, can=BARE)).mounts


@pytest.mark.parametrize(
    ('image', 'can', 'outer', 'has_link', 'is_made'),
    [
        (stand_in('busybox'), ROOT, SECRET, True, True),
        (PROGRAM, TRACED, SECRET, True, True),
        (PROGRAM, ROOT, SECRET, False, False),
        (PROGRAM, ROOT, EMPTY, True, False),
        (PROGRAM, BARE, SECRET, True, False),
        (PROGRAM, replace(ROOT, simulated=True), SECRET, True, False),
        (stand_in('alpine'), ROOT, SECRET, True, False),
        (IMAGE, ROOT, SECRET, True, False),
    ],
)
async def test_the_machines_link_at_var_run_does_not_fail_an_image_that_has_none(
    start, volume_path, monkeypatch, *, image, can, outer, has_link, is_made
):
    monkeypatch.setattr('knode.pods.steps.var_run.MACHINE_HAS_LINK', has_link)
    mounts = [{'name': 'my-v', 'mountPath': '/run/secrets'}, {'name': 'token', 'mountPath': '/var/run/secrets/k/sa'}]
    volumes = [{'name': 'my-v', **outer}, {'name': 'token', **SECRET}]
    await start({'volumeMounts': mounts}, pod={'volumes': volumes}, image=image, can=can)
    assert (volume_path / 'k/sa').is_dir() == is_made


def device(name, requests=(), **more):
    path = {'source': f'/dev/{name}', 'target': f'/dev/{name}', 'read_only': False, 'is_device': True}
    return {
        'id': name,
        'requests': requests,
        'declared': True,
        'env': {'GPUS': name},
        'paths': [path],
        'ignored': [],
        **more,
    }


@pytest.fixture
def claiming(start):
    def claiming(reference, *devices, **more):
        claim = {'entry': 'gpus', 'name': 'claim', 'uid': 'u', 'plugins': [], 'devices': devices, 'ready': True}
        pod = {'resourceClaims': [{'name': 'gpus', 'resourceClaimName': 'claim'}]}
        return start({'resources': {'claims': [reference]}}, pod=pod, claims=(claim,), **more)

    return claiming


@pytest.mark.parametrize(
    ('reference', 'names'),
    [
        ({'name': 'gpus'}, 'a,b,any'),
        ({'name': 'gpus', 'request': 'big'}, 'a,any'),
        ({'name': 'gpus', 'request': 'small'}, 'b,any'),
        ({'name': 'other'}, ''),
    ],
)
async def test_a_container_gets_only_the_devices_of_the_requests_that_it_names(claiming, reference, names):
    started = await claiming(reference, device('a', ['big']), device('b', ['small/second']), device('any'))
    assert started.spec.env.get('GPUS', '') == names
    assert ','.join(Path(mount.source).name for mount in started.spec.mounts if mount.is_device) == names
    assert started.remarks == []


async def test_a_plugins_devices_lie_in_the_nodes_root_and_its_last_variable_counts(claiming, make_root):
    root = make_root(NodeRoot)
    devices = device('a'), device('b', declared=False, ignored=['hooks'])
    started = await claiming({'name': 'gpus'}, *devices, node={'node_root': root})
    assert [started.mounts[path].within for path in ('/dev/a', '/dev/b')] == ['', str(root.directory)]
    assert started.spec.env['GPUS'] == 'b'
    assert started.events['DeviceEditsIgnored'] == 'This node does not apply the hooks of b'


async def test_on_a_traced_node_a_plugins_device_is_the_machines_file(claiming, make_root):
    root = make_root(TracedNodeRoot)
    started = await claiming({'name': 'gpus'}, device('null', declared=False), node={'node_root': root})
    assert started.mounts['/dev/null'] == Mount('/dev/null', '/dev/null', is_resolved=True, is_device=True)


async def test_a_container_waits_while_the_path_of_a_plugins_device_does_not_resolve(claiming, make_root, tmp_path):
    plugin = tmp_path / 'plugin'
    plugin.mkdir()
    (plugin / 'gpu').symlink_to('gpu')
    path = {'source': '/plugin/gpu', 'target': '/dev/gpu', 'read_only': False, 'is_device': True}
    node = {'node_root': make_root(TracedNodeRoot, f'{plugin}:/plugin')}
    started = await claiming({'name': 'gpus'}, device('gpu', declared=False, paths=[path]), node=node)
    assert started.spec is None
    assert started.refusal.startswith('CreateContainerConfigError: failed to prepare the devices of container "c": ')


async def test_a_node_without_mounts_leaves_devices_at_their_paths_and_says_so(claiming):
    started = await claiming({'name': 'gpus'}, device('a'), can=BARE, image=PROGRAM)
    assert (started.mounts, started.remarks, started.spec.env['GPUS']) == ({}, ['MountPathUnavailable'], 'a')
    assert '/dev/a' in (await claiming({'name': 'gpus'}, device('a'), can=SIMULATED)).mounts
