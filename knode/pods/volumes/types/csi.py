"""`csi`: a volume that a node plugin mounts, inline or behind a claim."""

import os

from kcore.meta.objects import Obj
from knode.node.errors import VolumeError
from knode.pods.volumes import claims
from knode.pods.volumes.types.groups import apply_group
from knode.pods.volumes.types.local import check_device
from knode.pods.volumes.types.volume import Volume


async def csi(volume: Volume, persistent: Obj | None = None) -> None:
    host = volume.host
    if volume.state.driver.capabilities.is_traced:
        raise VolumeError('volume type csi is not supported by this node: its traced containers cannot mount')
    if host.csi is None or host.node_root is None:
        raise VolumeError('volume type csi is not supported by this node: CSI drivers need --pod-network private')
    if not volume.is_used:  # a kubelet neither waits for its attachment nor asks the driver
        return
    target, gets_group = await host.csi.publish(volume.pod, volume.spec, persistent)
    async with host.node_root.open(target) as found:
        path = host.node_root.outside(found.path)
        if persistent is not None and claims.is_block(persistent):
            check_device(target, os.fstat(found.fd))
        if gets_group:
            await apply_group(volume, str(path), found)
    volume.lead_to(path)
