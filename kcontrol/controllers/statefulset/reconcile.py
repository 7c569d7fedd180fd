"""The StatefulSet controller."""

import contextlib
from collections.abc import Iterable

from kclient.confirm import confirm_spec, read
from kclient.errors import AlreadyExists, ApiError, NotFound
from kcontrol.adoption import adopt_and_release
from kcontrol.claim import plan_claim, selector_of
from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.controllers.statefulset.identity import (
    POD_NAME,
    claim_name,
    claim_owners,
    claim_templates,
    claims_for,
    has_other_controller,
    identity_labels,
    is_doomed,
    ordinal_of,
    pod_for,
    remaining_owners,
    retention,
    wanted,
)
from kcontrol.controllers.statefulset.plan import (
    Create,
    StatefulSetView,
    live_revisions,
    plan,
    plan_status,
    reached,
    recheck_s,
    view_of,
)
from kcontrol.history import forget_old, sync_revisions
from kcontrol.kinds import CONTROLLERREVISIONS, STATEFULSETS
from kcontrol.pods import PodEventMessages, PodWritesFailed, create_pods, delete_pods
from kcore.features import ungated
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS, PODS
from kcore.meta.objects import Obj, deleting, get_path, key_of, labels_of, name_of, namespace_of, status_of
from kcore.pacing import Pacer

NEW_POD_ROWS = 96
"""The cost of making a pod from a revision, in the unit of `kcore.steps`."""
TENDED_POD_ROWS = 24
"""The cost of checking the label and the claims of a pod, in the same unit."""
CATCH_UP_S = 5.0
"""A fallback delay until the next pass. The event that shows our own write usually starts it much earlier."""


