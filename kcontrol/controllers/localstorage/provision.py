"""Creates, expands and deletes the volumes of claims.

The key is the volume's name, `pvc-<uid of the claim>`, so one reconcile sees claim, LocalVolume and PersistentVolume.
The PersistentVolume is created after the directory and removed after it.
Source of annotations and event reasons: sig-storage-lib-external-provisioner, external-resizer.

Irreversible: the directory of a claim that went unbound is deleted only if it was never handed over, and a read finds
no volume.
"""

import contextlib
import math
from collections.abc import Iterable

from kclient.confirm import confirm_absent, confirm_version, read
from kclient.errors import AlreadyExists
from kcontrol.controller import Ctx, Result, Watching, controller, no_keys, own_key
from kcontrol.controllers.localstorage import attributes, placement
from kcontrol.controllers.localstorage.released import confirm_released, is_claim_of
from kcontrol.controllers.localstorage.snapshots import SNAPSHOTS, TORN
from kcontrol.controllers.localstorage.stores import (
    RETRY,
    VolumeRefusal,
    discard,
    hand_over,
    is_ready,
    order,
    set_finalizer,
    spare,
    usage,
)
from kcontrol.controllers.volumebinder.plan import PROVISIONED_BY, PROVISIONER, needs_growth
from kcontrol.derived import derived_index
from kcontrol.freevolumes import FreeVolumes
from kcontrol.kinds import STORAGECLASSES
from kcontrol.scheduler.nodeinfo import HOSTNAME_LABEL
from kcontrol.volumes import (
    ATTRIBUTES_CLASS_FIELD,
    SELECTED_NODE,
    WAIT_FOR_FIRST_CONSUMER,
    by_used_claim,
    claim_ref,
    class_of,
    requested_size,
    size_of,
)
from kcore.contracts.components import STORAGE_NAMESPACE, package_behind
from kcore.contracts.localvolumes import (
    DRIVER,
    LOCAL_PATH,
    LOCALVOLUMES,
    SNAPSHOTCONTENTS,
    STORE_KEY,
    claim_key,
    format_size,
    store_of,
    store_of_node,
)
from kcore.meta.gvk import NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS
from kcore.meta.objects import (
    Obj,
    annotations_of,
    deleting,
    get_path,
    key_of,
    labels_of,
    name_of,
    status_of,
    uid_of,
)

FINALIZER = 'storage.kubeling.dev/data'
SHARED_MODES = frozenset({'ReadWriteMany', 'ReadOnlyMany'})


def _new_name(claim: Obj) -> Iterable[str]:
    return (f'pvc-{uid_of(claim)}',)


