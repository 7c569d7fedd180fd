"""The numbers of cores and of API processes with which the control planes are measured."""

import contextlib
import os
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from bench.common import CannotRun
from bench.tables import singular


class Setup(NamedTuple):
    """How many cores a control plane shares with its load generator, and how many API processes it has."""

    cores: int = 0
    """The number of cores; 0 for all."""
    api_processes: int = 1

    def name(self, case: str) -> str:
        """The name of a case that is measured in this setup."""
        parts = [case]
        if self.cores:
            parts.append(singular(f'{self.cores} cores'))
        if self.api_processes > 1:
            parts.append(f'{self.api_processes} API processes')
        return ', '.join(parts)

    @contextlib.contextmanager
    def pinned(self) -> Iterator[None]:
        """Keep this thread, and the processes that it starts in the block, on the setup's cores."""
        allowed = os.sched_getaffinity(0)
        os.sched_setaffinity(0, sorted(allowed)[: self.cores or None])
        try:
            yield
        finally:
            os.sched_setaffinity(0, allowed)


def combinations(cores: Sequence[int], api_processes: Sequence[int]) -> list[Setup]:
    """Each number of cores with each number of API processes that does not exceed it. Raises CannotRun."""
    available = len(os.sched_getaffinity(0))
    if max(cores, default=0) > available:
        raise CannotRun(f'--cores takes at most {available} on this machine')
    if not cores:
        return [Setup(0, processes) for processes in sorted(set(api_processes))]
    if min(api_processes) > min(cores) or max(api_processes) > max(cores):
        raise CannotRun('--cores must give each API process a core')
    return sorted({Setup(count, processes) for count in cores for processes in api_processes if processes <= count})
