"""Volumes made of API objects: they are replaced atomically, kept current, and readable by their containers."""

from __future__ import annotations

import asyncio
import errno
import os
import re
import shutil
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from kcore.tasks import start_detached, stop
from kctl.testing.rig import VirtualNode
from knode.images.catalogue import Image
from knode.node.errors import ContainerConfigError, VolumeError
from knode.pods.environment import Downward
from knode.pods.memory_volumes import LINK, Memory, discard
from knode.pods.steps.names import Names
from knode.pods.steps.step import Container
from knode.pods.steps.volumes import sub_path
from knode.pods.volumes import payload
from knode.pods.volumes.manager import Volumes
from knode.pods.volumes.payload import File
from knode.pods.volumes.types.empty_dir import in_memory
from knode.pods.volumes.types.table import TYPES
from knode.runtime.driver import Capabilities, ContainerSpec


def content(directory):
    return {p.name: p.read_text() for p in directory.iterdir() if not p.name.startswith('..')}


def test_the_files_of_a_volume_change_atomically_and_nothing_is_left_behind(tmp_path):
    payload.write(tmp_path, {'a': File(b'1', 0o644), 'd/b': File(b'1', 0o400)}, 's1')
    (tmp_path / '..torn').mkdir()
    assert (tmp_path / 'd' / 'b').stat().st_mode & 0o777 == 0o400
    assert payload.write(tmp_path, {'a': File(b'2', 0o644), 'c': File(b'2', 0o644)}, 's2')
    assert content(tmp_path) == {'a': '2', 'c': '2'}
    assert sorted(p.name for p in tmp_path.iterdir()) == ['..data', '..s2', 'a', 'c']
    assert os.readlink(tmp_path / 'a') == '..data/a'


def test_unchanged_volume_content_is_not_rewritten(tmp_path):
    files = {'a': File(b'1', 0o600)}
    group = os.getegid()
    assert payload.write(tmp_path, files, 's1', gid=group)
    assert not payload.write(tmp_path, files, 's2', gid=group)
    assert (tmp_path / 'a').stat().st_mode & 0o777 == 0o640


def test_a_write_that_fails_leaves_the_old_files_and_takes_no_room(tmp_path, monkeypatch):
    payload.write(tmp_path, {'a': File(b'1', 0o644)}, 's1')

    def full(fd, data):
        raise OSError(errno.ENOSPC, 'no space')

    monkeypatch.setattr('knode.node.linux.host.write_all', full)
    with pytest.raises(OSError, match='no space'):
        payload.write(tmp_path, {'a': File(b'2', 0o644)}, 's2')
    assert content(tmp_path) == {'a': '1'}
    assert sorted(p.name for p in tmp_path.iterdir()) == ['..data', '..s1', 'a']


@pytest.mark.parametrize('path', ['', '/a', '../a', 'a/../b', '..a'])
def test_no_file_leads_out_of_its_volume(tmp_path, path):
    with pytest.raises(VolumeError):
        payload.write(tmp_path, {path: File(b'', 0o644)}, 's1')


class Objects:
    def __init__(self, **maps):
        self.maps = maps
        self.version = '1'
        self.followed, self.on_change = frozenset(), None
        self.immutable = False
        self.watched = set()

    async def read(self, resource, name, namespace):
        data = self.maps.get(name)
        meta = {'name': name, 'resourceVersion': self.version}
        return None if data is None else {'metadata': meta, 'data': data, 'immutable': self.immutable}

    def follow(self, refs, on_change):
        self.followed, self.on_change = refs, on_change

    def is_watching(self, refs):
        return self.watched >= {name for _, _, name in refs}

    async def token(self, pod, audience, expires_s):
        return f'token for {audience}'


@pytest.fixture
def volumes(env, tmp_path, make_state):
    objects = Objects(one={'k': '1'}, two={'k': '1'})
    host = SimpleNamespace(
        env=env, objects=objects, sync_frequency_s=60.0,
        downward=lambda address: Downward(address, '127.0.0.1', 'n1'), memory=Memory(tmp_path / 'memory'),
        cluster_dns='', name_server='',
    )  # fmt: skip
    made = Volumes(host, make_state())
    made.objects = objects
    return made


def mounted(pod):
    mounts = [{'name': v['name'], 'mountPath': f'/{v["name"]}'} for v in pod['spec']['volumes']]
    pod['spec']['containers'][0]['volumeMounts'] = mounts
    return pod


