"""NodeUnschedulable: a cordoned node takes only pods that tolerate being unscheduled from it."""

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import ClusterEvent, Filter, Plugin, Rejection
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.terms import (
    Taint,
    tolerated,
)

CORDONED = Taint('node.kubernetes.io/unschedulable', '', 'NoSchedule')
REJECTED = Rejection(('node(s) were unschedulable',), helpless=True)


def check_cordon(pod: PodInfo, cache: Cache) -> Filter | None:
    cordoned = cache.table.cordoned.get(True)
    return Filter({REJECTED: cordoned}) if cordoned and not tolerated(CORDONED, pod.tolerations) else None


def _is_open(_pod: PodInfo, node: NodeInfo, _cache: Cache) -> bool:
    return not node.unschedulable


PLUGIN = Plugin(
    'NodeUnschedulable', check_cordon, hints={ClusterEvent.NODE_ADD: _is_open, ClusterEvent.NODE_TAINTS: _is_open}
)
