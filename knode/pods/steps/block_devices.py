"""A container's raw block devices, its `volumeDevices`. Source: makeBlockVolumes in pkg/kubelet/kubelet_pods.go."""

import os
import stat
from dataclasses import replace

from kcore.meta.objects import Obj, get_path
from knode.node.errors import ContainerConfigError, os_text
from knode.pods.host import NodeServices
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described, Note
from knode.pods.volumes import sharing
from knode.runtime.driver import ContainerSpec, Mount

NO_MOUNTS = Note('MountPathUnavailable', "this node mounts nothing: block devices have the machine's paths")


class BlockDevices:
    """The step that gives a container the devices of its claims with `volumeMode: Block`."""

    def __init__(self, host: NodeServices) -> None:
        self._host = host

    async def __call__(self, state: PodState, container: Container, spec: ContainerSpec) -> Described:
        devices = container.spec.get('volumeDevices')
        can = state.driver.capabilities
        if not devices or can.simulated:
            return spec, ()
        if not can.has_mounts:
            return spec, [NO_MOUNTS]
        mounts = [await self._mount(state, device, spec.name) for device in devices]
        read_only = {v['name'] for v in state.pod['spec']['volumes'] if get_path(v, 'persistentVolumeClaim.readOnly')}
        notes = [
            Note('ReadOnlyNotEnforced', f'This node does not refuse writes to the block device {device["devicePath"]}')
            for device in devices
            if device['name'] in read_only
        ]
        return replace(spec, mounts=(*spec.mounts, *mounts)), notes

    async def _mount(self, state: PodState, device: Obj, container: str) -> Mount:
        """The mount of one device. A directory must never get it, because device files would work in there."""
        name = device['name']
        problem = f'cannot find volume "{name}" to pass into container "{container}"'
        root = self._host.node_root
        in_node = sharing.in_node(self._host, state, name)
        mount = Mount(str(state.paths.volumes / name), device['devicePath'], is_device=True)
        try:
            if root is not None and in_node:
                mount, *_ = root.container_mounts(mount, in_node)  # only a directory has others inside
                async with root.open(in_node) as opened:
                    found = os.fstat(opened.fd)
            else:
                found = os.stat(mount.source)
        except OSError as e:
            raise ContainerConfigError(f'{problem}: {os_text(e)}') from e
        if not stat.S_ISBLK(found.st_mode):
            raise ContainerConfigError(f'{problem}: it is not a block device')
        return mount
