"""The other nodes of this machine, whose pods use the same disk, memory and process ids.

All of them see a shortage that one pod causes. If each evicted a pod, all but one would end a pod for nothing.
"""

from collections.abc import Collection, Iterable
from pathlib import Path

from knode.node.thresholds import CONDITION_OF_SIGNAL, RESOURCE_OF_SIGNAL, SignalLevel, Threshold
from knode.pods.checkpoint import CHECKPOINT_FILE
from knode.pods.eviction.plan import Used
from knode.runtime import disk


def should_go_first(data_dir: Path, due: Threshold, level: SignalLevel, own: Collection[Used]) -> bool:
    """Whether a pod of another node is the likelier cause of a shortage. Blocks.

    The nodes of a machine have their data directories side by side. own: the usage of this node's pods.
    """
    pods = {checkpoint.parent for checkpoint in data_dir.parent.glob(f'*/pods/*/{CHECKPOINT_FILE}')}
    theirs = {pod for pod in pods if not pod.is_relative_to(data_dir)}
    least = due.least.of(level.capacity)
    if not theirs or least >= level.capacity:  # no eviction could satisfy such a threshold
        return False
    resource = RESOURCE_OF_SIGNAL[due.signal]
    if sum(used.total(resource) for used in own) < least - level.available:
        return True
    # Of another node's pods, only the files can be measured from here.
    return CONDITION_OF_SIGNAL[due.signal] == 'DiskPressure' and _largest(theirs, resource) > _largest(
        pods - theirs, resource
    )


def _largest(pods: Iterable[Path], resource: str) -> int:
    """The most inodes or bytes that one of these pod directories holds."""
    return max((inodes if resource == 'inodes' else size for size, inodes in map(disk.disk_usage, pods)), default=0)
