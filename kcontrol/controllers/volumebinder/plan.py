"""Which volume a claim gets, and the phases of both. Pure.

The binding is written in an order that a crash cannot break: first the volume names the claim (by uid), which is the
decision; then the claim names the volume. The next pass completes a half-written binding.
A claim that waits for its first consumer is left to the scheduler, which reserves a volume or selects a node for it.
Source: pkg/controller/volume/persistentvolume/pv_controller.go, index.go (findBestMatchForClaim).
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from kcontrol.volumes import (
    ATTRIBUTES_CLASS_FIELD,
    BIND_COMPLETED,
    BOUND_BY_CONTROLLER,
    CLASS_ANNOTATION,
    CURRENT_ATTRIBUTES,
    SELECTED_NODE,
    WAIT_FOR_FIRST_CONSUMER,
    class_of,
    fitting_volumes,
    refers_to,
    reserved_for,
    why_unfit,
)
from kcore.contracts.localvolumes import directory_of, store_of
from kcore.meta import quantity
from kcore.meta.objects import Obj, annotations_of, deleting, get_path, name_of, status_of, uid_of

PROVISIONED_BY = 'pv.kubernetes.io/provisioned-by'
PROVISIONER = 'volume.kubernetes.io/storage-provisioner'
OLD_PROVISIONER = 'volume.beta.kubernetes.io/storage-provisioner'
DEFAULT_MARKS = ('storageclass.kubernetes.io/is-default-class', 'storageclass.beta.kubernetes.io/is-default-class')
BUILT_IN = 'kubernetes.io/'
"""The prefix of in-tree provisioners. They would be part of the controller manager, which has none here."""
Phase = Literal['Available', 'Bound', 'Released', 'Failed', 'Pending', 'Lost']
Note = tuple[str, str, str]
"""An Event to emit, as its type, reason and message."""


@dataclass(frozen=True, slots=True)
class ClaimPlan:
    """What one pass does with a claim. At most one of `bind` and `provisioner` is set."""

    phase: Phase | None = None
    """The claim's new phase; None leaves it as it is."""
    bind: Obj | None = None
    """The volume to bind."""
    provisioner: str = ''
    """The provisioner that is asked to create a volume."""
    note: Note | None = None


def default_class(claim: Obj, classes: Iterable[Obj]) -> str:
    """The class that a claim without any is given: the newest default one; '' for a claim that has or wants none."""
    if get_path(claim, 'spec.storageClassName') is not None or CLASS_ANNOTATION in annotations_of(claim):
        return ''
    marked = [s for s in classes if any(annotations_of(s).get(m) == 'true' for m in DEFAULT_MARKS)]
    newest = max((str(s['metadata'].get('creationTimestamp') or '') for s in marked), default='')
    return min((name_of(s) for s in marked if (s['metadata'].get('creationTimestamp') or '') == newest), default='')


def plan_claim(
    claim: Obj, volumes: Mapping[str, Obj], storage: Obj | None, *, waiting: Sequence[str] = ()
) -> ClaimPlan:
    """Plan one claim.

    volumes: those that it could get, by name. storage: its StorageClass, if that exists. waiting: the unscheduled pods
    that use it.
    """
    if deleting(claim) and not get_path(claim, 'spec.volumeName'):
        return ClaimPlan()
    name = str(get_path(claim, 'spec.volumeName') or '')
    if annotations_of(claim).get(BIND_COMPLETED):
        return _bound(claim, volumes.get(name))
    if not name:
        if storage is not None and storage.get('volumeBindingMode') == WAIT_FOR_FIRST_CONSUMER:
            return _awaiting(claim, volumes, storage, waiting)
        return _unbound(claim, reserved_for(claim, volumes.values()) or _best(claim, volumes.values()), storage)
    volume = volumes.get(name)
    if volume is None:
        return ClaimPlan('Pending')
    if get_path(volume, 'spec.claimRef') is None:
        why = why_unfit(volume, claim)
        if not why:
            return ClaimPlan('Bound', volume)
        text = f'Cannot bind to requested volume "{name}": {why}'
        return ClaimPlan('Pending', note=('Warning', 'VolumeMismatch', text))
    if refers_to(volume, claim):
        return ClaimPlan('Bound', volume)
    text = f'volume "{name}" already bound to a different claim.'
    return ClaimPlan('Pending', note=('Warning', 'FailedBinding', text))


def _bound(claim: Obj, volume: Obj | None) -> ClaimPlan:
    if not get_path(claim, 'spec.volumeName'):
        text = 'Bound claim has lost reference to PersistentVolume. Data on the volume is lost!'
        return ClaimPlan('Lost', note=('Warning', 'ClaimLost', text))
    if volume is None:
        text = 'Bound claim has lost its PersistentVolume. Data on the volume is lost!'
        return ClaimPlan('Lost', note=('Warning', 'ClaimLost', text))
    ref = get_path(volume, 'spec.claimRef')
    # A claim in use outlasts the removal of its uid. One that was restored with its annotations does not bind by name.
    is_in_use = get_path(claim, 'status.phase') == 'Bound' and refers_to(volume, claim)
    if ref is None or ref.get('uid') == uid_of(claim) or is_in_use:
        return ClaimPlan('Bound', volume)
    text = 'Two claims are bound to the same volume, this one is bound incorrectly'
    return ClaimPlan('Lost', note=('Warning', 'ClaimMisbound', text))


def _awaiting(claim: Obj, volumes: Mapping[str, Obj], storage: Obj, waiting: Sequence[str]) -> ClaimPlan:
    """Plan a claim that waits for its first consumer. It stays pending for a pod that sets `nodeName` itself."""
    found = reserved_for(claim, volumes.values())
    if found is None and not annotations_of(claim).get(SELECTED_NODE):
        return ClaimPlan('Pending', note=_awaited(waiting))
    return _unbound(claim, found, storage)


