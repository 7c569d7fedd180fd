"""What a supervisor tells a node agent about the components that the agent shows as mirror pods: one file for each."""

from dataclasses import asdict, dataclass
from pathlib import Path

from kcore.env import Disk
from kcore.meta.objects import Obj, namespace_of
from kcore.statefile import Damaged, read_state, write_state

SUFFIX = '.json'
BUILT_IN_IMAGE = 'kubeling.invalid/built-in:'
"""The start of an image name that stands for a part of a component. The tag is the component's package."""
STORAGE_NAMESPACE = 'local-path-storage'


def package_behind(pod: Obj) -> str:
    """The package of the component that does this pod's work, as the agent does that of CoreDNS; else empty.

    Such a pod has no process. It shows the component's log, so only the cluster's own namespaces can have one.
    """
    if namespace_of(pod) not in ('kube-system', STORAGE_NAMESPACE):
        return ''
    match pod['spec'].get('containers'):
        case [{'image': str(image)}] if image.startswith(BUILT_IN_IMAGE):
            return image.removeprefix(BUILT_IN_IMAGE)
    return ''


@dataclass(slots=True)
class Run:
    """One process of a component. Times are in the API's form, and empty until they have come."""

    started: str
    log_inode: int
    log_offset: int
    """The offset at which this process's lines begin in the component's log."""
    ready: str = ''
    finished: str = ''
    exit_code: int = 0


@dataclass(slots=True)
class Runs:
    """The record of one component's processes, from which its mirror pod is built."""

    name: str
    """The name of the mirror pod, without the node's name at its end."""
    component: str
    package: str
    log: str
    restarts: int
    latest: Run
    previous: Run | None = None

    @property
    def last_ended(self) -> Run | None:
        return self.latest if self.latest.finished else self.previous

    def save(self, disk: Disk, path: Path) -> None:
        """Write the component's runs to a state file. Raises OSError."""
        write_state(disk, path, asdict(self), sync=False)

    @staticmethod
    def load(disk: Disk, path: Path) -> Runs | None:
        """The file's content; None if it is missing or damaged, as after a power cut."""
        try:
            state = read_state(disk, path)
            state |= {key: state[key] and Run(**state[key]) for key in ('latest', 'previous')}
            return Runs(**state)
        except FileNotFoundError, Damaged, KeyError, TypeError:
            return None
