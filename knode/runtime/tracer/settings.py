"""What the tracer has to know about a container."""

from collections.abc import Sequence
from typing import NamedTuple


class Mount(NamedTuple):
    """A directory or file of the machine, and its path in the container."""

    source: str
    target: str
    read_only: bool = False
    layers: Sequence[str] = ()
    """The layers of an image volume. `source` is then a path in that image."""
    notes: bool = False
    """Whether the directory above `source` has notes as a layer does, so that owners outlast the container."""
    descriptor: int = -1
    """A descriptor of `source` in the container's first process. The mount stays with that file, whatever its name
    becomes. Without one it follows the path, which is only for files that no container can rename."""
    no_exec: bool = False
    has_data: bool = False
    """Whether pods keep their own files in it. One without a note then belongs to anyone, and otherwise to root."""
    group: int | None = None
    """The pod's `fsGroup`. The files that the node has written have this group, which may read them."""
    users: Sequence[tuple[str, int]] = ()
    """Those of the node's files that are not root's: the rest of the path after `source`, and the user."""
    is_device: bool = False
    """Whether the container has been given the device files in it, and so may open them."""


class Settings(NamedTuple):
    """The files and options of one container."""

    layers: Sequence[str]
    """The image's layers, the topmost first. Without any, the container's root is the machine's."""
    upper: str
    """The directory of the writable layer. It is empty or missing, and only the container changes it."""
    mounts: Sequence[Mount] = ()
    hostname: str = ''
    read_only_root: bool = False
    writable: Sequence[str] = ()
    """Directories of the image that stay writable in a read-only root."""
    share_pids: bool = False
    """Whether it sees and signals the processes of the whole pod."""
    pids_of: str = ''
    """The name of another container, whose processes and process 1 it shares."""
    host_pids: bool = False
    """Whether it may name all processes of the machine."""
    host_ipc: bool = False
    """Whether its IPC objects are those of the machine."""
    host_network: bool = False
    """Whether its abstract Unix sockets are those of the machine."""
    owners: bool = True
    """Whether files have owners. Otherwise each seems to belong to the process that asks. A stand-in needs that: it
    runs from the files of the agent's user, whatever its own user is, and is not root where its image would be."""
    diff: bool = False
    """Whether the writable layer gets its whiteouts and notes when the container has ended."""
    layer_over_machine: bool = False
    """Whether a container without `layers` writes to `upper`, and not to the machine."""
    privileged: bool = False
    private_node: bool = False
    """Whether the node is a machine of its own. A volume then shows a confined container nothing of the real
    machine's processes, terminals and control groups."""
    node_ipc: str = ''
    """The directory through which the pod shares its IPC objects with the node's other pods that have this set."""

    @property
    def is_confined(self) -> bool:
        """Whether the container is kept from the files, devices and processes of the agent's user."""
        return bool(self.layers) and not self.privileged