def _volumes_of_claim(_: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    claim = new or old or {}
    return filter(None, (*_new_name(claim), get_path(claim, 'spec.volumeName')))


def _waiting_claims(c: Ctx, _old: Obj | None, _new: Obj | None) -> Iterable[str]:
    return (name for x in c.list(PERSISTENTVOLUMECLAIMS) if not x['spec'].get('volumeName') for name in _new_name(x))


def _claims_of_provisioner(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    return _waiting_claims(c, old, new) if old is None and new is not None and package_behind(new) else ()


def _is_ours(c: Ctx, provisioner: str | None) -> bool:
    """Whether this controller serves a class. The real local-path provisioner takes its name back when installed."""
    if provisioner == LOCAL_PATH:
        return any(map(package_behind, c.in_namespace(PODS, STORAGE_NAMESPACE)))
    return provisioner == DRIVER


@controller(
    'volumeprovisioner',
    primary=PERSISTENTVOLUMES,
    watches=[
        Watching(PERSISTENTVOLUMECLAIMS, _volumes_of_claim),
        Watching(LOCALVOLUMES, own_key),
        *(Watching(r, _waiting_claims) for r in (STORAGECLASSES, SNAPSHOTS)),
        *(Watching(r, no_keys) for r in (NODES, SNAPSHOTCONTENTS)),
        Watching(PODS, _claims_of_provisioner),
    ],
)
async def reconcile(c: Ctx, name: str) -> Result | None:
    """Reconcile one provisioned volume. There is one worker, so that two claims cannot count on the same free space."""
    volume = c.get(PERSISTENTVOLUMES, name)
    local = c.get(LOCALVOLUMES, name)
    if volume is not None:
        return await _keep(c, volume, local) if store_of(volume) else None
    claims = c.indexed(PERSISTENTVOLUMECLAIMS, _new_name, name)
    if claims and not deleting(claims[0]) and not claims[0]['spec'].get('volumeName'):
        return await _provision(c, name, claims[0], local)
    if local is not None and local['spec'].get('new') and not local['spec'].get('snapshot'):
        await confirm_absent(c.client, PERSISTENTVOLUMES, name)
        await discard(c, local)  # its claim no longer waits for it
    return None


async def _provision(c: Ctx, name: str, claim: Obj, local: Obj | None) -> Result | None:
    storage = c.get(STORAGECLASSES, class_of(claim))
    if storage is None or not _is_ours(c, storage.get('provisioner')):
        return None
    if (
        PROVISIONER not in annotations_of(claim)
        and derived_index(c, PERSISTENTVOLUMES, FreeVolumes).search(claim).best()
    ):
        return None  # it can bind to an existing volume
    try:
        if local is None:
            await _order(c, name, claim, storage)
        elif is_ready(local):
            await _create_volume(c, claim, storage, local)
        else:
            error = status_of(local).get('error')
            if error:
                raise VolumeRefusal(f'node {local["spec"]["nodeName"]}: {error}')
    except VolumeRefusal as e:
        text = f'failed to provision volume with StorageClass "{name_of(storage)}": {e}'
        c.event(claim, 'Warning', 'ProvisioningFailed', text)
        return RETRY
    return None


async def _order(c: Ctx, name: str, claim: Obj, storage: Obj) -> None:
    """Check a claim, choose its node, and create its LocalVolume.

    The checks also run before a pod is scheduled, because the scheduler's events do not say what is wrong with a claim.
    """
    placement.check_claim(claim)
    await attributes.check_class(c, claim)
    source = placement.source_of(c, claim) or {}
    store = get_path(source, 'spec.store') or ''
    size = math.ceil(requested_size(claim))
    if store and store != store_of(claim):
        claim = await c.patch(PERSISTENTVOLUMECLAIMS, claim, {'metadata': {'annotations': {STORE_KEY: store}}})
    selected = annotations_of(claim).get(SELECTED_NODE, '')
    try:
        node = placement.choose_node(c, name, size, storage, selected=selected, store=store)
    except VolumeRefusal:
        placed = any(pod['spec'].get('nodeName') for pod in c.indexed(PODS, by_used_claim, key_of(claim)))
        if selected and not placed:  # the scheduler chooses again
            await c.patch(PERSISTENTVOLUMECLAIMS, claim, {'metadata': {'annotations': {SELECTED_NODE: None}}})
        raise
    # The binder sets that annotation when no existing volume fits.
    is_asked = annotations_of(claim).get(PROVISIONER) == storage['provisioner']
    if is_asked and (selected or storage.get('volumeBindingMode') != WAIT_FOR_FIRST_CONSUMER):
        store = store_of_node(node)
        await order(c, name, store, name_of(node), new=True, size=size, owner=key_of(claim), source=name_of(source))
        usage(c).promise(name, store, size)


async def _create_volume(c: Ctx, claim: Obj, storage: Obj, local: Obj) -> None:
    name = name_of(local)
    spec = local['spec']
    status = local['status']
    node = c.get(NODES, annotations_of(claim).get(SELECTED_NODE) or spec['nodeName']) or {}
    reach = {STORE_KEY: spec['store']}
    if SHARED_MODES.isdisjoint(claim['spec']['accessModes']) and store_of_node(node) == spec['store']:
        reach = {HOSTNAME_LABEL: labels_of(node)[HOSTNAME_LABEL]} if HOSTNAME_LABEL in labels_of(node) else reach
    rules = [{'key': key, 'operator': 'In', 'values': [value]} for key, value in reach.items()]
    volume = {
        'metadata': {
            'name': name,
            'annotations': {PROVISIONED_BY: DRIVER, STORE_KEY: spec['store']},
            'finalizers': [FINALIZER],
        },
        'spec': {
            'accessModes': claim['spec']['accessModes'],
            'capacity': {'storage': get_path(claim, 'spec.resources.requests.storage')},
            'claimRef': claim_ref(claim),
            'local': {'path': status['path']},
            'nodeAffinity': {'required': {'nodeSelectorTerms': [{'matchExpressions': rules}]}},
            'persistentVolumeReclaimPolicy': storage.get('reclaimPolicy') or 'Delete',
            'storageClassName': name_of(storage),
            ATTRIBUTES_CLASS_FIELD: claim['spec'].get(ATTRIBUTES_CLASS_FIELD) or None,
        },
    }
    with contextlib.suppress(AlreadyExists):
        await c.client.create(PERSISTENTVOLUMES, volume)
        note = '; its size is not enforced, which needs project quotas' if status.get('enforced') is False else ''
        c.event(claim, 'Normal', 'ProvisioningSucceeded', f'Successfully provisioned volume {name}{note}')
        if status.get('torn'):
            c.event(claim, 'Warning', *TORN)


async def _keep(c: Ctx, volume: Obj, local: Obj | None) -> Result | None:
    name = name_of(volume)
    phase = status_of(volume).get('phase')
    claim = c.get(PERSISTENTVOLUMECLAIMS, claim_key(volume))
    uid = get_path(volume, 'spec.claimRef.uid')
    if claim is not None and not is_claim_of(volume, claim):
        claim = None
    local = local and await hand_over(c, local)
    # The policy applies to a volume that has lost its claim. One that waits for a claim, as after a restore, is spared.
    doomed = bool(uid) and volume['spec'].get('persistentVolumeReclaimPolicy') == 'Delete'
    if deleting(volume) and claim is None and phase != 'Bound':
        await confirm_released(c, volume)
        local = await read(c.client, LOCALVOLUMES, name)
        if local and not doomed:
            await spare(c, local)
        elif local and not await discard(c, local):
            error = status_of(local).get('error')
            if error:
                c.event(volume, 'Warning', 'VolumeFailedDelete', error)
            return RETRY
        await set_finalizer(c, PERSISTENTVOLUMES, volume, FINALIZER, present=False)
    elif local is None:
        await confirm_version(c.client, PERSISTENTVOLUMES, volume)  # it may be gone too, which would leave an orphan
        try:
            await order(c, name, store_of(volume), size=math.ceil(size_of(volume)), owner=claim_key(volume))
        except VolumeRefusal as e:
            c.event(volume, 'Warning', 'VolumeConditionAbnormal', str(e))
            return RETRY
    elif claim is not None:
        await spare(c, local)
        _report_condition(c, claim, local)
        return await _expand(c, claim, volume, local) if needs_growth(claim) else None
    elif doomed and phase == 'Released':
        await confirm_released(c, volume)
        await c.delete(PERSISTENTVOLUMES, volume)
    return None


def _report_condition(c: Ctx, claim: Obj, local: Obj) -> None:
    status = status_of(local)
    size = local['spec']['size']
    error = status.get('error')
    if error:
        c.event(claim, 'Warning', 'VolumeConditionAbnormal', f'node {local["spec"]["nodeName"]}: {error}')
    elif status.get('used', 0) > size:
        text = f'the volume holds {format_size(status["used"])}, more than its capacity of {format_size(size)}'
        c.event(claim, 'Warning', 'VolumeOverCapacity', text)


async def _expand(c: Ctx, claim: Obj, volume: Obj, local: Obj) -> Result | None:
    name = name_of(local)
    store = local['spec']['store']
    size = math.ceil(requested_size(claim))
    if local['spec']['size'] < size:
        try:
            placement.check_room(c, store, name, size)
        except VolumeRefusal as e:
            c.event(claim, 'Warning', 'VolumeResizeFailed', str(e))
            return RETRY
        await c.patch(LOCALVOLUMES, local, {'spec': {'size': size}})
        usage(c).promise(name, store, size)
    elif status_of(local).get('size', 0) >= size:
        grown = {'capacity': {'storage': get_path(claim, 'spec.resources.requests.storage')}}
        await c.patch(PERSISTENTVOLUMES, volume, {'spec': grown})
        await c.patch(PERSISTENTVOLUMECLAIMS, claim, {'status': grown}, subresource='status')
        c.event(claim, 'Normal', 'VolumeResizeSuccessful', 'Resize volume succeeded')
    return None
