"""The `mountOptions` of a `local` directory, which apply to each container's bind mount of it.

They are kept in the pod's directory, so that a container can restart with them while the API is down.
Source: pkg/volume/local, and mount(8) for the options that a bind mount has.
"""

from collections.abc import Collection
from dataclasses import replace
from pathlib import Path

from kcore.env import Disk
from kcore.meta.objects import Obj
from knode.pods.host import NodeServices
from knode.pods.state import PodState
from knode.runtime.driver import Mount

DIRECTORY = 'mount-options'
"""The subdirectory of a pod that has an empty file `VOLUME.OPTION` for each option in effect."""
OF_TRACER = ('ro', 'noexec')
APPLIED = (*OF_TRACER, 'nosuid', 'nodev')
"""The options that hold with namespaces. Those for access times are locked in a user namespace."""
OF_BIND_MOUNTS = frozenset((*APPLIED, 'noatime', 'nodiratime', 'nosymfollow', 'strictatime'))
"""The options that change a bind mount. The kernel ignores those of file systems, also in Kubernetes."""


def options_of(persistent: Obj) -> set[str]:
    """A PersistentVolume's mount options. One entry may have several, with commas between them."""
    return set(','.join(persistent['spec'].get('mountOptions') or ()).split(','))


def keep(host: NodeServices, state: PodState, volume: str, options: Collection[str]) -> None:
    """Store the options for a pod's volume, and warn of those that this node cannot apply. Raises OSError."""
    disk = host.env.disk
    for option in APPLIED:
        marker = _marker(state, volume, option)
        if option in options:
            disk.mkdir(marker.parent)
            disk.replace(marker, b'', sync=False)  # a power cut ends the sandbox, and the next one writes it again
        elif disk.exists(marker):
            disk.remove(marker)
    can = state.driver.capabilities
    of_sandbox = OF_TRACER if can.is_traced else APPLIED
    ignored = OF_BIND_MOUNTS.intersection(options).difference(of_sandbox if can.has_mounts else ())
    if ignored:
        text = f'This node does not apply these mountOptions of volume "{volume}": {", ".join(sorted(ignored))}'
        host.emit(state.pod, 'Warning', 'MountOptionsIgnored', text)


def applied_to(mount: Mount, disk: Disk, state: PodState, volume: str) -> Mount:
    """A container's mount of a volume, with the options that are stored for it. Raises OSError."""
    on = {option for option in APPLIED if disk.exists(_marker(state, volume, option))}
    read_only = mount.read_only or 'ro' in on
    return replace(mount, read_only=read_only, no_exec='noexec' in on, no_suid='nosuid' in on, no_dev='nodev' in on)


def _marker(state: PodState, volume: str, option: str) -> Path:
    return state.paths.root / DIRECTORY / f'{volume}.{option}'