@pytest.mark.parametrize(
    ('medium', 'security', 'mode'),
    [
        ('', {}, 0o777),
        ('Memory', {}, 0o1777),
        pytest.param('Memory', {'fsGroup': 2000}, 0o3777, marks=pytest.mark.needs('root')),
    ],
)
async def test_an_empty_directory_is_sticky_if_it_is_in_memory(volumes, make_pod, *, medium, security, mode):
    listed = [{'name': 'v', 'emptyDir': {'medium': medium}}]
    await volumes.set_up(make_pod(volumes=listed, securityContext=security))
    assert volumes.path('v').stat().st_mode & 0o7777 == mode


@pytest.mark.parametrize(
    ('source', 'words'),
    [
        ({'nfs': {'server': 'x', 'path': '/'}}, 'volume type nfs is not supported'),
        ({'configMap': {'name': 'missing'}}, 'not found'),
        ({'emptyDir': {'medium': 'memory'}}, 'unknown storage medium "memory"'),
    ],
)
async def test_a_broken_volume_holds_up_a_pod_only_if_a_container_uses_it(volumes, make_pod, source, words):
    pod = make_pod(volumes=[{'name': 'v', **source}])
    await volumes.set_up(pod)
    with pytest.raises(VolumeError, match=words):
        await volumes.set_up(mounted(pod))


async def test_a_file_system_is_not_given_as_a_device(volumes, make_pod):
    container = {'name': 'c', 'image': 'x', 'volumeDevices': [{'name': 'v', 'devicePath': '/dev/v'}]}
    with pytest.raises(VolumeError, match='volumeDevices'):
        await volumes.set_up(make_pod(containers=[container], volumes=[{'name': 'v', 'emptyDir': {}}]))


@pytest.mark.parametrize(
    ('limits', 'size', 'expected'),
    [(['1Mi', '2Mi'], '0', 3), (['1Mi', '2Mi'], '2Mi', 2), (['1Mi', '2Mi'], '4Mi', 3), (['1Mi', '0'], '0', 0)],
)
def test_a_volume_in_memory_is_no_larger_than_the_limit_of_its_pod(make_pod, make_state, *, limits, size, expected):
    containers = [{'name': f'c{n}', 'resources': {'limits': {'memory': most}}} for n, most in enumerate(limits)]
    pod = make_pod(containers=containers, volumes=[{'name': 'v', 'emptyDir': {'medium': 'Memory', 'sizeLimit': size}}])
    assert [*in_memory(make_state(pod, can=Capabilities(isolates_fs=True))).values()] == [expected << 20]


async def test_a_missing_object_keeps_the_old_files_and_holds_up_no_other_volume(volumes, make_pod):
    names = ('one', 'two')
    pod = make_pod(volumes=[{'name': n, 'configMap': {'name': n}} for n in names])
    await volumes.set_up(pod)
    volumes.objects.maps = {'two': {'k': '2'}}
    await volumes.refresh(pod)
    assert [content(volumes.path(n)) for n in names] == [{'k': '1'}, {'k': '2'}]


async def test_a_changed_object_reaches_its_files_without_waiting_for_the_next_round(volumes, make_pod, eventually):
    pod = make_pod(volumes=[{'name': 'one', 'configMap': {'name': 'one'}}])
    await volumes.set_up(pod)
    volumes._state.take(pod)
    (ref,) = volumes.objects.followed
    volumes.objects.on_change(ref, '1')
    assert not volumes.stale.is_set()  # that is the one it has read
    fresh = start_detached('fresh', volumes.keep_fresh())
    volumes.objects.maps, volumes.objects.version = {'one': {'k': '2'}}, '2'
    volumes.objects.on_change(ref, '2')
    await eventually(lambda: content(volumes.path('one')) == {'k': '2'})
    await stop(fresh)


def requests_of(node, volume, script):
    """The seconds at which a pod with this volume asks the API for a token or an object, while `script` runs."""
    times = []

    async def token(*args):
        times.append(round(node.now))
        await asyncio.sleep(0.01)  # the refresher starts before the first answer
        return 'token'

    async def read(*args):
        return {'metadata': {}, 'data': {'k': await token()}}

    async def run():
        node.create('p', volumes=[{'name': 'v', **volume}])
        await script()

    node.host.objects.token, node.host.objects.read = token, read
    node.run(run)
    return times


def token_volume(seconds):
    return {'projected': {'sources': [{'serviceAccountToken': {'path': 't', 'expirationSeconds': seconds}}]}}


@pytest.mark.parametrize(('watched', 'period'), [(True, 600), (False, 60)])
def test_a_watched_object_is_polled_less_often(tmp_path, watched, period):
    node = VirtualNode(tmp_path)
    node.host.objects.is_watching = lambda refs: watched
    assert requests_of(node, {'configMap': {'name': 'm'}}, lambda: asyncio.sleep(1210)) == [*range(0, 1210, period)]


