"""Finds the directories of a traced pod that hold more than a tmpfs of Kubernetes would take.

A traced pod cannot mount, so its /dev/shm and its `emptyDir` volumes in memory are plain directories without a limit.
"""

from collections.abc import Iterator
from pathlib import Path

from kcore.meta import quantity
from knode.pods.cases import GapCase
from knode.pods.host import NodeServices
from knode.pods.state import PodState
from knode.runtime.disk import disk_usage

SHM_BYTES = 64 << 20
"""The size of a pod's /dev/shm with containerd."""


async def record_overfull(host: NodeServices, state: PodState) -> None:
    """Record a gap for each such directory of a running pod."""
    if not (state.driver.capabilities.is_traced and state.sandbox):
        return
    for case, directory, limit_bytes in _limits(state):
        used_bytes, _ = await host.env.disk.offload(disk_usage, directory)
        if used_bytes > limit_bytes:
            host.record_pod_case(case, state.pod)


def _limits(state: PodState) -> Iterator[tuple[GapCase, Path, int]]:
    if state.shm_directory is not None:
        yield GapCase.SHM_OVERFULL, state.shm_directory, SHM_BYTES
    for volume in state.pod['spec'].get('volumes') or ():
        source = volume.get('emptyDir') or {}
        limit_bytes = quantity.value(source.get('sizeLimit') or '0')
        if source.get('medium') == 'Memory' and limit_bytes:
            yield GapCase.MEMORY_VOLUME_OVERFULL, (state.paths.volumes / volume['name']).resolve(), limit_bytes