def sets_of_claim(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The StatefulSets that may have to create a deleted claim anew, or to correct the owners of a claim."""
    if new is not None and get_path(old or {}, 'metadata.ownerReferences') == new['metadata'].get('ownerReferences'):
        return ()
    claim = new or old or {}
    stem = name_of(claim).rpartition('-')[0]
    return [key_of(s) for s in c.in_namespace(STATEFULSETS, namespace_of(claim)) if stem.endswith(f'-{name_of(s)}')]


@controller(
    'statefulset',
    primary=STATEFULSETS,
    owns=[PODS, CONTROLLERREVISIONS],
    watches=[Watching(PERSISTENTVOLUMECLAIMS, sets_of_claim)],
    workers=5,
)
async def reconcile(c: Ctx, key: str) -> Result | None:
    owner = c.get(STATEFULSETS, key)
    if owner is None:
        return None
    if selector_of(owner).empty:
        c.event(owner, 'Warning', 'SelectingAll', 'This stateful set is selecting all pods.')
        return None
    if not c.caught_up(key, PODS):
        return Result(CATCH_UP_S)
    found = await sync_revisions(c, owner, STATEFULSETS)
    if found is None:
        return Result(0)
    revisions, newest = found
    by_name = {name_of(r): r for r in revisions}
    orphans = (pod for pod in c.orphans(PODS, namespace_of(owner)) if ordinal_of(owner, pod) is not None)
    candidates = [*c.owned(PODS, owner), *orphans]
    pods = await adopt_and_release(c, plan_claim(owner, candidates), owner, STATEFULSETS, PODS)
    current = str(status_of(owner).get('currentRevision') or '')
    current = current if current in by_name else name_of(newest)
    view = view_of(owner, current, name_of(newest), pods, c.now(), gates=c.gates)
    step = plan(view)
    if owner['spec'].get('podManagementPolicy') == 'Parallel':  # otherwise each pod needs a pass of its own
        c.pace(key, len(candidates), weight=2)
    failed: PodWritesFailed | None = None
    try:
        await _tend(c, view, {name_of(pod) for pod in step.delete})
        await delete_pods(c, STATEFULSETS, owner, step.delete, _words(c, owner))
        made = await _prepare(c, owner, step.create, by_name.get(current, newest), newest)
        await _own_claims(c, owner, await create_pods(c, owner, made, _words(c, owner)))
    except PodWritesFailed as e:
        failed = e
    await c.patch_status(STATEFULSETS, owner, plan_status(view))
    if failed is not None:
        if isinstance(failed.cause, AlreadyExists):
            return Result(1.0)  # the old pod of that name is still there, or the cache is behind
        raise failed.cause
    await forget_old(c, owner, STATEFULSETS, revisions, live_revisions(view))
    wait = recheck_s(view)
    return Result(wait) if wait is not None else None


def _verb(c: Ctx, verb: str) -> str:
    """The first word of an event's message."""
    return verb.capitalize() if c.gates.is_enabled(ungated.STATEFULSET_EVENTS_CAPITALISED) else verb


def _words(c: Ctx, owner: Obj) -> PodEventMessages:
    create = _verb(c, 'create')
    delete = _verb(c, 'delete')
    done = f'in StatefulSet {name_of(owner)} successful'
    wrong = f'in StatefulSet {name_of(owner)} failed error: {{error}}'
    return PodEventMessages(
        f'{create} Pod {{name}} {done}',
        f'{create} Pod {{name}} {wrong}',
        f'{delete} Pod {{name}} {done}',
        f'{delete} Pod {{name}} {wrong}',
        expects_namesakes=True,
    )


async def _prepare(c: Ctx, owner: Obj, creates: Iterable[Create], current: Obj, newest: Obj) -> list[Obj]:
    """Create the claims of new pods, and return the pods that have theirs. `current` and `newest` are revisions."""
    pods = []
    pacer = Pacer()
    for one in creates:
        await pacer.spend(NEW_POD_ROWS)
        if await _create_claims(c, owner, one.ordinal, from_server=True):
            pods.append(pod_for(owner, current if one.current else newest, one.ordinal))
    return pods


async def _claim(c: Ctx, owner: Obj, name: str, *, from_server: bool) -> Obj | None:
    """A claim of the StatefulSet's namespace.

    It is read `from_server` before its pod is created or deleted, since a cache may lack an owner that dooms it.
    """
    if from_server:
        return await read(c.client, PERSISTENTVOLUMECLAIMS, name, namespace_of(owner))
    return c.get(PERSISTENTVOLUMECLAIMS, f'{namespace_of(owner)}/{name}')


async def _create_claims(c: Ctx, owner: Obj, ordinal: int, *, from_server: bool = False) -> bool:
    """Create an ordinal's claims. Returns False while an old claim of it is being deleted. Raises PodWritesFailed."""
    create = _verb(c, 'create')
    pod = f'Pod {name_of(owner)}-{ordinal} in StatefulSet {name_of(owner)}'
    for claim in claims_for(owner, ordinal):
        held = await _claim(c, owner, name_of(claim), from_server=from_server)
        if held is not None:
            if is_doomed(owner, held):
                return False
            if deleting(held):
                text = f'{create} {pod} failed error: pvc {name_of(held)} is being deleted'
                c.event(owner, 'Warning', 'FailedCreate', text)
                return False
            continue
        owners = claim_owners(owner, claim, None, condemned=False)
        if owners:
            await confirm_spec(c.client, STATEFULSETS, owner)
            claim['metadata']['ownerReferences'] = owners
        try:
            await c.client.create(PERSISTENTVOLUMECLAIMS, claim)
        except AlreadyExists:
            continue
        except ApiError as e:
            for text in (
                f'{create} Claim {name_of(claim)} for {pod} failed error: {e}',
                f'{create} {pod} failed error: failed to create PVC {name_of(claim)}: {e}',
            ):
                c.event(owner, 'Warning', 'FailedCreate', text)
            raise PodWritesFailed('FailedCreate', e) from e
        c.event(owner, 'Normal', 'SuccessfulCreate', f'{create} Claim {name_of(claim)} {pod} success')
    return True


async def _own_claims(c: Ctx, owner: Obj, new_pods: Iterable[Obj]) -> None:
    """Apply the retention policy to claims that were there before their pods. That is no update of those pods."""
    pacer = Pacer()
    for pod in new_pods if any(retention(owner)) else ():
        await pacer.spend(TENDED_POD_ROWS)
        ordinal = ordinal_of(owner, pod)
        if ordinal is not None:
            await _keep_claims(c, owner, ordinal, pod, is_reached=True, leaves=False)


async def _tend(c: Ctx, view: StatefulSetView, leaving: set[str]) -> None:
    """Keep each pod's name label and the owners of its claims correct, before the pods named `leaving` are deleted."""
    owner = view.owner
    if deleting(owner):
        return
    keep = wanted(owner)
    ordinals = reached(view)
    pacer = Pacer()
    for ordinal, pod in view.pods.items():
        await pacer.spend(TENDED_POD_ROWS)
        changed = await _keep_claims(
            c, owner, ordinal, pod, is_reached=ordinal in ordinals, leaves=name_of(pod) in leaving
        )
        if ordinal not in keep or deleting(pod):
            continue
        if status_of(pod).get('phase') == 'Pending' and not pod['spec'].get('nodeName'):
            await _create_claims(c, owner, ordinal)  # they may have been deleted before the pod got a node
        if labels_of(pod).get(POD_NAME) != name_of(pod):
            changed = bool(await c.patch(PODS, pod, {'metadata': {'labels': identity_labels(owner, ordinal)}}))
        if changed:
            text = f'{_verb(c, "update")} Pod {name_of(pod)} in StatefulSet {name_of(owner)} successful'
            c.event(owner, 'Normal', 'SuccessfulUpdate', text)


async def _keep_claims(c: Ctx, owner: Obj, ordinal: int, pod: Obj, *, is_reached: bool, leaves: bool) -> bool:
    """Set the owners of an ordinal's claims as the retention policy says. Returns whether any changed.

    Upstream leaves a claim alone that its pass has not reached. Here that claim gains no owner either. But it loses one
    with which the policy no longer wants it deleted.
    """
    changed = False
    for template in claim_templates(owner):
        claim = await _claim(c, owner, claim_name(template, owner, ordinal), from_server=leaves)
        if claim is None:
            continue
        if is_reached:
            owners = claim_owners(owner, claim, pod, condemned=ordinal not in wanted(owner))
        else:
            owners = remaining_owners(owner, claim, condemned=ordinal not in wanted(owner))
        starting = status_of(pod).get('phase') == 'Pending'
        if (starting or owners is not None) and any(retention(owner)) and has_other_controller(owner, claim):
            text = (
                f'PersistentVolumeClaim {name_of(claim)} has a conflicting OwnerReference that acts as a manging '
                'controller, the retention policy is ignored for this claim'
            )
            c.event(owner, 'Warning', 'ConflictingController', text)
        if owners is not None:
            await confirm_spec(c.client, STATEFULSETS, owner)  # the claim is deleted with its new owner
            with contextlib.suppress(NotFound):
                await c.patch(PERSISTENTVOLUMECLAIMS, claim, {'metadata': {'ownerReferences': owners or None}})
                changed = True
    return changed
