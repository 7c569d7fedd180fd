"""Evicts the pods of tainted devices. One controller follows the taints in slices, the other the DeviceTaintRules."""

import contextlib
from collections import Counter
from collections.abc import Callable, Iterable
from copy import deepcopy

from kclient.confirm import confirm_spec
from kclient.errors import NotFound
from kclient.retry import change
from kcontrol.controller import Ctx, Result, Watching, controller, no_keys
from kcontrol.controllers.devicetaint import plan
from kcontrol.controllers.resourceclaim.reconcile import by_claim
from kcore.meta.devices import DEVICETAINTRULES, RESOURCECLAIMS, RESOURCESLICES, results_of, rule_selects, uses_claims
from kcore.meta.gvk import PODS, Resource
from kcore.meta.objects import (
    Obj,
    deleting,
    get_condition,
    is_pod_finished,
    key_of,
    namespace_of,
    set_condition,
    spec_of,
    status_of,
    uid_of,
)
from kcore.meta.times import parse_time

EVENT = 'DeviceTaintManagerEviction'
BEHIND = Result(5.0)
Doomed = dict[str, tuple[Obj, float]]
"""The pods to evict by uid, each with the seconds until its eviction."""
Reason = tuple[Resource, Obj]
"""A ResourceSlice or a DeviceTaintRule whose taints cause an eviction."""


def slice_by_pool(part: Obj) -> Iterable[str]:
    return (plan.pool_of(part),)


def claim_by_pool(claim: Obj) -> Iterable[str]:
    return {f'{result["driver"]}/{result["pool"]}' for result in results_of(claim)}


