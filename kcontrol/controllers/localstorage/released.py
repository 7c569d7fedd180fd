"""The facts that justify deleting or emptying a PersistentVolume, confirmed with the API server.

Irreversible: a released volume is deleted, or its files ordered deleted, only if its `claimRef` has a uid, and after
reads of the claim and of the volume with its policy. `Retain` withdraws the order. Recycling also needs a list in which
no pod uses the volume.
"""

from kclient.confirm import confirm_version, outdated_error, read
from kcontrol.controller import Ctx
from kcontrol.controllers.localstorage.stores import VolumeRefusal
from kcontrol.paging import list_in_pages
from kcontrol.volumes import by_used_claim
from kcore.contracts.localvolumes import claim_key
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS
from kcore.meta.objects import Obj, get_path, is_pod_finished, key_of, name_of, status_of, uid_of


class VolumeInUse(VolumeRefusal):
    """A pod still uses a volume whose claim is gone."""


async def confirm_released(c: Ctx, volume: Obj) -> Obj | None:
    """Confirm with the server that a PersistentVolume is unchanged, and that its claim is gone or has another volume.

    Returns the claim that has the name in `claimRef` now, if any. Raises Conflict.
    """
    ref = get_path(volume, 'spec.claimRef') or {}
    claim = await read(c.client, PERSISTENTVOLUMECLAIMS, ref.get('name', ''), ref.get('namespace', ''))
    if claim is not None and is_claim_of(volume, claim):
        raise outdated_error(PERSISTENTVOLUMECLAIMS, claim)
    await confirm_version(c.client, PERSISTENTVOLUMES, volume)
    return claim


def is_claim_of(volume: Obj, claim: Obj) -> bool:
    """Whether the volume is reserved for this very claim, and the claim has not chosen another volume."""
    chosen = claim['spec'].get('volumeName')
    return uid_of(claim) == get_path(volume, 'spec.claimRef.uid') and chosen in (None, '', name_of(volume))


async def confirm_unused(c: Ctx, volume: Obj) -> None:
    """Like `confirm_released`, but also raises VolumeInUse while a pod that has not ended uses the volume.

    A pod can outlive its claim if the claim's finalizer was removed by hand.
    Source: `isVolumeUsed` in pkg/controller/volume/persistentvolume/pv_controller.go.
    """
    key = claim_key(volume)
    pods = list_in_pages(c.client, PODS, key.partition('/')[0])
    naming = [pod async for pod in pods if key in by_used_claim(pod) and not is_pod_finished(pod)]
    successor = await confirm_released(c, volume)
    users = [key_of(pod) for pod in naming if successor is None or _precedes(pod, successor)]
    if users:
        raise VolumeInUse(f'Volume is used by pods: {",".join(users)}')


def _precedes(pod: Obj, claim: Obj) -> bool:
    """Whether a pod has mounted the volume of an earlier claim of this claim's name."""
    status = status_of(pod)
    if status.get('phase') == 'Running' and not claim['spec'].get('volumeName'):
        return True
    return bool(status.get('startTime') and status['startTime'] < claim['metadata']['creationTimestamp'])
