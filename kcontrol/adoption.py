"""Writes the adoptions and releases of dependents that `kcontrol.claim` has decided."""

from kclient.confirm import outdated_error
from kclient.errors import Conflict, Invalid, NotFound
from kcontrol.claim import Claim
from kcontrol.controller import Ctx
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, deleting, finalizers_of, owner_ref


async def adopt_and_release(
    c: Ctx, claim: Claim, owner: Obj, owner_resource: Resource, resource: Resource, *, finalizer: str = ''
) -> list[Obj]:
    """Write adoptions and releases. Returns all that `owner` has now, adopted objects as the server returned them.

    finalizer: one that an object has for as long as it is `owner`'s.
    Raises Conflict if an orphan has changed or `owner` is deleted: a pass that went on would create a replacement.
    """
    held = [*claim.keep]
    if claim.adopt:
        meta = owner['metadata']
        fresh = await c.client.get(owner_resource, meta['name'], meta.get('namespace'))
        # The cache may be behind: an owner that is going away, or a namesake, must not adopt.
        if fresh['metadata']['uid'] != meta['uid'] or deleting(fresh):
            raise outdated_error(owner_resource, owner)
    for obj in claim.adopt:
        refs = [*_references_without(obj, owner), owner_ref(owner, owner_resource)]
        others = finalizers_without(obj, finalizer)
        added = {'finalizers': [*others, finalizer]} if finalizer else {}
        try:
            held.append(await c.patch(resource, obj, {'metadata': {'ownerReferences': refs, **added}}))
        except NotFound, Invalid:
            continue  # deleted, or adopted by another owner: its next event requeues us
    for obj in claim.release:
        refs = _references_without(obj, owner)
        gone = {'finalizers': finalizers_without(obj, finalizer) or None} if finalizer else {}
        try:
            await c.patch(resource, obj, {'metadata': {'ownerReferences': refs or None, **gone}})
        except NotFound, Conflict, Invalid:
            continue
    return held


def _references_without(obj: Obj, owner: Obj) -> list[Obj]:
    """The object's references to its other owners."""
    return [r for r in obj['metadata'].get('ownerReferences') or () if r.get('uid') != owner['metadata']['uid']]


def finalizers_without(obj: Obj, finalizer: str) -> list[str]:
    return [f for f in finalizers_of(obj) if f != finalizer]
