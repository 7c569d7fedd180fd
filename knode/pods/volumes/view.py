"""Shows the volumes of a private node's pods in /var/lib/kubelet/pods, where backup agents look for them.

The view is kept up only while the node has a *viewer*: a pod with a host path above or inside that directory. So other
nodes pay nothing for it. Its mounts exist only in the namespace of the node's root directory, and whatever deletes a
pod's or a node's files from outside meets empty directories. CSI drivers mount their volumes there themselves.
As in the kubelet, host paths, images and volumes that no container uses are not shown.
Source: pkg/kubelet/kubelet_getters.go, and the plugins' names in pkg/volume.

Irreversible: a pod leaves the view if it has no sandbox, or no directory on the node. Only mounts, empty directories
and links to devices are removed.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import TYPE_CHECKING

import structlog

from kclient.errors import ClientError
from kcore.contracts.localvolumes import SIMULATED_STORE, store_of
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES
from kcore.meta.objects import Obj, get_path, name_of, namespace_of
from kcore.tasks import start
from knode.node.errors import NodeError, VolumeError
from knode.pods.host import NodeServices
from knode.pods.state import PodState
from knode.pods.volumes import claims, mount_options, sharing
from knode.pods.volumes.types.volume import volumes_used_as
from knode.runtime.driver import Mount
from knode.runtime.kubelet_paths import KUBELET_PODS

if TYPE_CHECKING:
    from knode.runtime.node_root import NodeRoot

log = structlog.get_logger('knode.volumes')

NOT_SHOWN = 'PodVolumesNotShown'
PLUGINS = {
    'configMap': 'configmap',
    'downwardAPI': 'downward-api',
    'emptyDir': 'empty-dir',
    'local': 'local-volume',
    'nfs': 'nfs',
    'projected': 'projected',
    'secret': 'secret',
}
"""The kubelet's plugin for each type of volume or PersistentVolume that the node mounts in the view."""


def refusal(host: NodeServices, state: PodState, path: str) -> str:
    """Why a host path that is meant to show the pods' volumes does not; empty if it does, or is another path."""
    pods = PurePosixPath(KUBELET_PODS)
    wanted = _normal(path)
    can = state.driver.capabilities
    if host.volume_view is not None or can.simulated or not (wanted == pods.parent or wanted.is_relative_to(pods)):
        return ''
    if host.node_root is None or can.is_traced:
        return 'that needs --pod-network private without tracing'
    return 'a --mount covers it'


def _normal(path: str) -> PurePosixPath:
    return PurePosixPath(os.path.normpath('/' + path.lstrip('/')))


def _contains_view(path: str) -> bool:
    return bool(path) and PurePosixPath(KUBELET_PODS).is_relative_to(_normal(path))


def is_viewer(host: NodeServices, state: PodState) -> bool:
    """Whether a volume of the pod contains the view, or lies in another pod's part of it."""
    own = f'{KUBELET_PODS}/{state.uid}'
    for volume in state.pod['spec'].get('volumes') or ():
        # The spec tells before the volume is set up, and its link tells where a claim or a link in the node leads.
        for path in filter(None, (get_path(volume, 'hostPath.path'), sharing.in_node(host, state, volume['name']))):
            is_inside = _normal(path).is_relative_to(KUBELET_PODS) and not _normal(path).is_relative_to(own)
            if is_inside or _contains_view(path):
                return True
    return False


@dataclass(slots=True)
class _Pod:
    state: PodState
    changing: asyncio.Lock = field(default_factory=asyncio.Lock)
    shown: set[str] | None = None
    """The names of the volumes that are dealt with; None while the pod has no directory."""


