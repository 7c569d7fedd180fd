"""Where a pod lives on disk."""

from dataclasses import dataclass
from pathlib import Path

TERMINATION_PREFIX = '.termination-'
"""The start of the name of a file that holds a container's termination message."""


@dataclass(frozen=True, slots=True)
class PodPaths:
    """The files and directories of one pod."""

    root: Path

    @property
    def uid(self) -> str:
        return self.root.name

    def work(self, container: str) -> Path:
        return self.root / 'containers' / container

    def writable_layer(self, container: str) -> tuple[Path, Path]:
        """The upper and the work directory of a container's overlay."""
        return self.work(container) / '.upper', self.work(container) / '.work'

    @property
    def logs(self) -> Path:
        return self.root / 'logs'

    def log(self, container: str, attempt: int) -> Path:
        return self.logs / container / f'{attempt}.log'

    def termination(self, container: str, attempt: int) -> Path:
        return self.root / 'containers' / container / f'{TERMINATION_PREFIX}{attempt}'

    @property
    def volumes(self) -> Path:
        return self.root / 'volumes'
