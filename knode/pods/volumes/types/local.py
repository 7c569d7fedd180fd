"""`local`: a hand-made PersistentVolume that is a directory, a raw block device, or a file system on a block device."""

from __future__ import annotations

import contextlib
import os
import stat
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from kcore.meta.objects import Obj, get_path
from knode.localvolumes import disks
from knode.node.errors import VolumeError
from knode.pods.volumes import claims, mount_options
from knode.pods.volumes.filesystems import FileSystem, as_root
from knode.pods.volumes.local import disk_of, find
from knode.pods.volumes.types.groups import apply_group, checks_every_file, first_use
from knode.pods.volumes.types.volume import Volume

if TYPE_CHECKING:
    from knode.localvolumes.holding import Root


async def local(volume: Volume, persistent: Obj, root: Root | None = None) -> None:
    """Set up the volume. root: the root directory that has its path, if not the node's own."""
    root = root or volume.host.node_root
    path = persistent['spec']['local']['path']
    target, found = await find(root, persistent)
    if claims.is_block(persistent):
        check_device(path, found)
        volume.lead_to(target)
    elif stat.S_ISDIR(found.st_mode):
        await directory(volume, persistent, target, root)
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


async def directory(volume: Volume, persistent: Obj, target: Path, root: Root | None = None) -> None:
    """Set up a directory with its `mountOptions` and the pod's `fsGroup`.

    root:  the root directory in which it lies, if any.
    """
    options = mount_options.options_of(persistent)
    mount_options.keep(volume.host, volume.state, volume.spec['name'], options)
    async with first_use(volume, target) as is_first:
        if is_first and 'ro' not in options:
            async with root.open(persistent['spec']['local']['path']) if root else contextlib.nullcontext() as opened:
                await apply_group(volume, str(target), opened)
        volume.lead_to(target)


async def _disk(volume: Volume, persistent: Obj, device: os.stat_result) -> None:
    disk = disk_of(volume.state, persistent, device, read_only=_is_only_read(volume))
    if volume.state.sandbox:
        raise VolumeError(f'{disk.device} cannot be mounted in a pod that has started without it')
    trial_point = volume.path.parent  # the volume's own directory must not exist before the trial has succeeded
    volume.host.env.disk.mkdir(trial_point)
    async with first_use(volume, Path(disk.device)) as is_first:
        group = volume.fs_group if is_first else None
        await as_root(partial(disks.prepare, disk, str(trial_point), group, always=checks_every_file(volume)))
        volume.host.env.disk.mkdir(volume.path)
    volume.file_systems[volume.path] = FileSystem(partial(disks.mount, disk, str(volume.path)))


def _is_only_read(volume: Volume) -> bool:
    """Whether all the pod's volumes of this claim are `readOnly`. They share one file system."""
    name = claims.name_of(volume.pod, volume.spec)
    same = (one for one in volume.pod['spec']['volumes'] if claims.name_of(volume.pod, one) == name)
    return all(get_path(one, 'persistentVolumeClaim.readOnly') for one in same)
