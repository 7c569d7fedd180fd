"""Finds the mount namespace and the shared directories that a pod's sandbox needs for mount propagation."""

import os

from knode.pods.host import NodeServices
from knode.pods.isolation import wants_nodes_ipc
from knode.pods.model import containers_of
from knode.pods.state import PodState

ON_DEMAND = frozenset(('csi', 'ephemeral', 'persistentVolumeClaim'))
"""The volume types that may be set up only once a container uses them."""


def left_out(state: PodState) -> set[str]:
    """The names of the pod's claims and CSI volumes that are not set up."""
    names = (volume['name'] for volume in state.pod['spec'].get('volumes') or () if ON_DEMAND & volume.keys())
    return {name for name in names if not os.path.lexists(state.paths.volumes / name)}


def in_node(host: NodeServices, state: PodState, name: str) -> str:
    """The path of a volume in the node's root directory; empty if it lies elsewhere."""
    return host.node_root.inside(state.paths.volumes / name) if host.node_root is not None else ''


def uses_node_root(host: NodeServices, state: PodState) -> bool:
    """Whether a volume, a device or the /dev/shm of the pod may lie in the node's root directory."""
    used = any(in_node(host, state, volume['name']) for volume in state.pod['spec'].get('volumes') or ())
    used |= bool(left_out(state))  # an ephemeral container may need them
    return (
        used
        or wants_nodes_ipc(state.pod, host.machine_programs)
        or any(claim['plugins'] for claim in state.checkpoint.claims)
    )


def node_namespace(host: NodeServices, state: PodState) -> int:
    """The mount namespace of the node's root directory if the pod uses that; else -1."""
    return host.node_root.namespace if host.node_root is not None and uses_node_root(host, state) else -1


def shared(host: NodeServices, state: PodState) -> list[str]:
    """The volumes outside the node's root directory in which a container's mounts reach the pod's other containers."""
    if not state.driver.capabilities.isolates_fs:
        return []
    mounts = (m for c, _ in containers_of(state.pod['spec']) for m in c.get('volumeMounts') or ())
    names = {m['name'] for m in mounts if m.get('mountPropagation') == 'Bidirectional'}
    return [str(state.paths.volumes / name) for name in sorted(names) if not in_node(host, state, name)]
