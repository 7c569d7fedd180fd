"""NodeResourcesFit: a pod's requests must fit into what is left of a node's `allocatable`."""

from collections.abc import Container
from functools import lru_cache, partial

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import ClusterEvent, Filter, Hint, Plugin, Rejection
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.nodeset import refine
from kcontrol.scheduler.plugins.allocation import LoadScorer, least_allocated
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.resources import PODS, Amounts
from kcore.features import ungated

_FITS = Rejection(())


def plugin(score: LoadScorer | None = None, ignored: frozenset[str] = frozenset()) -> Plugin:
    """The NodeResourcesFit plugin.

    `ignored` has the extended resources, or their domains, that the filter leaves out.
    """

    def wanted(pod: PodInfo) -> Amounts:
        if not ignored:
            return pod.requests
        return {k: v for k, v in pod.requests.items() if '/' not in k or ignored.isdisjoint((k, k.partition('/')[0]))}

    def check_room(pod: PodInfo, cache: Cache) -> Filter:
        requests = wanted(pod)
        table = cache.table
        backed = cache.devices.backed(pod) if pod.wants_devices else ()
        final = cache.gates.is_enabled(ungated.PREEMPTION_SKIPS_SMALL_NODES)
        groups = {_FITS: table.all}
        for name, amount in requests.items():
            short = table.free.below(name, amount, table.all)
            if short:
                if name in backed:
                    short ^= table.allocatable.below(name, 1, short)
                small = table.allocatable.below(name, amount, short) if final else 0
                groups = refine(groups, {_lack(name, small=True): small} | {_lack(name): short}, _both)
        groups.pop(_FITS, None)
        return Filter(groups, partial(_shortage, requests, backed, final))

    def has_room(pod: PodInfo, node: NodeInfo, cache: Cache) -> bool:
        """Whether the node has room for the pod now or after a preemption. A nominated pod has had its preemption."""
        requests = wanted(pod)
        backed = cache.devices.backed(pod) if pod.wants_devices else ()
        shortage = _shortage(requests, backed, True, node)
        if shortage is None:
            return True
        large_enough = not shortage.helpless and PODS in node.allocatable
        return large_enough and not pod.nominated and bool(cache.table.with_pods_below(pod.priority) >> node.slot & 1)

    def left_room(pod: PodInfo, other: PodInfo, cache: Cache) -> bool:
        return other.node in cache.nodes and has_room(pod, cache.nodes[other.node], cache)

    hints: dict[ClusterEvent, Hint] = {
        ClusterEvent.NODE_ADD: has_room,
        ClusterEvent.NODE_ALLOCATABLE: has_room,
        ClusterEvent.POD_DELETE: left_room,
        ClusterEvent.DEVICE_CLASS: lambda pod, _subject, _cache: pod.wants_devices,
    }
    return Plugin('NodeResourcesFit', check_room, score_loads=score or least_allocated(), hints=hints)


def _shortage(requests: Amounts, backed: Container[str], final: bool, node: NodeInfo) -> Rejection | None:
    """The resources that a node lacks for the requests. Devices may provide a `backed` resource that it does not have.

    If `final`, a request beyond the node's size is helpless.
    """
    found = None
    for name, amount in requests.items():
        total = node.allocatable.get(name, 0)
        if amount > total - node.used.get(name, 0) and (total or name not in backed):
            lack = _lack(name, small=final and amount > total)
            found = _both(found, lack) if found else lack
    return found


@lru_cache(64)
def _lack(resource: str, *, small: bool = False) -> Rejection:
    return Rejection(('Too many pods',)) if resource == PODS else Rejection((f'Insufficient {resource}',), small)


def _both(one: Rejection, other: Rejection) -> Rejection:
    return Rejection(one.reasons + other.reasons, one.helpless or other.helpless)
