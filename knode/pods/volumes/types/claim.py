"""`persistentVolumeClaim` and `ephemeral`: the directory or the block device that backs the claim's volume."""

from dataclasses import replace
from pathlib import Path

from kcore.contracts.localvolumes import SIMULATED_STORE, store_of
from kcore.meta.objects import Obj, get_path, labels_of, name_of, namespace_of
from kcore.meta.selectors import selects_node
from knode.node.errors import ClaimError, VolumeAffinityError, VolumeError
from knode.pods.cases import GapCase
from knode.pods.state import PodState
from knode.pods.volumes import claims
from knode.pods.volumes.types.csi import csi
from knode.pods.volumes.types.empty_dir import empty_dir
from knode.pods.volumes.types.hand_made import hand_made, simulated
from knode.pods.volumes.types.host_path import of_machine
from knode.pods.volumes.types.local import directory
from knode.pods.volumes.types.nfs import nfs
from knode.pods.volumes.types.volume import Volume, volumes_used_as


async def claim(volume: Volume) -> None:
    found, persistent = await claims.bound_volume(volume.host.objects, volume.pod, volume.spec)
    node = volume.host.node()
    required = get_path(persistent, 'spec.nodeAffinity.required')
    if node and required and not selects_node(required, name_of(node), labels_of(node)):
        raise VolumeAffinityError(name_of(persistent))  # the pod has bypassed the scheduler
    _check_mode(volume, persistent)
    if volume.is_used and persistent['spec'].get('accessModes') == ['ReadWriteOncePod']:
        _take_exclusively(volume, name_of(found))
    await _set_up(volume, persistent)
    if volume.is_used:
        if store_of(persistent) and 'ReadWriteMany' in persistent['spec'].get('accessModes', ()):
            volume.host.record_pod_case(GapCase.SHARED_CLAIM, volume.pod)
        _note_group(volume.state, claims.group_of(persistent))
        await volume.expansions.after_mount(volume.pod, volume.spec, persistent)


def _note_group(state: PodState, group: int | None) -> None:
    """Keep a volume's group in the checkpoint, so that a container can restart with it while the API is down."""
    known = state.checkpoint.volume_groups
    if group is not None and group not in known:
        state.checkpoint = replace(state.checkpoint, volume_groups=(*known, group))
        state.unsaved |= state.handle is not None


def _check_mode(volume: Volume, persistent: Obj) -> None:
    name = volume.spec['name']
    mode, field = ('Block', 'volumeMounts') if claims.is_block(persistent) else ('Filesystem', 'volumeDevices')
    if name in volumes_used_as(volume.pod, field):
        raise ClaimError(f'volume {name} has volumeMode {mode}, but is specified in {field}')
    if claims.is_block(persistent) and 'hostPath' in persistent['spec']:
        raise VolumeError(f'persistent volume "{name_of(persistent)}": a hostPath cannot have volumeMode Block')


def _take_exclusively(volume: Volume, name: str) -> None:
    """Raise VolumeError while another pod of the node uses the claim. Such pods have bypassed the scheduler."""
    state = volume.state
    if not state.sandbox and any(
        _uses(other, namespace_of(state.pod), name) for other in volume.host.states() if other is not state
    ):
        raise VolumeError('volume uses the ReadWriteOncePod access mode and is already in use by another pod')
    state.exclusive_claims.add(name)


def _uses(state: PodState, namespace: str, name: str) -> bool:
    pod = state.pod
    if namespace_of(pod) != namespace or not state.holds_resources:
        return False
    if not state.sandbox:
        return name in state.exclusive_claims
    # An earlier agent may have started this pod, so only its spec tells what it has mounted.
    used = volumes_used_as(pod, 'volumeMounts', 'volumeDevices')
    return any(claims.name_of(pod, one) == name for one in pod['spec'].get('volumes') or () if one['name'] in used)


async def _set_up(volume: Volume, persistent: Obj) -> None:
    name = name_of(persistent)
    spec = persistent['spec']
    if volume.host.root is not None:
        simulated(volume, persistent, volume.host.root)
    elif store_of(persistent) == SIMULATED_STORE:
        await empty_dir(volume)
    elif 'csi' in spec:
        await csi(volume, persistent)
    elif 'local' in spec and store_of(persistent):
        await _of_store(volume, persistent)
    elif 'hostPath' in spec or 'local' in spec:
        await hand_made(volume, persistent)
    elif 'nfs' in spec:
        await nfs(volume, persistent)
    else:
        raise VolumeError(f'persistent volume "{name}": only hostPath, local, nfs and csi are supported by this node')


async def _of_store(volume: Volume, persistent: Obj) -> None:
    """Set up a volume of the built-in provisioner. The path in its spec is out of date once the store was moved."""
    name = name_of(persistent)
    path = volume.host.store.data(name) if volume.host.store is not None else persistent['spec']['local']['path']
    if not volume.host.env.disk.exists(Path(path)):
        raise VolumeError(f'path "{path}" of persistent volume "{name}" does not exist on this node')
    await directory(volume, persistent, of_machine(Path(path), 'Directory'))
