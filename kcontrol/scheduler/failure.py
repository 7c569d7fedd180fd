"""What follows when no node fits a pod: a claim to release, pods to preempt, and the message that reports it.

Source: pkg/scheduler/schedule_one.go; the PostFilter steps of DynamicResources and DefaultPreemption.
"""

import random
from collections.abc import Sequence
from typing import NamedTuple

from kcontrol.scheduler.attempt import Attempt, Refusal
from kcontrol.scheduler.devices import DeviceNeeds
from kcontrol.scheduler.plugins import devices
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.preemption import Budget, Candidate, ineligible, preempt
from kcore.features import ungated
from kcore.meta.objects import Obj, status_of

NO_NODES = 'no nodes available to schedule pods'
UNSCHEDULABLE = 'Unschedulable'
ERROR = 'SchedulerError'


class Failure(NamedTuple):
    """The decision that no node fits. The caller reports it, and evicts any `victims` to make room on `nominated`.

    `outranked` are pods of lower priority that waited for room there. Their status must say that their nomination is
    over.
    """

    pod: PodInfo
    message: str
    nominated: str = ''
    victims: tuple[PodInfo, ...] = ()
    outranked: tuple[PodInfo, ...] = ()
    reason: str = UNSCHEDULABLE
    released: Obj | None = None
    """A ResourceClaim whose allocation keeps the pod off all nodes.

    The caller deallocates it, or deletes it if it was made for extended resources.
    """
    was_placed: bool = False
    """Whether the pod had been given a node, which its status may still name."""


def failure_of(attempt: Attempt, budgets: Sequence[Budget], rng: random.Random) -> tuple[Failure, list[Refusal]]:
    """Decide what follows when no node fits. Returns the failure, and the refusals whose end could change it."""
    pod = attempt.pod
    gates = attempt.cache.gates
    if attempt.error:
        return Failure(pod, attempt.error, reason=ERROR), []
    refusals = attempt.refusals()
    if not refusals:
        return Failure(pod, NO_NODES), []
    message = attempt.message(refusals)
    notes = []
    released = None
    if attempt.profile.deallocates and gates.is_enabled('DynamicResourceAllocation'):
        if attempt.obstacle and devices.NAME not in attempt.filters:  # upstream's plugin then misses its own state
            return Failure(pod, f'{message} not found'), refusals
        note, released = _release(attempt, refusals)
        notes = [note] if released or gates.is_enabled(ungated.NO_RELEASED_CLAIM_REPORTED) else []
    failure = Failure(pod, '', released=released)
    why = ineligible(attempt, refusals) if attempt.profile.preempts else ''
    if why:
        notes.append(f'preemption: {why}')
        failure = failure._replace(nominated=pod.nominated)
    elif attempt.profile.preempts:
        outcome = preempt(attempt, refusals, budgets, rng)
        if isinstance(outcome, Candidate):
            count = len(outcome.victims)
            found = f'found a potential placement for pod on node {outcome.node}, preempting {count} victims'
            notes = [f'preemption: {found}'] if gates.is_enabled(ungated.PREEMPTION_NODE_REPORTED) else []
            waiting = attempt.cache.nominated.get(outcome.node, {}).values()
            outranked = tuple(other for other in waiting if other.priority < pod.priority)
            failure = failure._replace(nominated=outcome.node, victims=outcome.victims, outranked=outranked)
        else:
            notes.append(f'preemption: {attempt.message(outcome)}')
            refusals += outcome
    return failure._replace(message=f'{message} {", ".join(notes)}' if notes else message), refusals


def _release(attempt: Attempt, refusals: Sequence[Refusal]) -> tuple[str, Obj | None]:
    """Find a claim whose allocation blocks the pod and that no other pod uses.

    Returns a message, and the claim or None.
    """
    pod = attempt.pod
    cache = attempt.cache
    needs = cache.devices.needs(pod) if pod.wants_devices else None
    if not isinstance(needs, DeviceNeeds):
        return 'no new claims to deallocate', None
    barred = sum(refusal.nodes for refusal in refusals if refusal.rejection == devices.UNAVAILABLE)
    for claim in needs.allocated:
        users = {one['uid'] for one in status_of(claim).get('reservedFor') or ()}
        if users <= {pod.uid} and barred & devices.out_of_reach(claim, cache):
            return 'deallocation of ResourceClaim completed', claim
    if needs.leftovers:
        return 'deletion of ResourceClaim completed', needs.leftovers[0]
    return 'still not schedulable', None
