"""Gives pods their generated claims, and takes claims back from the pods that have ended."""

import contextlib
from collections.abc import Iterable

from kclient.confirm import read
from kclient.errors import ApiError, NotFound
from kclient.retry import change
from kcontrol.adoption import finalizers_without
from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.controllers.resourceclaim.plan import from_template, is_done, made_for
from kcore.features import ungated
from kcore.meta.devices import (
    CLAIM_FINALIZER,
    RESOURCECLAIMS,
    RESOURCECLAIMTEMPLATES,
    claim_name,
    claim_names,
    is_made_for,
    is_reserved_for,
    reserved_for_entry,
    uses_claims,
)
from kcore.meta.gvk import PODS
from kcore.meta.objects import (
    Obj,
    controller_of,
    deleting,
    finalizers_of,
    key_of,
    name_of,
    namespace_of,
    spec_of,
    status_of,
    uid_of,
)


def by_claim(pod: Obj) -> Iterable[str]:
    """Index function: the keys of a pod's claims."""
    return [f'{namespace_of(pod)}/{name}' for name in claim_names(pod)]


def by_template(pod: Obj) -> Iterable[str]:
    """Index function: the keys of the templates that a pod names."""
    names = (entry.get('resourceClaimTemplateName') for entry in spec_of(pod).get('resourceClaims') or ())
    return {f'{namespace_of(pod)}/{name}' for name in names if name}


def pod_with_claims(_: Ctx, _old: Obj | None, new: Obj | None) -> Iterable[str]:
    return (key_of(new),) if new is not None and 'resourceClaims' in new['spec'] else ()


