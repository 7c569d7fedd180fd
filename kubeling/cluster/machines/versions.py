"""Which releases may run in one cluster. Pure.

All machines are within one minor version of each other, and no agent has a newer minor version than a server.
"""

import re
from collections.abc import Iterable
from typing import NamedTuple


class Release(NamedTuple):
    machine: str
    version: str
    server: bool

    @property
    def series(self) -> tuple[int, int]:
        """Major and minor version."""
        found = re.match(r'(\d+)\.(\d+)', self.version)
        return (int(found[1]), int(found[2])) if found else (0, 0)


def obstacle(new: Release, running: Iterable[Release]) -> str:
    """Why a machine cannot run this release now; empty if it can."""
    for other in running:
        if other.machine == new.machine and other.series < new.series:
            continue  # the upgrade replaces that release, so the two never run together
        runs = f'{other.machine} runs {other.version}'
        if new.series[0] != other.series[0] or abs(new.series[1] - other.series[1]) > 1:
            return f'{runs}, and {new.version} is more than one minor version from that'
        if other.server and not new.server and new.series > other.series:
            return f'the server {runs}, and servers must be upgraded to {new.version} before agents'
        if new.server and not other.server and new.series < other.series:
            return f'the agent {runs}, and agents must be downgraded to {new.version} before servers'
    return ''
