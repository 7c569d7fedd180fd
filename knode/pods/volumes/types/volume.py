"""One volume of a pod, as the function that sets it up sees it."""

import os
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, controller_of
from knode.node.linux.userns import UserIdMode
from knode.pods.host import NodeServices
from knode.pods.model import containers_of
from knode.pods.state import PodState
from knode.pods.volumes.certificates import PodCertificates
from knode.pods.volumes.expansion import Expansions
from knode.pods.volumes.filesystems import FileSystem
from knode.pods.volumes.tokens import Tokens


def volumes_used_as(pod: Obj, *fields: str) -> set[str]:
    """The volumes that the pod's containers name in these lists: `volumeMounts` or `volumeDevices`."""
    lists = (c.get(field) or () for c, _ in containers_of(pod['spec']) for field in fields)
    return {entry['name'] for entries in lists for entry in entries}


@dataclass(frozen=True, slots=True)
class Volume:
    """One volume of a pod, with the services that its set-up function may use."""

    host: NodeServices
    state: PodState
    pod: Obj
    spec: Obj
    """The volume's entry in the pod's `volumes`."""
    read: Callable[[Resource, str, str], Awaitable[Obj | None]]
    """Reads an object by name and namespace, and refreshes the pod's volumes whenever that object changes."""
    read_all: Callable[[Resource], Awaitable[list[Obj]]]
    """Lists a resource, once for all the pod's volumes, and refreshes them whenever any of its objects changes."""
    tokens: Tokens
    certificates: PodCertificates
    unwritten: dict[Path, Callable[[Path], object]]
    """For each volume that waits for a sandbox to hold it, by path: a function that writes its files to a directory."""
    sizes: dict[str, int]
    """Bytes of the pod's volumes that are made of API objects, by name."""
    nested: Mapping[str, set[str]]
    """The mount points inside the pod's volumes, by name."""
    file_systems: dict[Path, FileSystem]
    """The file systems that wait for a sandbox to be mounted in, by the volume's path."""
    expansions: Expansions
    is_used: bool
    """Whether a container has the volume among its mounts or devices."""

    @property
    def type(self) -> str:
        return next((key for key in self.spec if key != 'name'), 'emptyDir')

    @property
    def source(self) -> Obj:
        """The settings of the volume's type, such as the value of `configMap`."""
        return self.spec.get(self.type) or {}

    @property
    def path(self) -> Path:
        """The path that containers mount: a directory that the volume's type makes, or a symlink."""
        return self.state.paths.volumes / str(self.spec['name'])

    def lead_to(self, target: Path) -> None:
        """Make the volume's `path` a symlink to a target outside the pod's directory."""
        self.host.env.disk.mkdir(self.path.parent)
        self.path.unlink(missing_ok=True)
        self.path.symlink_to(target)

    @property
    def is_of_daemon(self) -> bool:
        """Whether the pod belongs to a DaemonSet, which expects each node to have files of its own."""
        return (controller_of(self.pod) or {}).get('kind') == 'DaemonSet'

    @property
    def fs_group(self) -> int | None:
        group: int | None = (self.pod['spec'].get('securityContext') or {}).get('fsGroup')
        return group

    @property
    def gid(self) -> int | None:
        """The group to give the volume's files, if any.

        An ordinary user can give only its own, which containers get too. A tracer applies `fs_group` by itself.
        """
        wanted = self.fs_group
        if self.state.driver.capabilities.is_traced:
            return None
        if wanted is None or os.geteuid() == 0:
            return wanted
        return os.getegid() if self.state.driver.capabilities.ids is UserIdMode.RANGE else None
