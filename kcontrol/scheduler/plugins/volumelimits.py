"""NodeVolumeLimits: a node takes as many volumes of a CSI driver as its CSINode allows.

A driver with `preventPodSchedulingIfMissing` must be listed there.
Source: pkg/scheduler/framework/plugins/nodevolumelimits/csi.go. Volumes that are still attached count, too.
"""

from collections import Counter
from collections.abc import Iterable, Iterator

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import ClusterEvent, Filter, Hint, Plugin, Rejection, always
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.volumes import Volumes
from kcontrol.volumes import class_of
from kcore.meta.objects import Obj, get_path, key_of

REJECTED = Rejection(('node(s) exceed max volume count',))
Handle = tuple[str, str]
"""A driver and one of its volumes."""


def check_limits(pod: PodInfo, cache: Cache) -> Filter | None:
    """The filter for a pod with CSI volumes; None if no driver or limit can stand in its way."""
    known = cache.volumes
    if not pod.claims:
        return None
    wanted = set(_of_pods([pod], known))
    if not wanted:
        return None
    names = sorted({driver for driver, _ in wanted})
    required = [name for name in names if get_path(known.drivers.get(name) or {}, 'spec.preventPodSchedulingIfMissing')]
    if not known.csi_nodes and not required:
        return None

    def check(node: NodeInfo) -> Rejection | None:
        drivers = get_path(known.csi_nodes.get(node.name) or {}, 'spec.drivers') or ()
        for name in required:
            if all(driver['name'] != name for driver in drivers):
                return Rejection((f'{name} CSI driver is not installed on the node',))
        limits = {d['name']: count for d in drivers if (count := get_path(d, 'allocatable.count')) is not None}
        if not limits:
            return None
        used = {*_of_pods(node.pods.values(), known), *_attached(node, known)}
        # A volume counts once, however many pods use it. A pod that adds none fits even a node that is over its limit.
        growing = {driver for driver, _ in wanted - used} & limits.keys()
        counts = Counter(driver for driver, _ in used | wanted)
        return REJECTED if any(counts[driver] > limits[driver] for driver in growing) else None

    return Filter(check=check, undecided=cache.table.all)


def _of_volume(volume: Obj) -> Iterator[Handle]:
    csi = get_path(volume, 'spec.csi')
    if csi:
        yield csi['driver'], csi['volumeHandle']


def _attached(node: NodeInfo, known: Volumes) -> Iterator[Handle]:
    for attachment in known.attachments.by_index('node', node.name):
        yield from _of_volume(known.volumes.get(get_path(attachment, 'spec.source.persistentVolumeName')) or {})


def _of_pods(pods: Iterable[PodInfo], known: Volumes) -> Iterator[Handle]:
    for claim in (claim for pod in pods for claim in known.claims_of(pod)):
        volume = known.volume_of(claim)
        if volume:
            yield from _of_volume(volume)
        else:  # an unbound claim counts as the volume that will be provisioned for it
            storage = known.classes.get(class_of(claim))
            if storage:
                yield storage['provisioner'], f'claim {key_of(claim)}'


_HINTS: dict[ClusterEvent, Hint] = {
    ClusterEvent.NODE_ADD: always,
    ClusterEvent.STORAGE: always,
    ClusterEvent.CLAIM: always,
    ClusterEvent.POD_ADD: lambda pod, other, _cache: not set(pod.claims).isdisjoint(other.claims),
    ClusterEvent.POD_DELETE: lambda _pod, other, _cache: bool(other.claims),
}
PLUGIN = Plugin('NodeVolumeLimits', check_limits, hints=_HINTS)
