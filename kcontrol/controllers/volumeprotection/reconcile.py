"""Put the protecting finalizers on, and take them off what is deleted and no longer used.

Source: pkg/controller/volume/pvcprotection, pvprotection.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable

from kclient.errors import NotFound
from kclient.retry import change
from kclient.store import Store
from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.volumes import by_used_claim, claims_of
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS, Resource
from kcore.meta.objects import (
    Obj,
    controller_of,
    deleting,
    get_path,
    key_of,
    name_of,
    namespace_of,
    spec_of,
    uid_of,
)

CLAIM_FINALIZER, VOLUME_FINALIZER = 'kubernetes.io/pvc-protection', 'kubernetes.io/pv-protection'


def claims_of_pod(_: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The claims of a pod that has been deleted or shut down, which may have been their last user."""
    pod = new if new is not None else old
    if pod is None or (new is not None and not _shut_down(new)):
        return ()
    return by_used_claim(pod)


def in_use(claim: Obj, pods: Iterable[Obj]) -> bool:
    """Pure. Whether a pod that is bound to a node uses the claim. A pod that has ended still does."""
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
    return None


def _by_release(claim: Obj) -> tuple[str, ...]:
    """Index function: the namespace of a deleted claim that still has our finalizer."""
    waits = deleting(claim) and CLAIM_FINALIZER in (claim['metadata'].get('finalizers') or ())
    return (namespace_of(claim),) if waits else ()


async def _in_use_now(c: Ctx, claim: Obj) -> bool:
    """Whether a pod uses the claim, as the server sees it.

    The cache may lack a pod that was just bound, and data would be lost.

    As upstream, one list of the pods answers for all claims of the namespace that were deleted before it.
    """
    unused = _unused(c)
    if unused.get(key_of(claim)) != uid_of(claim):
        deleted = c.indexed(PERSISTENTVOLUMECLAIMS, _by_release, namespace_of(claim))
        pods = Store({'claim': by_used_claim})
        for pod in (await c.client.list(PODS, namespace_of(claim))).items:
            pods.put(pod)
        unused |= {key_of(x): uid_of(x) for x in deleted if not in_use(x, pods.by_index('claim', key_of(x)))}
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


async def _keep(c: Ctx, resource: Resource, obj: Obj, finalizer: str, *, used: bool) -> None:
    """Add the finalizer to a live object, and remove it from a deleted one that is no longer `used`."""

    def make(now: Obj) -> Obj | None:
        held = now['metadata'].get('finalizers') or []
        if deleting(now):
            wanted = held if used else [f for f in held if f != finalizer]
        else:
            wanted = held if finalizer in held else [*held, finalizer]
        return None if wanted == held else {'metadata': {'finalizers': wanted or None}}

    with contextlib.suppress(NotFound):
        await change(c.client, resource, obj, make)
