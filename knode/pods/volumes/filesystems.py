"""The file systems that a root agent mounts in a pod's sandbox: disks of `local` volumes, and NFS exports."""

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from knode.node.errors import VolumeError
from knode.node.linux.asroot import ChildFailed, RootCall
from knode.node.linux.userns import UserIdMode
from knode.pods.state import PodState

WHO_CAN = 'only an agent that runs as root with mount namespaces can mount'


def can_mount(state: PodState) -> bool:
    can = state.driver.capabilities
    return can.ids is UserIdMode.ROOT and can.isolates_fs


@dataclass(frozen=True, slots=True)
class FileSystem:
    """A file system that waits for the pod's sandbox."""

    mount: Callable[[int], None]
    """Mounts it in the mount namespace with this descriptor. It is called in a child process."""
    fds: Sequence[int] = ()
    """The other descriptors that `mount` needs."""

    async def mount_in_sandbox(self, state: PodState) -> None:
        """Mount it in the mount namespace of the pod's shim. Raises VolumeError, OSError."""
        assert state.handle is not None
        namespace = os.open(f'/proc/{state.handle.pid}/ns/mnt', os.O_RDONLY | os.O_CLOEXEC)
        try:
            await as_root(partial(self.mount, namespace), [namespace, *self.fds])
        finally:
            os.close(namespace)


async def as_root(work: Callable[[], None], fds: Sequence[int] = ()) -> None:
    """Call a function of `knode.localvolumes` in a child process. Raises VolumeError, OSError."""
    try:
        await RootCall(UserIdMode.ROOT, work, raises=[VolumeError], fds=fds).run()
    except ChildFailed as e:
        raise VolumeError(str(e)) from e
