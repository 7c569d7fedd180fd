"""`persistentVolumeClaim` and `ephemeral`: the directory of this machine that backs the claim's volume."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from kcore.contracts.localvolumes import SIMULATED, store_of
from kcore.meta.objects import get_path, labels_of, name_of
from kcore.meta.selectors import selects_node
from knode.node.errors import VolumeAffinityError, VolumeError
from knode.pods.volumes import claims
from knode.pods.volumes.types.csi import csi
from knode.pods.volumes.types.empty_dir import empty_dir
from knode.pods.volumes.types.groups import apply_group
from knode.pods.volumes.types.host_path import MISSING, mount, of_machine
from knode.pods.volumes.types.volume import Volume

if TYPE_CHECKING:
    from knode.runtime.node_root import NodeRoot


async def claim(volume: Volume) -> None:
    found = await claims.bound_volume(volume.host.objects, volume.pod, volume.spec)
    name = name_of(found)
    spec = found['spec']
    store = volume.host.store
    node = volume.host.node()
    required = get_path(spec, 'nodeAffinity.required')
    if node and required and not selects_node(required, name_of(node), labels_of(node)):
        raise VolumeAffinityError(name)  # the pod has bypassed the scheduler
    if spec.get('volumeMode') == 'Block':
        raise VolumeError(f'volumeMode Block of persistent volume "{name}" is not supported')
    if volume.host.root is not None and 'hostPath' not in spec:  # a simulated machine mounts every kind
        await mount(volume, {'path': f'/.volumes/{name}'})
    elif store_of(found) == SIMULATED:
        await empty_dir(volume)
    elif 'csi' in spec:
        await csi(volume, found)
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
        raise VolumeError(f'persistent volume "{name}": only hostPath, local and csi are supported by this node')


async def _local_of_node(volume: Volume, root: NodeRoot, name: str, path: str) -> None:
    try:
        async with root.open(path) as found:
            await apply_group(volume, str(root.outside(found.path)), found)
    except FileNotFoundError:
        raise VolumeError(
            f'path "{path}" of persistent volume "{name}" does not exist on this node. {MISSING}'
        ) from None
    volume.lead_to(root.outside(found.path))
