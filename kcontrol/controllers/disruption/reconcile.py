"""The disruption controller: keeps the status of budgets, which evictions take from."""

from collections.abc import Iterable, Sequence

from kclient.errors import NotFound
from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.controllers.disruption.plan import (
    count,
    failed_status,
    granted,
    needs_scale,
    plan_status,
    stale_in_s,
    unmanaged,
)
from kcontrol.kinds import PODDISRUPTIONBUDGETS, REPLICATIONCONTROLLERS, STATEFULSETS
from kcontrol.pods import with_disruption
from kcontrol.selecting import keys_selecting, objects_matching
from kcore.contracts.pace import KUBERNETES_PACE
from kcore.meta.gvk import DEPLOYMENTS, PODS, REPLICASETS, Resource
from kcore.meta.objects import (
    Obj,
    condition_is,
    controller_of,
    get_path,
    key_of,
    name_of,
    namespace_of,
    spec_of,
)
from kcore.meta.selectors import LabelSelector, from_label_selector

_KNOWN = (REPLICASETS, REPLICATIONCONTROLLERS, STATEFULSETS, DEPLOYMENTS)
RETRY_S = 60.0
"""The retry interval for a budget whose pods cannot be counted. Their owner may have got a scale meanwhile."""


class CannotCount(Exception):
    """The pods' owners do not say how many pods there should be."""


def budgets_of(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """Budgets that cover the pod, before or after."""
    return keys_selecting(c, PODDISRUPTIONBUDGETS, _selector_of, old, new)


def budgets_of_owner(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The budgets that cover an owner's pods, when the owner's size has changed."""
    if c.config.pace == KUBERNETES_PACE:  # upstream watches no owners
        return ()
    obj = new if new is not None else old
    if obj is None or (old is not None and new is not None and _size(old) == _size(new)):
        return ()
    pods = (pod for owner in (obj, *c.owned(REPLICASETS, obj)) for pod in c.owned(PODS, owner))
    return dict.fromkeys(keys_selecting(c, PODDISRUPTIONBUDGETS, _selector_of, *pods))


def _size(obj: Obj) -> object:
    return get_path(obj, 'spec.replicas')


def _selector_of(budget: Obj) -> LabelSelector:
    return from_label_selector(spec_of(budget).get('selector'))


@controller(
    'disruption',
    primary=PODDISRUPTIONBUDGETS,
    watches=[Watching(PODS, budgets_of), *(Watching(r, budgets_of_owner) for r in _KNOWN)],
    workers=2,
)
async def reconcile(c: Ctx, key: str) -> Result | None:
    budget = c.get(PODDISRUPTIONBUDGETS, key)
    if budget is None:
        return None
    pods = objects_matching(c, PODS, namespace_of(budget), _selector_of(budget))
    c.pace(key_of(budget), len(pods))
    try:
        scales = await _scales(c, pods) if needs_scale(budget) else {}
        status = plan_status(budget, pods, count(budget, pods, scales), c.now())
    except (CannotCount, ValueError) as e:
        c.event(
            budget,
            'Warning',
            'CalculateExpectedPodCountFailed',
            f'Failed to calculate the number of expected pods: {e}',
        )
        await c.patch_status(PODDISRUPTIONBUDGETS, budget, failed_status(budget, str(e), c.now()))
        return Result(RETRY_S)
    if not pods:
        c.event(budget, 'Normal', 'NoPods', 'No matching pods found')
    text = unmanaged(budget, pods)
    if text:
        c.event(budget, 'Warning', 'UnmanagedPods', text)
    await c.patch_status(PODDISRUPTIONBUDGETS, budget, status)
    _, wait = granted(budget, pods, c.now())
    return Result(wait) if wait is not None else None


async def _scales(c: Ctx, pods: Sequence[Obj]) -> dict[str, int]:
    """The replicas of each top-level owner of the pods, by uid.

    Pods without a controller do not count. Raises CannotCount.
    """
    found: dict[str, int] = {}
    seen: set[str] = set()
    for pod in pods:
        ref = controller_of(pod)
        if ref is None or str(ref['uid']) in seen:
            continue
        seen.add(str(ref['uid']))
        scale = await _owner_scale(c, ref, namespace_of(pod))
        if scale is None:
            raise CannotCount(f'found no controllers for pod "{name_of(pod)}"')
        found[scale[0]] = scale[1]
    return found


async def _owner_scale(c: Ctx, ref: Obj, namespace: str) -> tuple[str, int] | None:
    """The uid and replicas of a pod's owner, or of that owner's Deployment while it has one.

    None if the owner is gone. Raises CannotCount.
    """
    known = next((r for r in _KNOWN if r.kind == ref['kind'] and r.api_version == ref['apiVersion']), None)
    if known is None:
        return await _foreign_scale(c, ref, namespace)
    owner = c.get(known, f'{namespace}/{ref["name"]}')
    if owner is None or owner['metadata']['uid'] != ref['uid']:
        return None
    above = controller_of(owner)
    if known == REPLICASETS and above is not None and above.get('kind') == DEPLOYMENTS.kind:
        deployment = await _owner_scale(c, above, namespace)
        if deployment is not None:
            return deployment
    return str(ref['uid']), int(spec_of(owner).get('replicas', 1))


async def _foreign_scale(c: Ctx, ref: Obj, namespace: str) -> tuple[str, int] | None:
    """The uid and replicas of an owner of another kind, from its scale subresource."""
    resource: Resource | None = (await c.discovery()).find(str(ref['apiVersion']), str(ref['kind']))
    if resource is None:
        return None
    try:
        scale = await c.client.get(resource, str(ref['name']), namespace, subresource='scale')
    except NotFound:
        if not await _there(c, resource, ref, namespace):
            return None
        raise CannotCount(f'{resource} does not implement the scale subresource') from None
    if scale['metadata'].get('uid') != ref['uid']:
        return None
    return str(ref['uid']), int(spec_of(scale).get('replicas') or 0)


async def _there(c: Ctx, resource: Resource, ref: Obj, namespace: str) -> bool:
    try:
        return bool((await c.client.get(resource, str(ref['name']), namespace))['metadata']['uid'] == ref['uid'])
    except NotFound:
        return False


def disrupted(_: Ctx, _old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The key of a pod that is marked as disrupted."""
    return (key_of(new),) if new is not None and condition_is(new, 'DisruptionTarget') else ()


@controller('stalepoddisruption', primary=PODS, concerns=disrupted)
async def take_back(c: Ctx, key: str) -> Result | None:
    """Reset a pod's DisruptionTarget condition once it is clear that the disruption did not happen."""
    pod = c.get(PODS, key)
    wait = stale_in_s(pod, c.now()) if pod is not None else None
    if pod is None or wait is None:
        return None
    if wait > 0:
        return Result(wait)
    await c.patch_status(PODS, pod, {**pod['status'], 'conditions': with_disruption(pod, c.now(), 'False')})
    return None
