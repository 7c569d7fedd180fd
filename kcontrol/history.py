"""Keep a workload's ControllerRevisions in step with its template.

Irreversible: a revision is deleted after a read of its owner's spec.
"""

from collections.abc import Collection

from kclient.confirm import confirm_spec
from kclient.errors import AlreadyExists, NotFound
from kcontrol.adoption import adopt_and_release
from kcontrol.claim import plan_claim
from kcontrol.controller import Ctx
from kcontrol.kinds import CONTROLLERREVISIONS
from kcontrol.revisions import data_of, equal_to, new_revision, next_number, obsolete, revision_has_data
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, deleting, name_of, namespace_of, status_of


async def sync_revisions(c: Ctx, owner: Obj, resource: Resource) -> tuple[list[Obj], Obj] | None:
    """Record the owner's template as a revision, and return all revisions and the current one.

    Returns None if the name was taken and the pass must start over.
    """
    candidates = [*c.owned(CONTROLLERREVISIONS, owner), *c.orphans(CONTROLLERREVISIONS, namespace_of(owner))]
    held = await adopt_and_release(c, plan_claim(owner, candidates), owner, resource, CONTROLLERREVISIONS)
    found = equal_to(owner, held)
    number = next_number(held)
    if found is None:
        found = await _create(c, owner, resource, number)
        if found is None:
            return None
        held = [r for r in held if name_of(r) != name_of(found)] + [found]
    elif int(found['revision']) < number - 1:  # the template came back: its revision is the newest again
        newest = await c.patch(CONTROLLERREVISIONS, found, {'revision': number})
        held = [newest if r is found else r for r in held]
        found = newest
    return held, found


async def _create(c: Ctx, owner: Obj, resource: Resource, number: int) -> Obj | None:
    wanted = new_revision(owner, resource, number)
    if deleting(owner):
        return wanted  # only for the status: the garbage collector would delete it again
    try:
        return await c.client.create(CONTROLLERREVISIONS, wanted)
    except AlreadyExists:
        there = await c.client.get(CONTROLLERREVISIONS, name_of(wanted), namespace_of(wanted))
    if revision_has_data(there, data_of(owner)):
        return there  # whoever owns it: another name for the same template would replace every pod
    collisions = int(status_of(owner).get('collisionCount') or 0)
    await c.patch_status(resource, owner, {**status_of(owner), 'collisionCount': collisions + 1})
    return None


async def forget_old(c: Ctx, owner: Obj, resource: Resource, revisions: Collection[Obj], live: Collection[str]) -> None:
    """Delete the revisions beyond the history limit."""
    for revision in obsolete(owner, revisions, live):
        await confirm_spec(c.client, resource, owner)
        try:
            await c.delete(CONTROLLERREVISIONS, revision)
        except NotFound:
            continue
