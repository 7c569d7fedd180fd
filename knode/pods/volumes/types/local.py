"""`local`: a hand-made PersistentVolume that is a directory, a raw block device, or a file system on a block device."""

from __future__ import annotations

import os
import stat
from functools import partial
from pathlib import Path

from kcore.meta.objects import Obj, get_path
from knode.localvolumes import disks
from knode.node.errors import VolumeError
from knode.pods.volumes import claims
from knode.pods.volumes.filesystems import FileSystem, as_root
from knode.pods.volumes.local import disk_of, find
from knode.pods.volumes.types.groups import apply_group
from knode.pods.volumes.types.volume import Volume


async def local(volume: Volume, persistent: Obj) -> None:
    path = persistent['spec']['local']['path']
    target, found = await find(volume.host, persistent)
    if claims.is_block(persistent):
        check_device(path, found)
        volume.lead_to(target)
    elif stat.S_ISDIR(found.st_mode):
        await _directory(volume, path, target)
    elif not stat.S_ISBLK(found.st_mode):
        raise VolumeError(f'{path}: only directory and block device are supported')
    elif volume.is_used:  # a kubelet does not format a disk that no container uses
        await _disk(volume, persistent, found)


def check_device(path: str, found: os.stat_result) -> None:
    """Raise VolumeError unless a file is a block device that the agent can give to a container."""
    if not stat.S_ISBLK(found.st_mode):
        raise VolumeError(f'{path} is not a block device, which volumeMode Block needs')
    if os.geteuid() not in {0, found.st_uid} and not found.st_mode & stat.S_IROTH:  # containers lose its groups
        raise VolumeError(f"the agent's user does not own the block device {path}. Change its owner, or run as root")


async def _directory(volume: Volume, path: str, target: Path) -> None:
    root = volume.host.node_root
    if root is None:
        await apply_group(volume, path)
    else:
        async with root.open(path) as opened:
            await apply_group(volume, str(target), opened)
    volume.lead_to(target)


async def _disk(volume: Volume, persistent: Obj, device: os.stat_result) -> None:
    disk = disk_of(volume.state, persistent, device, read_only=bool(volume.source.get('readOnly')))
    if volume.state.sandbox:
        raise VolumeError(f'{disk.device} cannot be mounted in a pod that has started without it')
    volume.host.env.disk.mkdir(volume.path)
    always = get_path(volume.pod, 'spec.securityContext.fsGroupChangePolicy') != 'OnRootMismatch'
    await as_root(partial(disks.prepare, disk, str(volume.path), volume.fs_group, always=always))
    volume.file_systems[volume.path] = FileSystem(partial(disks.mount, disk, str(volume.path)))
