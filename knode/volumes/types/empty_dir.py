"""`emptyDir`: a directory that lives as long as the pod."""

from __future__ import annotations

import os
import stat

from kcore.meta import quantity
from knode.errors import VolumeError
from knode.pods.state import PodState
from knode.volumes.types.volume import Volume


async def empty_dir(volume: Volume) -> None:
    source, path, gid = volume.source, volume.path, volume.gid
    if str(source.get('medium') or '').startswith('HugePages'):
        raise VolumeError(f'emptyDir medium {source["medium"]} is not supported by this node')
    volume.host.env.disk.mkdir(path, 0o777)
    if gid is not None:
        os.chown(path, -1, gid)
    inherited = 0 if gid is None else stat.S_ISGID
    sticky = stat.S_ISVTX if source.get('medium') == 'Memory' else 0  # as the root of a new tmpfs is
    path.chmod(0o777 | inherited | sticky)  # the umask must not narrow it: other users share it


def in_memory(state: PodState) -> dict[str, int]:
    """Directories of `emptyDir` volumes of medium Memory → most bytes; 0: no limit."""
    if not state.driver.capabilities.isolates_fs:
        return {}
    found = {}
    for volume in state.pod['spec'].get('volumes') or ():
        source = volume.get('emptyDir') or {}
        if source.get('medium') == 'Memory':
            found[str(state.paths.volumes / volume['name'])] = quantity.value(source.get('sizeLimit') or '0')
    return found