class VolumeView:
    """Keeps the directories of a node's pods in /var/lib/kubelet/pods."""

    def __init__(self, root: NodeRoot) -> None:
        self.without_worker: Callable[[], Iterable[str]] = tuple
        """The uids of the running pods that stand for components. They get empty directories."""
        self._root = root
        self._pods: dict[str, _Pod] = {}
        self._viewers: set[str] = set()

    def add(self, host: NodeServices, state: PodState) -> None:
        """Note a pod whose sandbox has all its volumes."""
        self._pods[state.uid] = _Pod(state)
        if is_viewer(host, state):
            self._viewers.add(state.uid)

    async def update(self, host: NodeServices, state: PodState) -> None:
        """Show what is missing of this pod if the node has a viewer, and of all pods if this is one.

        A failure is reported, and keeps no pod from starting. The next call tries again.
        """
        if is_viewer(host, state):
            self._viewers.add(state.uid)
            async with asyncio.TaskGroup() as group:
                for pod in self._pods.values():
                    if _is_incomplete(pod):
                        start(group, f'show volumes of {pod.state.key}', self._show(host, pod))
            await self._update_others(host)
        elif self._viewers and state.uid in self._pods:
            await self._show(host, self._pods[state.uid])

    async def remove(self, uid: str) -> None:
        """Take a pod out of the view, also one that an earlier agent has shown."""
        self._viewers.discard(uid)
        pod = self._pods.pop(uid, None)
        async with pod.changing if pod else asyncio.Lock():
            if self._root.has_pod(uid):
                try:
                    await self._root.hide_pod(uid)
                except (NodeError, OSError) as e:
                    log.warning("volumes of a pod remain in the node's root directory", uid=uid, err=str(e))

    async def _update_others(self, host: NodeServices) -> None:
        """Add the directories of the pods without a worker, and remove those of pods that the node does not have."""
        wanted = set(self.without_worker())
        try:
            present = set(host.env.disk.listdir(self._root.outside(KUBELET_PODS)))
            for uid in sorted(wanted - present):
                await self._root.show_pod(uid)
        except (NodeError, OSError) as e:
            log.warning("directories of the components' pods not made", err=str(e))
            return
        for uid in sorted(present - wanted):
            if not host.env.disk.exists(host.checkpoints.directory(uid)):
                await self.remove(uid)

    async def _show(self, host: NodeServices, pod: _Pod) -> None:
        state = pod.state
        async with pod.changing:
            if self._pods.get(state.uid) is not pod or not _is_incomplete(pod):
                return
            names = _set_up_volumes(state)
            try:
                mounts, links = await self._layout(host, state, names - (pod.shown or set()))
                await self._root.show_pod(state.uid, state.handle, mounts, links)
            except (NodeError, ClientError, OSError) as e:
                if state.sandbox:
                    host.emit(state.pod, 'Warning', NOT_SHOWN, f"{KUBELET_PODS} lacks the pod's volumes: {e}")
            else:
                pod.shown = names

    async def _layout(self, host: NodeServices, state: PodState, names: set[str]) -> tuple[list[Mount], dict[str, str]]:
        """The mounts of these volumes, and the links to those that are raw block devices."""
        directory = f'{KUBELET_PODS}/{state.uid}'
        mounts = []
        links = {}
        for volume in state.pod['spec'].get('volumes') or ():
            if volume['name'] not in names:
                continue
            persistent = await _persistent_volume(host, state.pod, volume)
            plugin = _plugin(volume, persistent)
            name = name_of(persistent) if persistent else volume['name']
            in_node = sharing.in_node(host, state, volume['name'])
            if persistent and claims.is_block(persistent):
                links[f'{directory}/volumeDevices/kubernetes.io~{plugin or "csi"}/{name}'] = in_node
            elif plugin and not _contains_view(in_node):  # such a volume would double the node's mounts
                mount = Mount(
                    str(state.paths.volumes / volume['name']),
                    f'{directory}/volumes/kubernetes.io~{plugin}/{name}',
                    read_only=bool(get_path(volume, 'persistentVolumeClaim.readOnly')),
                    propagation='HostToContainer',  # so an unmount in the view does not reach the pod
                )
                mount = mount_options.applied_to(mount, host.env.disk, state, volume['name'])
                of_sibling = host.holders.sibling_mounts(mount) if host.holders is not None else []
                mounts += self._root.container_mounts(mount, in_node) if in_node else of_sibling[:1] or [mount]
        return mounts, links


def _set_up_volumes(state: PodState) -> set[str]:
    """The names of the volumes that containers use and that exist. An ephemeral container can add one."""
    used = volumes_used_as(state.pod, 'volumeMounts', 'volumeDevices')
    return {name for name in used if os.path.lexists(state.paths.volumes / name)}


def _is_incomplete(pod: _Pod) -> bool:
    return bool(pod.state.sandbox) and pod.shown != _set_up_volumes(pod.state)


def _plugin(volume: Obj, persistent: Obj | None) -> str:
    """The kubelet's plugin for a volume; empty if the node does not mount it in the view."""
    if persistent and store_of(persistent) == SIMULATED_STORE:
        return PLUGINS['local']
    source = persistent['spec'] if persistent else volume
    return next((plugin for kind, plugin in PLUGINS.items() if kind in source), '')


async def _persistent_volume(host: NodeServices, pod: Obj, volume: Obj) -> Obj | None:
    """The PersistentVolume of a volume that is a claim, even one that is being deleted. Raises VolumeError."""
    name = claims.name_of(pod, volume)
    if name is None:
        return None
    claim = await host.objects.read(PERSISTENTVOLUMECLAIMS, name, namespace_of(pod))
    bound = get_path(claim or {}, 'spec.volumeName')
    persistent = await host.objects.read(PERSISTENTVOLUMES, bound, '') if bound else None
    if persistent is None:
        raise VolumeError(f'the claim "{name}" or its PersistentVolume is gone')
    return persistent
