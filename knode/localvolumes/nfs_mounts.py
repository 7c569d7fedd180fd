"""Mounts an NFS export with the machine's `mount.nfs`.

Each function is for a child process of root; see `mounting`.
Source: pkg/volume/nfs, nfs(5).
"""

from dataclasses import dataclass

from knode.localvolumes.mounting import mount_privately, move_to_pod
from knode.node.linux import kernel

MOUNT_S = 30.0
"""How long a mount waits for a silent server. The pod's deletion waits as long."""


@dataclass(frozen=True, slots=True)
class NfsExport:
    """A directory of an NFS server, and how it is mounted."""

    address: str
    """The server's IP address."""
    path: str
    options: tuple[str, ...]
    network: int | None
    """A descriptor of the network namespace that reaches the server; None for the machine's."""


def try_mount(export: NfsExport, directory: str) -> None:
    """Mount an export on `directory`, and unmount it again. Raises VolumeError, OSError."""
    _mount_privately(export, directory)
    kernel.detach(directory)


def mount(export: NfsExport, directory: str, namespace: int) -> None:
    """Mount an export on `directory` in the mount namespace of a pod. Raises VolumeError, OSError."""
    _mount_privately(export, directory)
    move_to_pod(directory, namespace)


def _mount_privately(export: NfsExport, directory: str) -> None:
    if export.network is not None:  # the mount keeps the network in which it was made
        kernel.join(export.network, kernel.CLONE_NEWNET)
    server = f'[{export.address}]' if ':' in export.address else export.address
    # By default mount.nfs retries for two minutes in silence. The agent retries too, and reports each failure.
    options = 'retry=0', *export.options
    mount_privately(f'{server}:{export.path}', directory, 'nfs', options, timeout_s=MOUNT_S)
