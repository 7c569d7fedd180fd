"""VolumeZone: a volume with zone or region labels is reachable only from nodes with the same.

Source: pkg/scheduler/framework/plugins/volumezone. `a__b` names several zones. A node without any such label passes.
"""

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import Filter, Plugin, Rejection
from kcontrol.scheduler.nodeinfo import REGION, ZONE, NodeInfo
from kcontrol.scheduler.plugins.volumes import HINTS
from kcontrol.scheduler.podinfo import PodInfo
from kcore.meta.objects import labels_of

REJECTED = Rejection(('node(s) had no available volume zone',), helpless=True)
LABELS = {
    ZONE: ZONE,
    REGION: REGION,
    'failure-domain.beta.kubernetes.io/zone': ZONE,
    'failure-domain.beta.kubernetes.io/region': REGION,
}
"""For each zone or region label of a volume, the equivalent label that a node may have instead."""


def check_zones(pod: PodInfo, cache: Cache) -> Filter | None:
    if not pod.claims:
        return None
    volumes = map(cache.volumes.volume_of, cache.volumes.claims_of(pod))
    wanted = [
        (key, value.split('__')) for v in volumes for key, value in labels_of(v).items() if key in LABELS and value
    ]

    def check(node: NodeInfo) -> Rejection | None:
        has = node.labels
        fits = LABELS.keys().isdisjoint(has) or all(
            has.get(key, has.get(LABELS[key])) in zones for key, zones in wanted
        )
        return None if fits else REJECTED

    return Filter(check=check, undecided=cache.table.all) if wanted else None


PLUGIN = Plugin('VolumeZone', check_zones, hints=HINTS)
