"""VolumeRestrictions: one pod for a ReadWriteOncePod claim, and one writer on a node for an inline disk.

Source: pkg/scheduler/framework/plugins/volumerestrictions.
"""

from collections.abc import Iterator

from kcontrol.scheduler.cache import Cache
from kcontrol.scheduler.framework import ClusterEvent, Filter, Hint, Plugin, Rejection, always
from kcontrol.scheduler.nodeinfo import NodeInfo
from kcontrol.scheduler.plugins.volumes import is_own_claim
from kcontrol.scheduler.podinfo import PodInfo
from kcore.features import ungated
from kcore.meta.objects import name_of, spec_of

DISK_TAKEN = Rejection(('node(s) had no available disk',))
CLAIM_TAKEN = Rejection(
    ('node has pod using PersistentVolumeClaim with the same name and ReadWriteOncePod access mode',)
)
CLAIM_IN_USE = Rejection(
    (
        'node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode '
        'already in-use by another pod',
    )
)
DISKS = {
    'gcePersistentDisk': ('pdName',),
    'awsElasticBlockStore': ('volumeID',),
    'iscsi': ('iqn',),
    'rbd': ('pool', 'image'),
}
"""The fields that identify a disk, by volume type."""


def check_restrictions(pod: PodInfo, cache: Cache) -> Filter | None:
    """The filter for a pod with inline disks or ReadWriteOncePod claims; None for any other.

    A disk in use rules out its node. A claim in use rules out every node, until preemption removes its pod.
    """
    disks = list(_disks(pod)) if 'volumes' in pod.obj['spec'] else []
    if not disks and not pod.claims:
        return None
    claims = {name_of(x) for x in cache.volumes.claims_of(pod) if 'ReadWriteOncePod' in x['spec']['accessModes']}
    if not disks and not claims:
        return None

    def holds_claim(node: NodeInfo) -> bool:
        return any(name in claims for p in node.pods.values() if p.namespace == pod.namespace for name, _ in p.claims)

    holders = {name for name, node in cache.nodes.items() if claims and holds_claim(node)}
    taken = CLAIM_IN_USE if cache.gates.is_enabled(ungated.SINGLE_POD_CLAIM_IN_USE) else CLAIM_TAKEN

    def check(node: NodeInfo) -> Rejection | None:
        if any(_conflicts(disk, node, shareable=shareable) for disk, shareable in disks):
            return DISK_TAKEN
        # Preemption passes the node without its victims, so `holders` counts only for the other nodes.
        return taken if holders - {node.name} or holds_claim(node) else None

    return Filter(check=check, undecided=cache.table.all)


def _conflicts(disk: tuple[str, ...], node: NodeInfo, *, shareable: bool) -> bool:
    """Whether a pod of the node uses the disk, and not both uses can be shared. Source: isVolumeConflict."""
    uses = (use for pod in node.pods.values() for use in _disks(pod))
    return any(used == disk and not (shareable and is_shared) for used, is_shared in uses)


def _disks(pod: PodInfo) -> Iterator[tuple[tuple[str, ...], bool]]:
    """The pod's inline disks, and whether other readers may share each."""
    for volume in spec_of(pod.obj).get('volumes') or ():
        for kind in DISKS.keys() & volume:
            source = volume[kind]
            shared = bool(source.get('readOnly')) and kind != 'awsElasticBlockStore'
            for monitor in source.get('monitors') or ('',):
                yield (kind, monitor, *map(source.get, DISKS[kind])), shared


def _shared_a_volume(pod: PodInfo, other: PodInfo, _cache: Cache) -> bool:
    return bool(dict(pod.claims).keys() & dict(other.claims) or dict(_disks(pod)).keys() & dict(_disks(other)))


_HINTS: dict[ClusterEvent, Hint] = {
    ClusterEvent.NODE_ADD: always,
    ClusterEvent.NODE_DELETE: always,
    ClusterEvent.CLAIM: is_own_claim,
    ClusterEvent.POD_DELETE: _shared_a_volume,
}
PLUGIN = Plugin('VolumeRestrictions', check_restrictions, hints=_HINTS)
