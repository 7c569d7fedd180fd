"""What a supervisor tells a node agent about the components that the agent shows as mirror pods: one file for each."""

from __future__ import annotations

from dataclasses import asdict, dataclass
from pathlib import Path

from kcore.env import Disk
from kcore.statefile import Damaged, read_state, write_state

SUFFIX = '.json'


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
            return Runs(**state | {key: state[key] and Run(**state[key]) for key in ('latest', 'previous')})
        except (FileNotFoundError, Damaged, KeyError, TypeError):
            return None
