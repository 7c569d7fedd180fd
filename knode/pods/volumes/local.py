"""Finds what the path of a hand-made `local` PersistentVolume is: a directory, or a block device with a file system.

Source: pkg/volume/local.
"""

from __future__ import annotations

import os
import re
import stat
from pathlib import Path
from typing import TYPE_CHECKING

from kcore.meta.objects import Obj, name_of
from knode.localvolumes.disks import Disk
from knode.node.errors import VolumeError
from knode.pods.state import PodState
from knode.pods.volumes.filesystems import WHO_CAN, can_mount

if TYPE_CHECKING:
    from knode.localvolumes.holding import Root

MISSING = "It is a path of the node's own root directory; --mount MACHINE_PATH:NODE_PATH adds one of the machine"


async def find(root: Root | None, persistent: Obj) -> tuple[Path, os.stat_result]:
    """The path by which a pod's volume leads to a `local` volume, and the file there. Raises NodeError, OSError."""
    path = persistent['spec']['local']['path']
    try:
        if root is None:
            return Path(path), os.stat(path)
        async with root.open(path) as found:
            return root.outside(found.path), os.fstat(found.fd)
    except FileNotFoundError:
        missing = f'path "{path}" of persistent volume "{name_of(persistent)}" does not exist on this node'
        raise VolumeError(missing if root is None else f'{missing}. {MISSING}') from None


def disk_of(state: PodState, persistent: Obj, device: os.stat_result, *, read_only: bool) -> Disk:
    """The disk of a volume whose path is this block device. Raises VolumeError if the node cannot mount it."""
    source = persistent['spec']['local']
    if not can_mount(state):
        remedy = "Mount it yourself, and use that directory as the volume's path"
        raise VolumeError(f'{source["path"]} is a block device, which {WHO_CAN}. {remedy}')
    fs_type = source.get('fsType') or 'ext4'
    if not re.fullmatch(r'\w+', fs_type):  # it becomes a part of a program's name
        raise VolumeError(f'fsType "{fs_type}" is not the name of a file system')
    return Disk(_machine_path(device), fs_type, tuple(persistent['spec'].get('mountOptions') or ()), read_only)


def _machine_path(device: os.stat_result) -> str:
    """The machine's path of a block device, which may have any path in a node's root directory."""
    number = f'{os.major(device.st_rdev)}:{os.minor(device.st_rdev)}'
    name = os.path.basename(os.readlink(f'/sys/dev/block/{number}'))
    path = f'/dev/{name.replace("!", "/")}'  # sysfs writes a slash as an exclamation mark
    found = os.stat(path)
    if not stat.S_ISBLK(found.st_mode) or found.st_rdev != device.st_rdev:
        raise VolumeError(f"the machine's {path} is not the block device {number}")
    return path
