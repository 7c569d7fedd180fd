"""NodeDeclaredFeatures: a pod runs only on nodes that declare the features it needs. Source: KEP-5328."""

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import ClusterEvent, Filter, Plugin, Rejection
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.podinfo import PodInfo
from kcore.features.declared import needed_features

REJECTED = Rejection(("node(s) didn't match Pod's required features",), helpless=True)


def check_features(pod: PodInfo, cache: Cache) -> Filter | None:
    wanted = needed_features(pod.obj, cache.gates)
    if not wanted:
        return None
    return Filter({REJECTED: sum(nodes for features, nodes in cache.table.features.items() if not wanted <= features)})


def _has_features(pod: PodInfo, node: NodeInfo, cache: Cache) -> bool:
    return needed_features(pod.obj, cache.gates) <= node.features


PLUGIN = Plugin(
    'NodeDeclaredFeatures',
    check_features,
    hints={ClusterEvent.NODE_ADD: _has_features, ClusterEvent.NODE_FEATURES: _has_features},
)
