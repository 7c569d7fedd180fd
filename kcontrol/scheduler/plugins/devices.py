"""DynamicResources: a pod runs where its allocated claims are, and where devices for its other claims are free.

1. A pod is not tried until all its claims exist. It has no condition and no Event meanwhile.
2. `kcore.allocator` searches each node. It tries pools by name, and those with binding conditions last.
3. From 1.35, nodes that can serve an earlier alternative of a `firstAvailable` score higher.
4. `kcontrol.scheduler.reserver` writes the allocation, and waits for binding conditions up to `bindingTimeout`.

If an attempt ends before it has seen all nodes, the next one goes on with the others. If an allocated claim keeps the
pod from every node, and no other pod uses it, the claim is deallocated and the pod is tried again.
"""

from collections.abc import Mapping
from functools import reduce
from operator import or_

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.devices import LOOKS_MAX, DeviceNeeds, Outcome
from kcontrol.scheduler.framework import MAX_SCORE, ClusterEvent, Filter, Hint, Plugin, Rejection, Scores, always
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.nodeset import NodeSet, regroup
from kcontrol.scheduler.plugins.nodeaffinity import admitted
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.terms import REQUIRED, parse_node_rules
from kcore.allocator.results import binding_failure, unmet_conditions
from kcore.features import ungated
from kcore.meta.devices import claim_name, claim_names, is_made_for
from kcore.meta.objects import Obj, get_path, key_of, name_of, namespace_of, spec_of

NAME = 'DynamicResources'
UNAVAILABLE = Rejection(('resourceclaim not available on the node',), helpless=True)
LEFTOVER = Rejection(('cannot schedule extended resource claim',), helpless=True)


def plugin(looks: float = LOOKS_MAX) -> Plugin:
    """The DynamicResources plugin. `looks` limits the search on one node."""

    def check_devices(pod: PodInfo, cache: Cache) -> Filter | str | None:
        return _filter(cache.devices.needs(pod, looks), cache) if pod.wants_devices else None

    def prefer(pod: PodInfo, cache: Cache, nodes: NodeSet) -> Scores | None:
        return _scores(cache.devices.needs(pod, looks), cache, nodes) if pod.wants_devices else None

    return Plugin(NAME, check_devices, prefer, weight=2, hints=_HINTS)


def _filter(needs: DeviceNeeds | str | None, cache: Cache) -> Filter | str | None:
    if not isinstance(needs, DeviceNeeds):
        return needs
    everywhere = cache.table.all
    if needs.leftovers:
        return Filter({LEFTOVER: everywhere})
    away = reduce(or_, (out_of_reach(claim, cache) for claim in needs.allocated), 0)

    def check(node: NodeInfo) -> Rejection | None:
        outcome = needs.outcome(node)
        if outcome.refusal:
            return _rejection(outcome)
        return UNAVAILABLE if away >> node.slot & 1 else None

    known = sum(needs.outcomes.values())
    rejected = {_rejection(outcome): nodes for outcome, nodes in needs.outcomes.items() if outcome.refusal}
    return Filter(rejected | {UNAVAILABLE: away & known}, check, undecided=everywhere ^ known)


def _scores(needs: DeviceNeeds | str | None, cache: Cache, nodes: NodeSet) -> Scores | None:
    """Score highest the nodes that serve the earliest alternatives of the requests."""
    if not isinstance(needs, DeviceNeeds) or not cache.gates.is_enabled(ungated.DEVICE_ALTERNATIVES_SCORED):
        return None
    base = needs.settled_score
    sums = regroup(
        {one: both for one, known in needs.outcomes.items() if (both := known & nodes)},
        lambda one: base + one.score,
    )
    most = max(sums, default=0)
    return regroup(sums, lambda total: MAX_SCORE * total // most) if most else None


def _rejection(outcome: Outcome) -> Rejection:
    return Rejection(
        (outcome.refusal,),
        helpless=True,
        detail='an error ends the allocation' if outcome.error else '',
        error=outcome.error,
        transient=outcome.unfinished,
    )


def out_of_reach(claim: Obj, cache: Cache) -> NodeSet:
    """The nodes on which an allocated claim cannot be used. That is all of them if its devices have failed to bind."""
    table = cache.table
    if binding_failure(claim) or (key_of(claim) in cache.devices.expired and unmet_conditions(claim)):
        return table.all
    selector = get_path(claim, 'status.allocation.nodeSelector')
    return table.all ^ admitted(parse_node_rules(None, {REQUIRED: selector}), table)


def waits_for(pod: PodInfo, cache: Cache) -> Mapping[ClusterEvent, Hint] | None:
    """The queueing hints for a pod whose claims are not ready for an attempt; None if it can be tried.

    A change of the pod itself always wakes it.
    """
    devices = cache.devices
    entries = spec_of(pod.obj).get('resourceClaims') or ()
    if devices.load is not None and (entries or cache.gates.is_enabled('DRAExtendedResource')):
        devices.load()
        return {ClusterEvent.DEVICE_CLASS: always}
    if devices.claims_of(pod) is not None:
        return None
    is_named = all(claim_name(pod.obj, entry) is not None for entry in entries)
    return {ClusterEvent.DEVICE_CLAIM: _is_own_claim} if is_named else {}


def _is_own_claim(pod: PodInfo, claim: Obj, _cache: Cache) -> bool:
    return namespace_of(claim) == pod.namespace and (
        name_of(claim) in claim_names(pod.obj) or is_made_for(claim, pod.obj)
    )


_HINTS: dict[ClusterEvent, Hint] = {
    ClusterEvent.NODE_ADD: always,
    ClusterEvent.NODE_LABELS: always,
    ClusterEvent.NODE_ALLOCATABLE: always,
    ClusterEvent.DEVICES: always,
    ClusterEvent.DEVICE_CLASS: always,
    ClusterEvent.DEVICE_CLAIM: _is_own_claim,
}
