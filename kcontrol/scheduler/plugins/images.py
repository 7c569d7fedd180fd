"""ImageLocality: prefer nodes that have the pod's images.

An image counts by its size times the share of nodes that have it, so that the first node with an image does not get
all of its pods. Source: pkg/scheduler/framework/plugins/imagelocality.
"""

from functools import partial

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import MAX_SCORE, Plugin, Scores
from kcontrol.scheduler.nodeset import NodeSet, refine, regroup
from kcontrol.scheduler.podinfo import PodInfo
from kcore.features import ungated

BYTES_MIN = 23 * 2**20
"""A node that has at most this many bytes of the pod's images scores 0."""
CONTAINER_BYTES_MAX = 1_000 * 2**20
"""A node that has this many bytes of the pod's images for each container scores 100."""


def prefer_present(pod: PodInfo, cache: Cache, nodes: NodeSet) -> Scores | None:
    spec = pod.obj['spec']
    table = cache.table
    containers = [*(spec.get('initContainers') or ()), *(spec.get('containers') or ())]
    images = [container.get('image') or '' for container in containers]
    if 'volumes' in spec and cache.gates.is_enabled(ungated.IMAGE_VOLUME_LOCALITY):
        images += (volume['image'].get('reference') or '' for volume in spec['volumes'] if 'image' in volume)
    sums = {0: nodes}
    for image in images:
        name = image if image.rfind(':') > image.rfind('/') else f'{image}:latest'
        having = table.images.having(name)
        if having:
            share = having.bit_count() / len(table.by_slot)
            sums = refine(sums, table.images.by_value(name), partial(_add_share, share))
    if len(sums) == 1:
        return None
    span = CONTAINER_BYTES_MAX * len(containers) - BYTES_MIN
    return regroup(sums, lambda size: MAX_SCORE * min(span, max(0, size - BYTES_MIN)) // span)


def _add_share(share: float, total: int, size: int) -> int:
    return total + int(size * share)


PLUGIN = Plugin('ImageLocality', score=prefer_present)
