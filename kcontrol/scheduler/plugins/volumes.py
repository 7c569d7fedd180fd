"""VolumeBinding: a pod runs where its bound volumes are, and where volumes for its other claims can be had."""

from __future__ import annotations

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import Filter, Happening, Hint, Plugin, Rejection, always
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.podinfo import PodInfo


def check_volumes(pod: PodInfo, cache: Cache) -> Filter | str | None:
    if not pod.claims:
        return None
    if obstacle := cache.volumes.obstacle(pod):
        return obstacle
    needs = cache.volumes.needs(pod)

    def check(node: NodeInfo) -> Rejection | None:
        found = needs.on(node)
        return Rejection((found,), helpless=True) if isinstance(found, str) else None

    return Filter(check=check, undecided=cache.table.all)


def is_own_claim(pod: PodInfo, key: str, _cache: Cache) -> bool:
    return any(key == f'{pod.namespace}/{name}' for name, _ in pod.claims)


HINTS: dict[Happening, Hint] = {
    Happening.NODE_ADD: always,
    Happening.NODE_LABELS: always,
    Happening.STORAGE: always,
    Happening.CLAIM: is_own_claim,
}
PLUGIN = Plugin('VolumeBinding', check_volumes, hints=HINTS)
