"""What a container gets for its `volumeDevices`, and which paths a `local` volume may have."""

import os
import stat
from types import SimpleNamespace

import pytest

from knode.node.errors import ContainerConfigError, VolumeError
from knode.node.linux.userns import UserIdMode
from knode.pods.steps import block_devices
from knode.pods.steps.block_devices import BlockDevices
from knode.pods.steps.step import Container
from knode.pods.volumes.local import disk_of
from knode.pods.volumes.types.local import check_device
from knode.runtime.driver import Capabilities, ContainerSpec


@pytest.fixture
def describe(make_pod, make_state):
    async def describe(can, **source):
        """The mounts of a container that has a directory as its device, and the reasons of its events."""
        state = make_state(make_pod(volumes=[{'name': 'v', 'persistentVolumeClaim': source}]), can=can)
        (state.paths.volumes / 'v').mkdir(parents=True, exist_ok=True)
        container = Container({'volumeDevices': [{'name': 'v', 'devicePath': '/dev/v'}]}, 'ephemeral', None)
        step = BlockDevices(SimpleNamespace(node_root=None))
        spec, notes = await step(state, container, ContainerSpec('', 'c', 0, (), {}, '/', ''))
        return [mount.target for mount in spec.mounts], [note.reason for note in notes]

    return describe


async def test_a_directory_never_gets_the_mount_of_a_device(describe):
    with pytest.raises(ContainerConfigError, match='it is not a block device'):
        await describe(Capabilities(isolates_fs=True))


async def test_a_pod_is_told_what_the_node_does_not_do_for_its_device(describe, monkeypatch):
    monkeypatch.setattr(block_devices, 'stat', SimpleNamespace(S_ISBLK=stat.S_ISDIR))
    assert await describe(Capabilities(isolates_fs=True)) == (['/dev/v'], [])
    assert await describe(Capabilities(isolates_fs=True), readOnly=True) == (['/dev/v'], ['ReadOnlyNotEnforced'])
    assert await describe(Capabilities()) == ([], ['MountPathUnavailable'])


@pytest.mark.parametrize(
    ('mode', 'words'), [(stat.S_IFCHR | 0o666, 'is not a block device'), (stat.S_IFBLK | 0o660, 'does not own')]
)
def test_a_raw_volume_needs_a_block_device_that_the_agents_user_can_open(monkeypatch, mode, words):
    monkeypatch.setattr(os, 'geteuid', lambda: 1000)
    check_device('/dev/x', SimpleNamespace(st_mode=stat.S_IFBLK | 0o600, st_uid=1000))
    with pytest.raises(VolumeError, match=words):
        check_device('/dev/x', SimpleNamespace(st_mode=mode, st_uid=0))


def test_the_type_of_a_file_system_cannot_be_a_path(make_state):
    state = make_state(can=Capabilities(isolates_fs=True, ids=UserIdMode.ROOT))
    with pytest.raises(VolumeError, match='is not the name of a file system'):
        disk_of(state, {'spec': {'local': {'path': '/dev/x', 'fsType': 'x/../y'}}}, None, read_only=False)
