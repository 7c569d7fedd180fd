"""Put the protecting finalizers on, and take them off what is deleted and no longer used. Mark unused claims.

Source: pkg/controller/volume/pvcprotection, pvprotection, vacprotection.
"""

import contextlib
from collections.abc import Iterable
from copy import deepcopy

from kclient.errors import NotFound
from kclient.retry import change
from kcontrol.adoption import finalizers_without
from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.paging import list_in_pages
from kcontrol.volumes import by_used_claim, claims_of
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS, VOLUMEATTRIBUTESCLASSES, Resource
from kcore.meta.objects import (
    Obj,
    controller_of,
    deleting,
    finalizers_of,
    get_path,
    is_pod_finished,
    key_of,
    name_of,
    namespace_of,
    set_condition,
    spec_of,
    status_of,
    uid_of,
)
from kcore.meta.quota import attributes_classes

CLAIM_FINALIZER = 'kubernetes.io/pvc-protection'
VOLUME_FINALIZER = 'kubernetes.io/pv-protection'
CLASS_FINALIZER = 'kubernetes.io/vac-protection'


def claims_of_pod(_: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The claims of a pod that has come, ended or gone, and so may be their first or last user."""
    if old is not None and new is not None and not _shut_down(new) and not is_pod_finished(new):
        return ()
    return by_used_claim(new or old or {})


def in_use(claim: Obj, pods: Iterable[Obj]) -> bool:
    """Whether a pod that is bound to a node uses the claim, even if that pod has ended. Pure."""
    users = (pod for pod in pods if name_of(claim) in claims_of(pod) and spec_of(pod).get('nodeName'))
    return not all(_foreign(claim, pod) for pod in users)


def _shut_down(pod: Obj) -> bool:
    return deleting(pod) and pod['metadata'].get('deletionGracePeriodSeconds') == 0


def _foreign(claim: Obj, pod: Obj) -> bool:
    """Whether the claim has the name of the pod's ephemeral volume, but the pod does not use it.

    That is so if it has another owner, or if the pod is shut down.
    """
    named = {f'{name_of(pod)}-{v.get("name")}' for v in pod['spec'].get('volumes') or () if v.get('ephemeral')}
    owner = controller_of(claim)
    return name_of(claim) in named and (owner is None or owner.get('uid') != uid_of(pod) or _shut_down(pod))


@controller('pvcprotection', primary=PERSISTENTVOLUMECLAIMS, watches=[Watching(PODS, claims_of_pod)])
async def protect_claims(c: Ctx, key: str) -> Result | None:
    claim = c.get(PERSISTENTVOLUMECLAIMS, key)
    if claim is None:
        _unused(c).pop(key, None)
        return None
    used = not _by_release(claim) or in_use(claim, c.indexed(PODS, by_used_claim, key)) or await _in_use_now(c, claim)
    await _keep(c, PERSISTENTVOLUMECLAIMS, claim, CLAIM_FINALIZER, used=used)
    if not deleting(claim) and c.gates.is_enabled('PersistentVolumeClaimUnusedSinceTime'):
        await _mark_use(c, claim)
    return None


async def _mark_use(c: Ctx, claim: Obj) -> None:
    """Update the claim's Unused condition. For this, a pod is a user from its creation until it ends."""
    pods = c.indexed(PODS, by_used_claim, key_of(claim))
    if any(not is_pod_finished(pod) and not _foreign(claim, pod) for pod in pods):
        status = 'False'
        reason = 'PodUsingPVC'
        message = 'A pod is currently referencing this PVC'
    else:
        status = 'True'
        reason = 'NoPodsUsingPVC'
        message = 'No pods are currently referencing this PVC'
    wanted = {'status': deepcopy(status_of(claim))}
    set_condition(wanted, 'Unused', status, c.now(), reason=reason, message=message)
    await c.patch_status(PERSISTENTVOLUMECLAIMS, claim, wanted['status'])


def _by_release(claim: Obj) -> tuple[str, ...]:
    """Index function: the namespace of a deleted claim that still has our finalizer."""
    waits = deleting(claim) and CLAIM_FINALIZER in finalizers_of(claim)
    return (namespace_of(claim),) if waits else ()


async def _in_use_now(c: Ctx, claim: Obj) -> bool:
    """Whether a pod uses the claim, as the server sees it.

    The cache may lack a pod that was just bound, and data would be lost.

    As upstream, one list of the pods answers for all claims of the namespace that were deleted before it.
    """
    unused = _unused(c)
    if unused.get(key_of(claim)) != uid_of(claim):
        free = {key_of(x): x for x in c.indexed(PERSISTENTVOLUMECLAIMS, _by_release, namespace_of(claim))}
        async for pod in list_in_pages(c.client, PODS, namespace_of(claim)):
            for key in by_used_claim(pod):
                if key in free and in_use(free[key], [pod]):
                    del free[key]
        unused |= {key: uid_of(x) for key, x in free.items()}
    return unused.get(key_of(claim)) != uid_of(claim)


def _unused(c: Ctx) -> dict[str, str]:
    """The uid, by key, of each deleted claim for which the server showed no pod."""
    known: dict[str, str] = c.state.setdefault('unused', {})
    return known


@controller('pvprotection', primary=PERSISTENTVOLUMES)
async def protect_volumes(c: Ctx, key: str) -> Result | None:
    volume = c.get(PERSISTENTVOLUMES, key)
    if volume is None:
        return None
    used = not deleting(volume) or get_path(volume, 'status.phase') == 'Bound'
    await _keep(c, PERSISTENTVOLUMES, volume, VOLUME_FINALIZER, used=used)
    return None


def classes_left(_: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The VolumeAttributesClasses that a claim or volume no longer names."""
    return attributes_classes(old or {}) - attributes_classes(new or {})


@controller(
    'vacprotection',
    primary=VOLUMEATTRIBUTESCLASSES,
    watches=[Watching(PERSISTENTVOLUMECLAIMS, classes_left), Watching(PERSISTENTVOLUMES, classes_left)],
)
async def protect_classes(c: Ctx, name: str) -> Result | None:
    found = c.get(VOLUMEATTRIBUTESCLASSES, name)
    if found is not None:
        used = not deleting(found) or await _is_class_used(c, name)
        await _keep(c, VOLUMEATTRIBUTESCLASSES, found, CLASS_FINALIZER, used=used)
    return None


async def _is_class_used(c: Ctx, name: str) -> bool:
    """Whether a claim or a volume names the class. If the caches have none, the server is asked."""
    users = PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES
    if any(c.indexed(r, attributes_classes, name) for r in users):
        return True
    return any([name in attributes_classes(obj) for r in users async for obj in list_in_pages(c.client, r)])


async def _keep(c: Ctx, resource: Resource, obj: Obj, finalizer: str, *, used: bool) -> None:
    """Add the finalizer to a live object, and remove it from a deleted one that is no longer `used`."""

    def added(now: Obj) -> Obj | None:
        held = finalizers_of(now)
        return None if deleting(now) or finalizer in held else {'metadata': {'finalizers': [*held, finalizer]}}

    with contextlib.suppress(NotFound):
        if not deleting(obj):
            await change(c.client, resource, obj, added)
        elif not used and finalizer in finalizers_of(obj):  # `used` holds for this version alone
            await c.patch(resource, obj, {'metadata': {'finalizers': finalizers_without(obj, finalizer) or None}})
