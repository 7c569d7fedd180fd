"""`persistentVolumeClaim` and `ephemeral`: the directory of this machine that backs the claim's volume."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import TYPE_CHECKING

from kcore.contracts.localvolumes import SIMULATED, store_of
from kcore.meta.objects import get_path, name_of
from knode.localvolumes.store import perform
from knode.node.errors import VolumeError
from knode.pods.volumes import claims
from knode.pods.volumes.types.empty_dir import empty_dir
from knode.pods.volumes.types.host_path import MISSING, mount, of_machine
from knode.pods.volumes.types.volume import Volume

if TYPE_CHECKING:
    from knode.runtime.node_root import NodeRoot, Opened


async def claim(volume: Volume) -> None:
    found = await claims.bound_volume(volume.host.objects, volume.pod, volume.spec)
    name, spec, store = name_of(found), found['spec'], volume.host.store
    if spec.get('volumeMode') == 'Block':
        raise VolumeError(f'volumeMode Block of persistent volume "{name}" is not supported')
    if volume.host.root is not None and 'hostPath' not in spec:  # a simulated machine mounts every kind
        await mount(volume, {'path': f'/.volumes/{name}'})
    elif store_of(found) == SIMULATED:
        await empty_dir(volume)
    elif 'hostPath' in spec:
        await mount(volume, spec['hostPath'])
    elif 'local' in spec and volume.host.node_root is not None and not store_of(found):
        await _local_of_node(volume, volume.host.node_root, name, spec['local']['path'])
    elif 'local' in spec:
        # The path in the spec is immutable, and out of date once the store was moved.
        path = store.data(name) if store is not None and store_of(found) else spec['local']['path']
        if not volume.host.env.disk.exists(Path(path)):
            raise VolumeError(f'path "{path}" of persistent volume "{name}" does not exist on this node')
        await apply_group(volume, path)
        volume.lead_to(of_machine(Path(path), 'Directory'))
    else:
        raise VolumeError(f'persistent volume "{name}": only hostPath and local are supported by this node')


async def _local_of_node(volume: Volume, root: NodeRoot, name: str, path: str) -> None:
    try:
        async with root.open(path) as found:
            await apply_group(volume, str(root.outside(found.path)), found)
    except FileNotFoundError:
        raise VolumeError(
            f'path "{path}" of persistent volume "{name}" does not exist on this node. {MISSING}'
        ) from None
    volume.lead_to(root.outside(found.path))


async def apply_group(volume: Volume, path: str, opened: Opened | None = None) -> None:
    """Apply `fsGroup` to a directory. opened: the same, if it lies in the node's root.

    Upstream skips a volume that another pod has mounted (pkg/volume/local); we do only if its root matches.
    """
    wishes = get_path(volume.pod, 'spec.securityContext') or {}
    if 'fsGroup' not in wishes or volume.source.get('readOnly'):
        return
    always = wishes.get('fsGroupChangePolicy') != 'OnRootMismatch' and not _is_mounted(volume, path)
    call = 'give_to_group', opened.pinned if opened else path, wishes['fsGroup'], always
    (result,) = await perform(call, fds=[opened.fd] if opened else [])
    if 'error' in result:
        raise VolumeError(f'applyFSGroup failed: {result["error"]}')


def _is_mounted(volume: Volume, path: str) -> bool:
    for other in volume.state.paths.root.parent.glob('*/volumes/*'):
        with contextlib.suppress(OSError):  # not a link
            if os.readlink(other) == path:
                return True
    return False
