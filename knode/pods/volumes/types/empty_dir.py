"""`emptyDir`: a directory that lives as long as the pod."""

import os
import stat
from pathlib import Path

from kcore import presence
from kcore.meta import quantity
from knode.node.errors import VolumeError
from knode.pods.resources import memory_limit
from knode.pods.state import PodState
from knode.pods.volumes.types.volume import Volume
from knode.runtime.tracer.filesystem import stored


async def empty_dir(volume: Volume) -> None:
    source = volume.source
    path = volume.path
    gid = volume.gid
    medium = source.get('medium') or ''
    if medium.startswith('HugePages'):
        raise VolumeError(f'emptyDir medium {medium} is not supported by this node')
    if medium not in {'', 'Memory'}:
        raise VolumeError(f'unknown storage medium "{medium}"')
    if presence.is_symlink(path) and not (volume.state.driver.capabilities.is_traced and presence.exists(path)):
        path.unlink()  # the machine's memory was cleared, or the sandbox holds the volume now
    if medium and volume.state.driver.capabilities.is_traced and not presence.exists(path):
        path = _in_shared_memory(volume)
    volume.host.env.disk.mkdir(path, 0o777)
    if gid is not None:
        os.chown(path, -1, gid)
    has_notes = volume.state.driver.capabilities.has_notes
    group = volume.fs_group if has_notes else gid
    inherited = 0 if group is None else stat.S_ISGID
    sticky = stat.S_ISVTX if medium else 0  # as the root of a new tmpfs is
    path.chmod(0o777 | inherited | sticky)  # the umask must not narrow it: other users share it
    if has_notes:
        stored.give_to_root(path, group or 0)


def _in_shared_memory(volume: Volume) -> Path:
    """Link a traced pod's volume to the machine's tmpfs, if that is fit for it. Returns the directory to create."""
    memory = volume.host.memory.data_directory(volume.state.uid)
    if memory is None or os.statvfs(memory).f_flag & os.ST_NOEXEC:
        text = f'Volume "{volume.path.name}" lies on disk: the node\'s tmpfs is missing, too small, or mounted noexec'
        volume.host.emit(volume.pod, 'Warning', 'VolumeOnDisk', text)
        return volume.path
    volume.lead_to(memory / volume.path.name)
    return memory / volume.path.name


def in_memory(state: PodState) -> dict[str, int]:
    """The size limit of each `emptyDir` that the sandbox holds in memory, by its directory; 0 for no limit."""
    if not state.driver.capabilities.isolates_fs:
        return {}
    found = {}
    for volume in state.pod['spec'].get('volumes') or ():
        source = volume.get('emptyDir') or {}
        if source.get('medium') == 'Memory':
            limits = quantity.value(source.get('sizeLimit') or '0'), memory_limit(state.pod['spec'])
            found[str(state.paths.volumes / volume['name'])] = min(filter(None, limits), default=0)
    return found