def _best(claim: Obj, volumes: Iterable[Obj]) -> Obj | None:
    return next(iter(fitting_volumes(claim, volumes)), None)


def _unbound(claim: Obj, found: Obj | None, storage: Obj | None) -> ClaimPlan:
    if found is not None:
        return ClaimPlan('Bound', found)
    if not class_of(claim):
        text = 'no persistent volumes available for this claim and no storage class is set'
        return ClaimPlan('Pending', note=('Normal', 'FailedBinding', text))
    if storage is None:
        text = f'storageclass.storage.k8s.io "{class_of(claim)}" not found'
        return ClaimPlan('Pending', note=('Warning', 'ProvisioningFailed', text))
    maker = str(storage.get('provisioner') or '')
    if maker.startswith(BUILT_IN):
        text = f'no volume plugin matched name: {maker}'
        return ClaimPlan('Pending', note=('Warning', 'ProvisioningFailed', text))
    text = (
        f"Waiting for a volume to be created either by the external provisioner '{maker}' or manually by the system "
        'administrator. If volume creation is delayed, please verify that the provisioner is running and correctly '
        'registered.'
    )
    return ClaimPlan('Pending', provisioner=maker, note=('Normal', 'ExternalProvisioning', text))


def _awaited(waiting: Sequence[str]) -> Note:
    if not waiting:
        return 'Normal', 'WaitForFirstConsumer', 'waiting for first consumer to be created before binding'
    pods = f'pod{"s" if len(waiting) > 1 else ""} {",".join(waiting)}'
    return 'Normal', 'WaitForPodScheduled', f'waiting for {pods} to be scheduled'


@dataclass(frozen=True, slots=True)
class VolumePlan:
    phase: Phase
    claim_ref: Obj | None = None
    """The new `spec.claimRef`; None leaves it as it is."""
    unbind: bool = False
    """Whether to drop the claim reference that we wrote, because the claim chose another volume."""
    note: Note | None = None


def plan_volume(volume: Obj, claim: Obj | None) -> VolumePlan:
    """Plan one volume. `claim` is the one that `spec.claimRef` names, if it exists."""
    ref = get_path(volume, 'spec.claimRef')
    if ref is None or not ref.get('uid'):
        return VolumePlan('Available')
    if claim is None or uid_of(claim) != ref['uid']:
        return _released(volume)
    chosen = get_path(claim, 'spec.volumeName')
    if not chosen or chosen == name_of(volume):
        return VolumePlan('Bound')
    if annotations_of(volume).get(PROVISIONED_BY) and _policy(volume) == 'Delete':
        return _released(volume)  # provisioned for this claim, which does not need it
    if annotations_of(volume).get(BOUND_BY_CONTROLLER):
        return VolumePlan('Available', unbind=True)
    return VolumePlan('Available', claim_ref={k: v for k, v in ref.items() if k not in ('uid', 'resourceVersion')})


def _policy(volume: Obj) -> str:
    return str(get_path(volume, 'spec.persistentVolumeReclaimPolicy') or '')


def recycled_directory(volume: Obj) -> str:
    """The directory that the policy Recycle empties; empty if there is none.

    Upstream has no recycler for `local`. Our provisioner's volumes have that type, but stand for `hostPath` volumes.
    """
    return directory_of(volume) if store_of(volume) or get_path(volume, 'spec.hostPath') else ''


def _released(volume: Obj) -> VolumePlan:
    """Plan a volume that has lost its claim. Its provisioner deletes it if the reclaim policy is Delete."""
    if get_path(volume, 'status.phase') == 'Failed':  # final, so no upgrade or edit empties a volume that was given up
        return VolumePlan('Failed')
    if _policy(volume) == 'Recycle' and not (recycled_directory(volume) or get_path(volume, 'spec.nfs')):
        return VolumePlan('Failed', note=('Warning', 'VolumeFailedRecycle', 'No recycler plugin found for the volume!'))
    has_deleter = annotations_of(volume).get(PROVISIONED_BY) or get_path(volume, 'spec.csi')
    if _policy(volume) == 'Delete' and not has_deleter:
        what = f'error getting deleter volume plugin for volume "{name_of(volume)}"'
        text = f'{what}: no deletable volume plugin matched'
        return VolumePlan('Failed', note=('Warning', 'VolumeFailedDelete', text))
    return VolumePlan('Released')


def claim_status(claim: Obj, volume: Obj | None, phase: Phase) -> Obj:
    """The claim's complete new status. Once it is bound, only its driver changes its capacity and attributes class."""
    old = status_of(claim)
    if phase != 'Bound' or volume is None:
        return {k: v for k, v in old.items() if k not in ('accessModes', 'capacity', CURRENT_ATTRIBUTES)} | {
            'phase': phase
        }
    capacity = old['capacity'] if old.get('phase') == 'Bound' and old.get('capacity') else volume['spec']['capacity']
    status = {**old, 'phase': 'Bound', 'accessModes': volume['spec'].get('accessModes') or [], 'capacity': capacity}
    if old.get('phase') != 'Bound' and volume['spec'].get(ATTRIBUTES_CLASS_FIELD):
        status[CURRENT_ATTRIBUTES] = volume['spec'][ATTRIBUTES_CLASS_FIELD]
    return status


def needs_growth(claim: Obj) -> bool:
    """Whether a bound claim requests more than its capacity."""
    wanted = get_path(claim, 'spec.resources.requests.storage')
    given = get_path(claim, 'status.capacity.storage')
    bound = get_path(claim, 'status.phase') == 'Bound'
    return bool(bound and wanted and given and quantity.parse(wanted) > quantity.parse(given))
