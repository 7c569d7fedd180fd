"""VolumeBinding: a pod runs where its bound volumes are, and where volumes for its other claims can be had."""

from collections.abc import Sequence

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import ClusterEvent, Filter, Hint, Plugin, Rejection, Scores, always
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.nodeset import NodeSet, members
from kcontrol.scheduler.plugins.allocation import curve_of
from kcontrol.scheduler.podinfo import PodInfo

NAME = 'VolumeBinding'
MOST_FREE = ((0, 10), (100, 0))
"""The default shape: the less of a node's storage the claims would use, the higher its score."""


def check_volumes(pod: PodInfo, cache: Cache) -> Filter | str | None:
    if not pod.claims:
        return None
    obstacle = cache.volumes.obstacle(pod)
    if obstacle:
        return obstacle
    needs = cache.volumes.needs(pod)

    def check(node: NodeInfo) -> Rejection | None:
        found = needs.on(node)
        return Rejection((found,), helpless=True) if isinstance(found, str) else None

    return Filter(check=check, undecided=cache.table.all)


def is_own_claim(pod: PodInfo, key: str, _cache: Cache) -> bool:
    return any(key == f'{pod.namespace}/{name}' for name, _ in pod.claims)


HINTS: dict[ClusterEvent, Hint] = {
    ClusterEvent.NODE_ADD: always,
    ClusterEvent.NODE_LABELS: always,
    ClusterEvent.STORAGE: always,
    ClusterEvent.CLAIM: is_own_claim,
}


def plugin(shape: Sequence[tuple[int, int]] = MOST_FREE) -> Plugin:
    """The VolumeBinding plugin. `shape` maps the used share of storage, in per cent, to a score from 0 to 10."""
    curve = curve_of(shape)

    def prefer_room(pod: PodInfo, cache: Cache, nodes: NodeSet) -> Scores | None:
        if not pod.claims or not cache.gates.is_enabled('StorageCapacityScoring') or cache.volumes.obstacle(pod):
            return None
        needs = cache.volumes.needs(pod)
        scores: dict[int, NodeSet] = {}
        for node in members(nodes if needs.delayed else 0, cache.table.by_slot):
            each = [curve[min(100, asked * 100 // room) if room else 100] for asked, room in needs.shares(node)]
            score = int(sum(each) / len(each) + 0.5) if each else 0
            scores[score] = scores.get(score, 0) | 1 << node.slot
        return scores or None

    return Plugin(NAME, check_volumes, prefer_room, hints=HINTS)
