"""Gaps: the things that Kubernetes would have enforced or refused, and that Kubeling let pass.

What relies on a gap can work here and fail there. Each component lists its gaps in a file, from which `kubeling.gaps`
reports them. Events would not do for that, because they are dropped under load and deleted with their namespace.
"""

import os
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from enum import StrEnum
from pathlib import Path

from kcore.env import Disk
from kcore.statefile import Damaged, read_state, write_state

FILE = 'gaps.json'
VERSION = 2
PODS_KEPT = 3
"""How many pods are kept as examples of one gap."""
CASES_KEPT = 20
"""How many cases of one gap are kept."""
REFUSED_VARIABLE = 'KUBELING_REFUSED_GAPS'
"""Names the gaps for which a surrounding run fails, so that a new cluster avoids them where it can."""
GAP_DIRECTORY_VARIABLE = 'KNODE_GAP_COLLECTION'
"""Names the directory in which a surrounding run collects copies of its clusters' gaps."""


class Gap(StrEnum):
    """The kinds of gap. A value is the name by which a user accepts it."""

    SIMULATED_PODS = 'simulated-pods'
    STAND_INS = 'stand-ins'
    FILE_PERMISSIONS = 'file-permissions'
    NETWORK_POLICIES = 'network-policies'
    CPU_LIMITS = 'cpu-limits'
    MEMORY_LIMITS = 'memory-limits'
    SECURITY_CONTEXT = 'security-context'
    ISOLATION = 'isolation'
    DEVICES = 'devices'
    REMOVED_VERSIONS = 'removed-versions'
    """The API server records this one, and its examples are custom resources instead of pods."""
    LOCAL_IMAGES = 'local-images'
    POD_EXTRAS = 'pod-extras'
    VOLUMES = 'volumes'
    CONNECTIONS = 'connections'
    INGRESS = 'ingress'
    API_REQUESTS = 'api-requests'
    CONTROLLERS = 'controllers'
    """Nothing records this one any more. Stored files and lists of accepted gaps have its name."""
    BUILT_IN_FEATURES = 'built-in-features'
    """A real cluster can have these too. So a summary names them, and no run fails for them."""


@dataclass(slots=True)
class Occurrence:
    """What a component keeps about one kind of gap."""

    pods: list[str] = field(default_factory=list)
    """Some of the pods that had the gap, as NAMESPACE/NAME."""
    time: float = 0.0
    """When the last of these pods was added, in seconds since 1970."""
    traced: bool = False
    """Whether the node traced these pods."""
    cases: dict[str, str] = field(default_factory=dict)
    """For a gap that groups several differences: what has happened, and the first object to which it has."""


def save(disk: Disk, node: Path, gaps: Mapping[Gap, Occurrence]) -> None:
    """Write the file in a component's directory. Raises OSError."""
    state = {'version': VERSION, 'gaps': {gap: asdict(occurrence) for gap, occurrence in gaps.items()}}
    write_state(disk, node / FILE, state)


def load(disk: Disk, node: Path) -> dict[Gap, Occurrence]:
    """Read the file in a component's directory. Without the file there was no gap. Raises OSError and Damaged."""
    try:
        state = read_state(disk, node / FILE)
    except FileNotFoundError:
        return {}
    try:
        return {Gap(name): Occurrence(**fields) for name, fields in state['gaps'].items()}
    except AttributeError, KeyError, TypeError, ValueError:
        raise Damaged(f'{node / FILE} is damaged, or of a newer release') from None


def outer_collection() -> Path | None:
    """The collection of a run around this process, if there is one."""
    named = os.environ.get(GAP_DIRECTORY_VARIABLE, '')
    return Path(named) if os.path.isdir(named) else None


def refused_outside() -> frozenset[Gap]:
    """The gaps for which a run around this process fails. That may be of a release with more kinds of gap."""
    names = os.environ.get(REFUSED_VARIABLE, '').split(',')
    return frozenset(gap for gap in Gap if gap in names)