def pods_of_claim(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The pods that name the claim, and the one that owns it."""
    claim = new or old or {}
    owner = controller_of(claim) or {}
    owners = [f'{namespace_of(claim)}/{owner["name"]}'] if owner.get('kind') == PODS.kind else []
    return {*owners, *map(key_of, c.indexed(PODS, by_claim, key_of(claim)))}


def pods_of_template(c: Ctx, _old: Obj | None, new: Obj | None) -> Iterable[str]:
    return map(key_of, c.indexed(PODS, by_template, key_of(new))) if new is not None else ()


@controller(
    'resourceclaim',
    primary=PODS,
    concerns=pod_with_claims,
    watches=[Watching(RESOURCECLAIMS, pods_of_claim), Watching(RESOURCECLAIMTEMPLATES, pods_of_template)],
    workers=4,
)
async def provide(c: Ctx, key: str) -> Result | None:
    pod = c.get(PODS, key)
    if pod is None or deleting(pod) or is_done(pod):
        return None
    if not c.caught_up(key, RESOURCECLAIMS):
        return Result(5.0)
    entries = spec_of(pod).get('resourceClaims') or ()
    generated = {}
    for entry in entries:
        if 'resourceClaimTemplateName' in entry and claim_name(pod, entry) != '' and _claim(c, pod, entry) is None:
            claim = made_for(entry, c.owned(RESOURCECLAIMS, pod)) or await _generate(c, pod, entry)
            if claim is None:
                return None
            generated[entry['name']] = {'name': entry['name'], 'resourceClaimName': name_of(claim)}
    if generated:
        statuses = {one['name']: one for one in status_of(pod).get('resourceClaimStatuses') or ()} | generated
        patch = {'status': {'resourceClaimStatuses': list(statuses.values())}}
        await c.patch(PODS, pod, patch, conditional=False, subresource='status')
    if spec_of(pod).get('nodeName'):  # a pod that was created with its node has passed no scheduler
        for claim in {name_of(one): one for entry in entries if (one := _claim(c, pod, entry))}.values():
            if 'allocation' in status_of(claim) and not is_reserved_for(claim, pod):
                patch = {
                    'status': {'reservedFor': [*(status_of(claim).get('reservedFor') or ()), reserved_for_entry(pod)]}
                }
                await c.patch(RESOURCECLAIMS, claim, patch, subresource='status', owner=key)
    return None


def _claim(c: Ctx, pod: Obj, entry: Obj) -> Obj | None:
    """The ResourceClaim behind an entry of a pod's `spec.resourceClaims`, or None.

    A generated claim that belongs to another pod does not count.
    """
    claim = c.get(RESOURCECLAIMS, f'{namespace_of(pod)}/{claim_name(pod, entry) or ""}')
    return claim if claim is not None and ('resourceClaimName' in entry or is_made_for(claim, pod)) else None


async def _generate(c: Ctx, pod: Obj, entry: Obj) -> Obj | None:
    """Create an entry's claim. Returns None while its template is missing."""

    def complain(why: str) -> None:
        c.event(pod, 'Warning', 'FailedResourceClaimCreation', f'PodResourceClaim {entry["name"]}: {why}')

    name = entry['resourceClaimTemplateName']
    template = c.get(RESOURCECLAIMTEMPLATES, f'{namespace_of(pod)}/{name}')
    if template is None:
        complain(f'resource claim template "{name}": resourceclaimtemplate.resource.k8s.io "{name}" not found')
        return None
    blocks = c.gates.is_enabled(ungated.CLAIMS_BLOCK_POD_DELETION)
    try:
        return await c.create(
            RESOURCECLAIMS, from_template(pod, entry, template, blocks_deletion=blocks), owner=key_of(pod)
        )
    except ApiError as e:
        complain(f'create ResourceClaim : {e}')
        raise


def claims_of_ended_pod(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    pod = new or old or {}
    if not uses_claims(pod) or (new is not None and not is_done(new)):
        return ()
    return {*by_claim(pod), *map(key_of, c.owned(RESOURCECLAIMS, pod))}


@controller('resourceclaimrelease', primary=RESOURCECLAIMS, watches=[Watching(PODS, claims_of_ended_pod)], workers=4)
async def release(c: Ctx, key: str) -> Result | None:
    claim = c.get(RESOURCECLAIMS, key)
    if claim is None:
        return None
    status = status_of(claim)
    consumers = status.get('reservedFor') or []
    kept = [one for one in consumers if await _may_use(c, namespace_of(claim), one)]
    protected = CLAIM_FINALIZER in finalizers_of(claim)
    frees = not kept and protected and (bool(consumers) or deleting(claim))
    if kept != consumers or (frees and 'allocation' in status):
        patch = {'reservedFor': kept or None} | ({'allocation': None} if frees else {})
        claim = await c.patch(RESOURCECLAIMS, claim, {'status': patch}, subresource='status')
    with contextlib.suppress(NotFound):
        if frees:
            claim = await change(c.client, RESOURCECLAIMS, claim, _unprotected)
        if not kept and not deleting(claim) and _has_outlived_its_pod(c, claim):
            await c.delete(RESOURCECLAIMS, claim)
    return None


async def _may_use(c: Ctx, namespace: str, consumer: Obj) -> bool:
    """Whether a reservation is still needed. The cache may not show a new pod yet, so the API confirms an absence."""
    if consumer.get('apiGroup') or consumer['resource'] != PODS.plural:
        return True
    pod = c.get(PODS, f'{namespace}/{consumer["name"]}')
    if pod is None or uid_of(pod) != consumer['uid']:
        pod = await read(c.client, PODS, consumer['name'], namespace)
    return pod is not None and uid_of(pod) == consumer['uid'] and not is_done(pod)


def _unprotected(claim: Obj) -> Obj | None:
    """The patch that removes the finalizer, unless the scheduler has allocated the claim again."""
    if 'allocation' in status_of(claim):
        return None
    return {'metadata': {'finalizers': finalizers_without(claim, CLAIM_FINALIZER)}}


def _has_outlived_its_pod(c: Ctx, claim: Obj) -> bool:
    """Whether the claim's owner is a pod that has ended. The claims of a deleted one are the garbage collector's."""
    owner = controller_of(claim) or {}
    pod = c.get(PODS, f'{namespace_of(claim)}/{owner.get("name")}')
    return pod is not None and is_made_for(claim, pod) and is_done(pod)
