"""`fsGroup` for the volumes that outlive their pod. Source: pkg/volume/local, pkg/volume/volume_linux.go.

Irreversible: a `local` volume gets the group only if the pod mounts it for writing, and no other pod of the node has
it, by the agent's own states under a lock.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import weakref
from collections.abc import AsyncIterator
from pathlib import Path
from typing import TYPE_CHECKING

from kcore import presence
from kcore.meta.objects import get_path, namespace_of
from knode.localvolumes.store import run_operations
from knode.node.errors import VolumeError
from knode.pods.state import PodState
from knode.pods.volumes import claims
from knode.pods.volumes.types.volume import Volume, volumes_used_as

if TYPE_CHECKING:
    from knode.runtime.node_root import OpenedPath

_locks: weakref.WeakValueDictionary[Path, asyncio.Lock] = weakref.WeakValueDictionary()
"""The lock of each directory or device that is being set up as a `local` volume."""


async def apply_group(volume: Volume, path: str, opened: OpenedPath | None = None) -> None:
    """Apply `fsGroup` to a directory. opened: that directory's descriptor, if it lies in the node's root."""
    if volume.fs_group is None or volume.source.get('readOnly'):
        return
    call = 'give_to_group', opened.pinned if opened else path, volume.fs_group, checks_every_file(volume)
    (result,) = await run_operations(call, fds=[opened.fd] if opened else [])
    if 'error' in result:
        raise VolumeError(f'applyFSGroup failed: {result["error"]}')


def checks_every_file(volume: Volume) -> bool:
    """Whether `fsGroup` is also applied if the volume's root directory has it. That is done once for a pod."""
    policy = get_path(volume.pod, 'spec.securityContext.fsGroupChangePolicy')
    return policy != 'OnRootMismatch' and not os.path.lexists(volume.path)


@contextlib.asynccontextmanager
async def first_use(volume: Volume, target: Path) -> AsyncIterator[bool]:
    """Yield whether this pod uses a `local` volume, and no other of the node has it. Only then does `fsGroup` apply.

    The block has to create `volume.path` last, because that tells the next pod that this one has the volume.
    target:  the volume's directory or device. The pods that set it up take turns.
    """
    if not volume.is_used:
        yield False
        return
    async with _locks.setdefault(target, asyncio.Lock()):
        others = [one.pod for one in volume.host.states() if one is not volume.state and _has(one, volume, target)]
        groups = {get_path(pod, 'spec.securityContext.fsGroup') for pod in others}
        if others and volume.fs_group is not None and volume.fs_group not in groups:
            text = f'fsGroup {volume.fs_group} is not applied to volume "{volume.path.name}", which another pod has'
            volume.host.emit(volume.pod, 'Warning', 'AlreadyMountedVolume', text)
        yield not others


def _has(other: PodState, volume: Volume, target: Path) -> bool:
    """Whether a pod that has not ended has mounted the volume's claim, or another claim of the same directory."""
    if not other.holds_resources:
        return False
    wanted = namespace_of(volume.pod), claims.name_of(volume.pod, volume.spec)
    for spec in other.pod['spec'].get('volumes') or ():
        claim = claims.name_of(other.pod, spec)
        if not claim or spec['name'] not in volumes_used_as(other.pod, 'volumeMounts'):
            continue
        path = other.paths.volumes / spec['name']
        if presence.is_symlink(path) and path.readlink() == target:
            return True
        if (namespace_of(other.pod), claim) == wanted and presence.exists(path):  # a disk has a directory and no link
            return True
    return False
