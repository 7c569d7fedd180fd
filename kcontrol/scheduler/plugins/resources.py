"""NodeResourcesFit: a pod's requests must fit into what is left of a node's `allocatable`."""

from __future__ import annotations

from functools import lru_cache, partial

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import Filter, Happening, Hint, Plugin, Rejection
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.nodeset import refine
from kcontrol.scheduler.plugins.allocation import LoadScorer, least_allocated
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.resources import PODS, Amounts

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
        requests, table = wanted(pod), cache.table
        groups = {_FITS: table.all}
        for name, amount in requests.items():
            if short := table.free.below(name, amount, table.all):
                groups = refine(groups, {_lack(name): short}, _both)
        groups.pop(_FITS, None)
        return Filter(groups, partial(_shortage, requests))

    def has_room(pod: PodInfo, node: NodeInfo, cache: Cache) -> bool:
        """Whether the node has room for the pod now or after a preemption. A nominated pod has had its preemption."""
        requests = wanted(pod)
        if _shortage(requests, node) is None:
            return True
        large_enough = all(amount <= node.allocatable.get(name, 0) for name, amount in requests.items())
        return large_enough and not pod.nominated and bool(cache.table.with_pods_below(pod.priority) >> node.slot & 1)

    def left_room(pod: PodInfo, other: PodInfo, cache: Cache) -> bool:
        return other.node in cache.nodes and has_room(pod, cache.nodes[other.node], cache)

    hints: dict[Happening, Hint] = {
        Happening.NODE_ADD: has_room,
        Happening.NODE_ALLOCATABLE: has_room,
        Happening.POD_DELETE: left_room,
    }
    return Plugin('NodeResourcesFit', check_room, score_loads=score or least_allocated(), hints=hints)


def _shortage(requests: Amounts, node: NodeInfo) -> Rejection | None:
    found = None
    for name, amount in requests.items():
        if amount > node.allocatable.get(name, 0) - node.used.get(name, 0):
            lack = _lack(name)
            found = _both(found, lack) if found else lack
    return found


@lru_cache(64)
def _lack(resource: str) -> Rejection:
    return Rejection(('Too many pods' if resource == PODS else f'Insufficient {resource}',))


def _both(one: Rejection, other: Rejection) -> Rejection:
    return Rejection(one.reasons + other.reasons)