@pytest.mark.parametrize(('lifetime', 'age'), [(600, 480), (610, 488), (3600, 2880)])
def test_a_token_is_renewed_at_80_percent_of_its_lifetime(tmp_path, lifetime, age):
    times = requests_of(VirtualNode(tmp_path), token_volume(lifetime), lambda: asyncio.sleep(2 * lifetime))
    assert times == [0, age, 2 * age]


@pytest.mark.parametrize('jump', [36_000, -36_000], ids=['suspended', 'set back'])
def test_a_token_is_renewed_within_a_minute_of_a_jump_of_the_clock(tmp_path, monkeypatch, jump):
    node = VirtualNode(tmp_path)
    clock = type(node.env.clock)

    async def script():
        await asyncio.sleep(10)
        monkeypatch.setattr(clock, 'wall', lambda self, wall=clock.wall: wall(self) + timedelta(seconds=jump))
        await asyncio.sleep(200)

    assert requests_of(node, token_volume(3600), script) == [0, jump + 60]


async def test_mode_0_of_an_item_is_not_the_default_mode(volumes, make_pod):
    sources = [
        {'configMap': {'name': 'one', 'items': [{'key': 'k', 'path': 'a', 'mode': 0}]}},
        {'downwardAPI': {'items': [{'fieldRef': {'fieldPath': 'metadata.name'}, 'path': 'b', 'mode': 0}]}},
    ]
    await volumes.set_up(make_pod(volumes=[{'name': 'v', 'projected': {'sources': sources}}]))
    assert [(volumes.path('v') / name).stat().st_mode & 0o777 for name in 'ab'] == [0, 0]
    for name in 'ab':  # The search for secrets after the run reads every file, also as an ordinary user.
        (volumes.path('v') / name).chmod(0o400)


async def test_the_volume_type_of_the_manual_works(volumes, make_pod, monkeypatch):
    page = (Path(__file__).parents[3] / 'docs' / 'adding-a.md').read_text().partition('Adding a volume type')[2]
    module, line = re.findall(r'```python\n(.*?)```', page, re.DOTALL)[:2]
    monkeypatch.setattr('knode.pods.volumes.manager.TYPES', types := dict(TYPES))
    exec(module + line, {'TYPES': types})
    source = {'driver': 'example.com/files', 'options': {'greeting': 'hello'}}
    await volumes.set_up(make_pod(volumes=[{'name': 'v', 'flexVolume': source}]))
    assert content(volumes.path('v')) == {'greeting': 'hello'}
    with pytest.raises(VolumeError, match='unknown driver other'):
        await volumes.set_up(mounted(make_pod(volumes=[{'name': 'w', 'flexVolume': {'driver': 'other'}}])))


async def test_immutable_objects_and_released_volumes_are_not_watched(volumes, make_pod):
    optional = {'name': 'absent', 'secret': {'secretName': 'absent', 'optional': True}}
    pod = make_pod(volumes=[{'name': 'one', 'configMap': {'name': 'one'}}, optional])
    await volumes.set_up(pod)
    assert {name for _, _, name in volumes.objects.followed} == {'one', 'absent'}
    volumes.objects.immutable = True
    await volumes.refresh(pod)
    assert {name for _, _, name in volumes.objects.followed} == {'absent'}
    volumes.release()
    assert not volumes.objects.followed


async def test_the_volumes_of_a_previous_agent_are_refreshed_at_once(volumes, make_pod, eventually):
    pod = make_pod(volumes=[{'name': 'one', 'configMap': {'name': 'one'}}])
    volumes._state.take(pod)
    volumes.resume()
    fresh = start_detached('fresh', volumes.keep_fresh())
    await eventually(lambda: volumes.objects.followed)
    await stop(fresh)
    assert content(volumes.path('one')) == {'k': '1'}


async def test_a_volume_that_cannot_be_set_up_is_named_in_the_error(volumes, make_pod):
    field = {'path': 'f', 'fieldRef': {'fieldPath': 'spec.none'}}
    pod = make_pod(volumes=[{'name': 'v', 'downwardAPI': {'items': [field]}}])
    with pytest.raises(
        VolumeError, match=r'MountVolume\.SetUp failed for volume "v" : unsupported fieldPath: spec\.none'
    ):
        await volumes.set_up(mounted(pod))