def claims_of_slice(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    return map(key_of, c.indexed(RESOURCECLAIMS, claim_by_pool, plan.pool_of(new or old or {})))


def _has_moved(old: Obj | None, new: Obj | None) -> bool:
    """Whether a pod with claims has come to its node, or has begun to leave it."""
    return uses_claims(new or old or {}) and (old is None or new is None or _is_there(old) != _is_there(new))


def _is_there(pod: Obj) -> bool:
    return bool(spec_of(pod).get('nodeName')) and not deleting(pod) and not is_pod_finished(pod)


def claims_of_pod(_: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    return by_claim(new or old or {}) if _has_moved(old, new) else ()


@controller(
    'devicetainteviction',
    primary=RESOURCECLAIMS,
    watches=[Watching(RESOURCESLICES, claims_of_slice), Watching(PODS, claims_of_pod)],
    workers=2,
)
async def follow_slices(c: Ctx, key: str) -> Result | None:
    reasons: list[Reason] = []

    def taints(result: Obj) -> list[Obj]:
        pool = c.indexed(RESOURCESLICES, slice_by_pool, f'{result["driver"]}/{result["pool"]}')
        reasons.extend((RESOURCESLICES, part) for part in pool if _lists(part, result['device']))
        device = next((one for one in plan.current_devices(pool) if one['name'] == result['device']), {})
        return plan.evicting(device.get('taints'))

    if not c.caught_up(key, PODS):
        return BEHIND
    claim = c.get(RESOURCECLAIMS, key)
    doomed = _doomed(c, [claim] if claim else [], taints)
    return _next_pass(await _evict(c, key, doomed, reasons))


def _lists(part: Obj, device: str) -> bool:
    return any(one['name'] == device for one in spec_of(part).get('devices') or ())


def all_rules(c: Ctx, _old: Obj | None, _new: Obj | None) -> Iterable[str]:
    return map(key_of, c.list(DEVICETAINTRULES))


def rules_of_pod(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    return all_rules(c, old, new) if _has_moved(old, new) else ()


@controller(
    'devicetaintrule',
    primary=DEVICETAINTRULES,
    watches=[Watching(RESOURCECLAIMS, all_rules), Watching(PODS, rules_of_pod), Watching(RESOURCESLICES, no_keys)],
)
async def follow_rules(c: Ctx, key: str) -> Result | None:
    evicted: Counter[str] = c.state.setdefault('evicted', Counter())
    rule = c.get(DEVICETAINTRULES, key)
    if rule is None:
        del evicted[key]
        return _next_pass(await _evict(c, key, {}, []))
    if not c.caught_up(key, PODS):
        return BEHIND
    taint = spec_of(rule)['taint']
    generation = rule['metadata']['generation']
    reported = get_condition(rule, plan.CONDITION) or {}
    if taint['effect'] != 'NoExecute' and reported.get('observedGeneration') == generation:
        return None
    claims = c.list(RESOURCECLAIMS)
    c.pace(key, len(claims))
    strict = [{**taint, 'effect': 'NoExecute'}]
    doomed = _doomed(c, claims, lambda result: strict if _selects(rule, result) else [])
    waiting = await _evict(c, key, doomed if taint['effect'] == 'NoExecute' else {}, [(DEVICETAINTRULES, rule)])
    if taint['effect'] == 'NoExecute':
        evicted[key] += len(doomed) - len(waiting)
        state, reason, message = plan.progress([pod for pod, _ in waiting.values()], evicted[key])
    elif taint['effect'] == 'None':
        allocated = sum(_selects(rule, result) for claim in claims for result in results_of(claim))
        state, reason, message = plan.forecast(_published(c, rule), allocated, [pod for pod, _ in doomed.values()])
    else:
        state = 'False'
        reason = 'OtherEffect'
        message = 'Eviction only happens for the NoExecute effect.'
    draft = {'status': deepcopy(status_of(rule))}
    set_condition(draft, plan.CONDITION, state, c.now(), reason=reason)
    (get_condition(draft, plan.CONDITION) or {}).update(message=message, observedGeneration=generation)
    await c.patch_status(DEVICETAINTRULES, rule, draft['status'])
    return _next_pass(waiting)


def _selects(rule: Obj, result: Obj) -> bool:
    return rule_selects(rule, result['driver'], result['pool'], result['device'])


def _published(c: Ctx, rule: Obj) -> int:
    pools = {*map(plan.pool_of, c.list(RESOURCESLICES))}
    return sum(
        rule_selects(rule, *pool.partition('/')[::2], device['name'])
        for pool in pools
        for device in plan.current_devices(c.indexed(RESOURCESLICES, slice_by_pool, pool))
    )


def _doomed(c: Ctx, claims: Iterable[Obj], taints: Callable[[Obj], list[Obj]]) -> Doomed:
    """The pods that must leave the devices of these claims. taints: the NoExecute taints of an allocated device."""
    doomed: Doomed = {}
    for claim in claims:
        found = ((taint, plan.tolerated_s(result, taint)) for result in results_of(claim) for taint in taints(result))
        waits = [_left_s(c, taint, seconds) for taint, seconds in found if seconds is not None]
        for consumer in status_of(claim).get('reservedFor') or () if waits else ():
            pod = c.get(PODS, f'{namespace_of(claim)}/{consumer["name"]}')
            if pod and uid_of(pod) == consumer['uid'] and _is_there(pod) and key_of(claim) in by_claim(pod):
                doomed[uid_of(pod)] = pod, min(*waits, doomed.get(uid_of(pod), (pod, waits[0]))[1])
    return doomed


def _left_s(c: Ctx, taint: Obj, tolerated_s: int) -> float:
    added = taint['timeAdded']
    return c.deadlines.left_s(f'{taint["key"]} {added}', parse_time(added), plan.left_s(taint, tolerated_s, c.now()))


async def _evict(c: Ctx, key: str, doomed: Doomed, reasons: list[Reason]) -> Doomed:
    """Delete the pods whose time is up, and return the others. A pod whose eviction is cancelled gets an Event."""
    planned: dict[str, Doomed] = c.state.setdefault('planned', {})
    for uid, (before, _) in planned.pop(key, {}).items():
        pod = c.get(PODS, key_of(before))
        if uid not in doomed and pod is not None and uid_of(pod) == uid and _is_there(pod):
            c.event(pod, 'Normal', EVENT, 'Cancelling deletion')
    waiting = {uid: fate for uid, fate in doomed.items() if fate[1] > 0}
    if waiting:
        planned[key] = waiting
    for pod in (pod for pod, wait_s in doomed.values() if wait_s <= 0):
        for resource, reason in reasons:
            await confirm_spec(c.client, resource, reason)
        c.event(pod, 'Normal', EVENT, 'Marking for deletion')
        with contextlib.suppress(NotFound):
            await change(c.client, PODS, pod, lambda present: _disrupted(c, present), subresource='status')
            await c.delete(PODS, pod, conditional=False, owner=key)  # no change of the pod can cancel its eviction
    return waiting


def _disrupted(c: Ctx, pod: Obj) -> Obj:
    patch = {'status': {'conditions': deepcopy(status_of(pod).get('conditions') or [])}}
    message = 'Device Taint manager: deleting due to NoExecute taint'
    set_condition(patch, 'DisruptionTarget', 'True', c.now(), reason='DeletionByDeviceTaintManager', message=message)
    return patch


def _next_pass(waiting: Doomed) -> Result | None:
    return Result(min(wait_s for _, wait_s in waiting.values())) if waiting else None
