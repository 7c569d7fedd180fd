"""What a pod's sandbox holds in memory: Secrets, tokens, its /dev/shm and the files of /etc that the node writes.

Each is a tmpfs in the mount namespace of the pod's shim, on a directory of the pod. So no other pod sees it, nothing
that cleans the machine's /dev/shm reaches it, and it goes with the pod's last process. The agent writes to it through
the shim's working directory in /proc. Where the kernel gives no mount namespace, `knode.pods.memory_volumes` stands in.
"""

import os
from pathlib import Path

from kcore import presence
from knode.images.layers.removal import remove_tree
from knode.pods.host import NodeServices
from knode.pods.state import PodState

KINDS = frozenset(('secret', 'downwardAPI', 'projected'))
"""The volume types that upstream puts on a tmpfs."""
OWN = '.memory'
"""The subdirectory of a pod for files in memory that belong to no volume."""
SHARED = '.shared-memory'
"""The subdirectory of a pod that its containers see as /dev/shm."""
SHARED_BYTES = 64 << 20
"""The size of a pod's /dev/shm, as in containerd."""


def volume_paths(state: PodState) -> list[Path]:
    return [state.paths.volumes / v['name'] for v in state.pod['spec'].get('volumes') or () if KINDS & v.keys()]


def empty_dir_paths(state: PodState) -> list[Path]:
    """The paths of the pod's `emptyDir` volumes in memory."""
    volumes = state.pod['spec'].get('volumes') or ()
    return [state.paths.volumes / v['name'] for v in volumes if (v.get('emptyDir') or {}).get('medium')]


def lost_volumes(state: PodState) -> set[str]:
    """The names of the volumes that lead to a directory in the machine's memory which is gone."""
    paths = (*volume_paths(state), *empty_dir_paths(state))
    return {path.name for path in paths if presence.is_symlink(path) and not presence.exists(path)}


def is_possible(host: NodeServices, state: PodState) -> bool:
    return state.driver.capabilities.isolates_fs and not host.memory.declined


def mount_points(host: NodeServices, state: PodState) -> dict[str, int]:
    """Create, empty, the directories that a new sandbox has to hold in memory. Raises OSError.

    Returns the size limit of each, or 0 for none.
    """
    if not is_possible(host, state):
        return {}
    shared = state.paths.root / SHARED
    paths = [state.paths.root / OWN, shared, *volume_paths(state)]
    for path in paths:
        if presence.is_symlink(path):  # an older agent kept it elsewhere
            path.unlink()
        elif presence.exists(path) and os.listdir(path):
            remove_tree(path)
        path.mkdir(0o755, parents=True, exist_ok=True)
    shared.chmod(0o1777)  # a tmpfs gets the mode of its mount point
    return {str(path): SHARED_BYTES if path == shared else 0 for path in paths}


def remove_mount_points(state: PodState) -> None:
    """Remove the empty directories on which a sandbox with namespaces held volumes. They would be filled on disk."""
    for path in (*volume_paths(state), *empty_dir_paths(state)):
        if presence.is_dir(path, follow_symlinks=False) and not os.listdir(path):
            path.rmdir()


def reach(state: PodState, path: Path) -> Path | None:
    """The path by which the agent reaches `path` in the sandbox's memory; None if it is not held there or has ended."""
    if state.handle is None or not state.driver.capabilities.isolates_fs:
        return None
    inside = Path(f'/proc/{state.handle.pid}/cwd') / path.relative_to(state.paths.root)
    try:
        return inside if state.sandbox and inside.stat().st_dev != path.stat().st_dev else None
    except OSError:  # the shim has ended, or an older agent has started it
        return None


def own_directory(host: NodeServices, state: PodState) -> tuple[Path, Path]:
    """The directory for a pod's files outside volumes: its path for the agent to write, and for containers to mount."""
    inside = reach(state, state.paths.root / OWN)
    if inside:
        return inside, state.paths.root / OWN
    directory = host.memory.directory(state.uid) or state.paths.root
    return directory, directory