@pytest.mark.needs('root')
@pytest.mark.parametrize(
    ('security', 'mode', 'owner', 'group'),
    [
        ({}, 0o644, 0, 0),
        ({'runAsUser': 1000}, 0o600, 1000, 0),
        ({'runAsUser': 1000, 'fsGroup': 2000}, 0o640, 1000, 2000),
        ({'fsGroup': 2000}, 0o640, 0, 2000),
    ],
)
async def test_a_token_file_has_the_owner_and_mode_that_the_security_context_needs(
    volumes, make_pod, *, security, mode, owner, group
):
    source = {'serviceAccountToken': {'path': 't', 'audience': 'vault'}}
    pod = make_pod(securityContext=security, volumes=[{'name': 'v', 'projected': {'sources': [source]}}])
    await volumes.set_up(pod)
    file = (volumes.path('v') / 't').stat()
    assert (file.st_mode & 0o777, file.st_uid, file.st_gid) == (mode, owner, group)


@pytest.mark.parametrize(
    ('mount', 'found'),
    [({}, ''), ({'subPath': 'a/b'}, 'a/b'), ({'subPath': 'a..b'}, 'a..b'), ({'subPathExpr': '$(X)/$$(X)'}, 'x/$(X)')],
)
def test_a_sub_path_is_expanded(mount, found):
    assert sub_path(mount, {'X': 'x'}) == found


@pytest.mark.parametrize(
    ('mount', 'words'),
    [
        ({'subPathExpr': '$(Y)/$(Z)'}, 'missing value for Y, Z'),
        ({'subPathExpr': '/$(X)'}, 'error SubPath `/x` must not be an absolute path'),
        ({'subPath': 'a/../b'}, "unable to provision SubPath `a/../b`: must not contain '..'"),
    ],
)
def test_an_invalid_sub_path_is_refused_in_upstreams_words(mount, words):
    with pytest.raises(ContainerConfigError) as refused:
        sub_path(mount, {'X': 'x', 'Z': ''})
    assert str(refused.value) == words


def secret_pod(make_pod):
    projected = {'sources': [{'configMap': {'name': 'one'}}]}
    return make_pod(volumes=[{'name': 'map', 'configMap': {'name': 'one'}}, {'name': 'v', 'projected': projected}])


async def test_secret_volumes_never_reach_the_disk_and_are_removed_with_their_pod(volumes, make_pod, tmp_path):
    pod = secret_pod(make_pod)
    await volumes.set_up(pod)
    memory = tmp_path / 'memory'
    assert [p.name for p in (memory / 'u1').iterdir()] == ['v']
    assert (memory.stat().st_mode | (memory / 'u1').stat().st_mode) & 0o077 == 0
    assert volumes.path('v').is_symlink()
    assert content(volumes.path('v')) == content(volumes.path('map'))
    await volumes.remove()
    assert not memory.exists()


async def test_a_reboot_empties_the_memory_and_the_volumes_are_made_again(volumes, make_pod, tmp_path):
    pod = secret_pod(make_pod)
    await volumes.set_up(pod)
    shutil.rmtree(tmp_path / 'memory')
    await volumes.set_up(pod)
    assert content(volumes.path('v')) == content(tmp_path / 'memory' / 'u1' / 'v') != {}


async def test_a_volume_that_containers_already_use_on_disk_stays_on_disk(volumes, make_pod, tmp_path):
    """An older agent, or one that was set to keep nothing in memory, has made the volume."""
    volumes._host.memory, memory = Memory(), volumes._host.memory
    pod = secret_pod(make_pod)
    await volumes.set_up(pod)
    volumes._host.memory = memory
    volumes.objects.maps['one'] = {'k': '2'}
    await volumes.refresh(pod)
    assert not volumes.path('v').is_symlink()
    assert content(volumes.path('v')) == content(volumes.path('map'))


async def test_a_memory_directory_that_other_users_can_enter_is_not_used(volumes, make_pod, tmp_path):
    (tmp_path / 'memory').mkdir(mode=0o755)
    pod = secret_pod(make_pod)
    await volumes.set_up(pod)
    assert not list((tmp_path / 'memory').iterdir())
    assert content(volumes.path('v')) == content(volumes.path('map'))


