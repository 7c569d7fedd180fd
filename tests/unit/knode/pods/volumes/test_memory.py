"""Volumes that must not reach a disk."""

import os
import shutil
import stat
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from kcore.tasks import start_detached, stop
from knode.node.linux.userns import UserIdMode
from knode.pods import memory_volumes
from knode.pods.memory_volumes import LINK, MemoryVolumes, discard
from knode.pods.volumes.manager import Volumes
from knode.runtime.driver import Capabilities
from tests.support.knode.pods.volumes.fixtures import content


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
    volumes._host.memory, memory = MemoryVolumes(), volumes._host.memory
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
        return MemoryVolumes.open(str(tmp_path / 'shm'), tmp_path / 'n1')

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
    assert MemoryVolumes.open(str(tmp_path), tmp_path).directory('u1') is None
    assert MemoryVolumes.open('', tmp_path).directory('u1') is None
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(
    ('mounts', 'has_empty_dir', 'policy', 'restarted'),
    [
        (0, False, 'Always', False),
        (2, False, 'Always', True),
        (2, False, 'Never', False),
        (0, True, 'Always', True),
        (0, True, 'Never', False),
    ],
)
async def test_volumes_that_a_logout_has_deleted_are_written_again_and_mounted_anew(
    volumes, make_pod, make_record, make_state, eventually, *, mounts, has_empty_dir, policy, restarted
):
    """This happens on a node without mount namespaces, or to a pod that an older agent has started."""
    pod = secret_pod(make_pod)
    pod['spec']['restartPolicy'] = policy
    if has_empty_dir:
        pod['spec']['volumes'].append({'name': 'scratch', 'emptyDir': {'medium': 'Memory'}})
    state = make_state(pod, make_record(facts={'mounts': mounts}))
    host = volumes._host
    emit = Mock()
    host.emit = emit
    host.sync_frequency_s = 0.01
    volumes = Volumes(host, state)
    await volumes.set_up(pod)
    shutil.rmtree(volumes.path('v').resolve().parent.parent)
    refresher = start_detached('refresh', volumes.keep_fresh())
    await eventually(lambda: emit.called)
    await stop(refresher)
    assert emit.call_args.args[1:3] == ('Warning', 'VolumesLost')
    assert content(volumes.path('v')) == content(volumes.path('map'))
    assert (state.broken_sandbox == state.sandbox) == restarted


def test_the_link_of_a_node_follows_a_new_memory_directory(tmp_path, monkeypatch):
    monkeypatch.setattr('knode.pods.memory_volumes._file_system', lambda path: 'tmpfs')
    for parent in (tmp_path / 'old', tmp_path / 'new'):
        MemoryVolumes.open(str(parent), tmp_path)
        assert (tmp_path / LINK).readlink().parent == parent


def test_a_pods_directory_of_an_earlier_agent_has_vanished_once_after_its_deletion(tmp_path):
    memory = MemoryVolumes(tmp_path)
    (tmp_path / 'u1').mkdir()
    assert [memory.has_vanished(uid) for uid in ('u1', 'u1', 'never there')] == [False] * 3
    (tmp_path / 'u1').rmdir()
    assert [memory.has_vanished('u1'), memory.has_vanished('u1')] == [True, False]


async def test_a_volume_follows_a_new_memory_directory(volumes, make_pod, tmp_path):
    pod = secret_pod(make_pod)
    await volumes.set_up(pod)
    volumes._host.memory = MemoryVolumes(tmp_path / 'new')
    await volumes.set_up(pod)
    assert volumes.path('v').readlink() == tmp_path / 'new' / 'u1' / 'v'
    assert content(volumes.path('v')) == {'k': '1'}


@pytest.fixture
def scratch(volumes, make_pod, make_state, monkeypatch):
    """Sets up an `emptyDir` in memory, as a new agent would. Returns its path and the reasons of the events."""

    async def set_up(ids=UserIdMode.TRACED, *, size=memory_volumes.DATA_BYTES_MIN, flags=0):
        monkeypatch.setattr(os, 'statvfs', lambda path: SimpleNamespace(f_blocks=size, f_frsize=1, f_flag=flags))
        reasons = []
        volumes._host.emit = lambda pod, level, reason, text: reasons.append(reason)
        pod = make_pod(volumes=[{'name': 'v', 'emptyDir': {'medium': 'Memory'}}])
        made = Volumes(volumes._host, make_state(pod, can=Capabilities(ids=ids)))
        await made.set_up(pod)
        return made.path('v'), reasons

    return set_up


async def test_a_traced_pods_empty_dir_lies_in_the_machines_memory_and_keeps_its_files(scratch, tmp_path):
    path, reasons = await scratch()
    assert (path.readlink(), reasons) == (tmp_path / 'memory' / 'u1' / 'v', [])
    assert stat.S_IMODE(path.stat().st_mode) == 0o1777
    (path / 'file').write_text('kept')
    assert await scratch(size=1) == (path, [])
    assert content(path) == {'file': 'kept'}


@pytest.mark.parametrize('unfit', [{'size': memory_volumes.DATA_BYTES_MIN - 1}, {'flags': os.ST_NOEXEC}])
async def test_an_empty_dir_goes_to_disk_with_a_warning_if_the_memory_is_unfit_and_stays_there(
    scratch, tmp_path, unfit
):
    await scratch()
    shutil.rmtree(tmp_path / 'memory')
    path, reasons = await scratch(**unfit)
    assert (path.is_symlink(), path.is_dir(), reasons) == (False, True, ['VolumeOnDisk'])
    (path / 'file').write_text('kept')
    await scratch()
    assert content(path) == {'file': 'kept'}


async def test_an_empty_dir_leaves_the_machines_memory_when_the_pod_is_no_longer_traced(scratch):
    await scratch()
    path, reasons = await scratch(UserIdMode.SINGLE)
    assert (path.is_symlink(), path.is_dir(), reasons) == (False, True, [])


@pytest.mark.parametrize(('ids', 'source'), [(UserIdMode.TRACED, {}), (None, {'medium': 'Memory'})])
async def test_no_other_empty_dir_is_put_into_the_machines_memory(
    volumes, make_pod, make_state, tmp_path, *, ids, source
):
    volumes._host.emit = Mock()
    pod = make_pod(volumes=[{'name': 'v', 'emptyDir': source}])
    await Volumes(volumes._host, make_state(pod, can=Capabilities(ids=ids))).set_up(pod)
    assert not (tmp_path / 'memory').exists()


@pytest.mark.parametrize('place', ['disk', 'memory', 'cleared memory'])
async def test_a_volume_that_an_agent_without_namespaces_has_made_is_still_written(
    volumes, make_pod, make_state, tmp_path, place
):
    host = volumes._host
    if place == 'disk':
        host.memory = MemoryVolumes()
    pod = secret_pod(make_pod)
    await volumes.set_up(pod)
    if place == 'cleared memory':
        shutil.rmtree(tmp_path / 'memory')
    volumes.objects.maps['one'] = {'k': '2'}
    state = make_state(pod, can=Capabilities(isolates_fs=True), alive=lambda handle: False)
    await Volumes(host, state).set_up(pod)
    assert content(volumes.path('v')) == {'k': '2'}


async def test_the_removal_of_volumes_takes_their_links_and_not_what_those_lead_to(volumes, make_pod, tmp_path):
    await volumes.set_up(secret_pod(make_pod))
    (tmp_path / 'outside').touch()
    volumes.path('host').symlink_to(tmp_path / 'outside')
    await volumes.remove()
    assert os.listdir(volumes.path('host').parent) == ['map']
    assert (tmp_path / 'outside').exists()