def test_volumes_left_in_memory_are_found_by_the_next_agent_and_by_the_nodes_removal(tmp_path, monkeypatch):
    monkeypatch.setattr('knode.pods.memory_volumes._file_system', lambda path: 'tmpfs')
    (tmp_path / 'shm').mkdir()
    (tmp_path / 'n1').mkdir()

    def opened():
        return Memory.open(str(tmp_path / 'shm'), tmp_path / 'n1')

    for uid in ('gone', 'known'):
        (opened().directory(uid) / 'v').mkdir()
    before = (tmp_path / 'n1').stat().st_mtime_ns
    again = opened()
    assert (tmp_path / 'n1').stat().st_mtime_ns == before, 'nothing is written anew: the disk may be full'
    again.sweep({'known'})
    (root,) = (tmp_path / 'shm').iterdir()
    assert [p.name for p in root.iterdir()] == ['known']
    discard(tmp_path / 'n1')
    assert not list((tmp_path / 'shm').iterdir())
    assert not (tmp_path / 'n1' / LINK).is_symlink()
    discard(tmp_path / 'n1')


def test_a_directory_on_a_disk_is_not_used_for_volumes_in_memory(tmp_path, monkeypatch):
    monkeypatch.setattr('knode.pods.memory_volumes._file_system', lambda path: 'ext4')
    assert Memory.open(str(tmp_path), tmp_path).directory('u1') is None
    assert Memory.open('', tmp_path).directory('u1') is None
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(
    ('isolates', 'cluster_dns', 'spec', 'told'),
    [
        (True, '127.96.0.10', {}, ''),
        (True, '', {}, '127.128.0.1:10053'),
        (False, '127.96.0.10', {}, '127.128.0.1:10053'),
        (False, '', {'dnsPolicy': 'Default'}, ''),
        (False, '', {'hostNetwork': True}, ''),
        (False, '', {'hostNetwork': True, 'dnsPolicy': 'ClusterFirstWithHostNet'}, '127.128.0.1:10053'),
    ],
)
async def test_the_name_server_is_in_the_environment_where_resolv_conf_cannot_name_it(
    env, make_pod, make_state, tmp_path, *, isolates, cluster_dns, spec, told
):
    host = SimpleNamespace(env=env, memory=Memory(), cluster_dns=cluster_dns, name_server='127.128.0.1:10053')
    state = make_state(make_pod(**spec), can=Capabilities(isolates_fs=isolates))
    state.paths.root.mkdir(parents=True)
    started = ContainerSpec(
        id='c', name='c', attempt=0, argv=('x',), env={}, cwd=str(tmp_path), log=str(tmp_path / 'l')
    )
    made, notes = await Names(host)(state, Container({'name': 'c'}, 'main', Image('x', 'x')), started)
    assert [n.reason for n in notes] == (['MissingClusterDNS'] if told else [])
    assert made.env.get('KUBELING_NAMESERVER', '') == told
    assert any(m.target == '/etc/resolv.conf' for m in made.mounts) == (isolates and bool(cluster_dns))


@pytest.mark.parametrize(('mounts', 'policy', 'restarted'), [(0, 'Always', 0), (2, 'Always', 1), (2, 'Never', 0)])
async def test_volumes_that_a_logout_has_deleted_are_written_again_and_mounted_anew(
    volumes, make_pod, make_record, make_state, eventually, *, mounts, policy, restarted
):
    """This happens on a node without mount namespaces, or to a pod that an older agent has started."""
    pod = secret_pod(make_pod)
    pod['spec']['restartPolicy'] = policy
    state = make_state(pod, make_record(facts={'mounts': mounts}), annotate=AsyncMock(), stop=AsyncMock())
    host, emit = volumes._host, Mock()
    host.emit, host.sync_frequency_s = emit, 0.01
    volumes = Volumes(host, state)
    await volumes.set_up(pod)
    shutil.rmtree(volumes.path('v').resolve().parent.parent)
    refresher = start_detached('refresh', volumes.keep_fresh())
    await eventually(lambda: emit.called)
    await stop(refresher)
    assert emit.call_args.args[1:3] == ('Warning', 'VolumesLost')
    assert content(volumes.path('v')) == content(volumes.path('map'))
    assert state.driver.stop.await_count == restarted


async def test_a_pod_cannot_exceed_the_size_limit_by_repeating_one_key(volumes, make_pod, monkeypatch):
    monkeypatch.setattr('knode.pods.volumes.types.content.POD_BYTES_MAX', 1 << 20)
    volumes.objects.maps['big'] = {'k': 'x' * 100_000}
    source = {'name': 'big', 'items': [{'key': 'k', 'path': str(n)} for n in range(6)]}
    pod = make_pod(volumes=[{'name': name, 'configMap': source} for name in 'ab'])
    with pytest.raises(VolumeError, match=r'volume "b" : .* exceed 1 MiB'):
        await volumes.set_up(mounted(pod))
    assert not volumes.path('b').exists()
    assert await volumes.refresh(make_pod(volumes=pod['spec']['volumes'][:1]))
