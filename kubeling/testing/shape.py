"""The options of a test cluster."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path
from typing import Any, Literal

from kcore.features.choice import Choice, Wish
from kubeling.cluster.settings.layout import NODES_MAX, STORES_MAX
from kubeling.testing.errors import UsageError, as_usage


@dataclass(frozen=True, slots=True)
class Source:
    """A file of `kctl cluster save`."""

    path: Path
    trust: bool
    time: datetime
    """When it was written. This also tells it from a later file of the same name."""


@dataclass(frozen=True, slots=True)
class Shape:
    nodes: int = 2
    stores: int = 1
    time: Literal['virtual', 'real'] | None = None
    pods: Literal['simulated', 'process'] = 'simulated'
    controllers: Sequence[str] = ('*',)
    start: datetime | None = None
    skip_idle: bool = True
    settings: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    patch_time: bool = False
    pod_network: Literal['loopback', 'private'] = 'loopback'
    kubernetes: str = ''
    devices: str | Sequence[str | Mapping[str, Any]] = ()
    from_file: Source | None = None

    def __post_init__(self) -> None:
        problems = {
            f'nodes must be from 0 to {NODES_MAX}, not {self.nodes!r}': self.nodes not in range(NODES_MAX + 1),
            f'stores must be from 1 to {STORES_MAX}, not {self.stores!r}': self.stores not in range(1, STORES_MAX + 1),
            f'time must be "virtual" or "real", not {self.time!r}': self.time not in {None, 'virtual', 'real'},
            f'pods must be "simulated" or "process", not {self.pods!r}': self.pods not in {'simulated', 'process'},
            'pod_network must be "loopback" or "private"': self.pod_network not in {'loopback', 'private'},
            'pods="process" needs real time': self.pods == 'process' and (self.time == 'virtual' or self.start),
            f'kubernetes must be a text such as "1.35", not {self.kubernetes!r}': not isinstance(self.kubernetes, str),
            'start needs a time zone': self.start and self.start.tzinfo is None,
            'controllers must be a list of names': isinstance(self.controllers, str),
        }
        problem = next((text for text, found in problems.items() if found), '')
        if problem:
            raise UsageError(problem)
        unknown = sorted(self.settings.keys() - {'api', 'manager', 'node', *self.node_names})
        if unknown:
            raise UsageError(f'the keys of settings are "api", "manager", "node" or a node\'s name, not {unknown[0]!r}')

    def moved_to(self, release: str) -> Shape:
        """The shape after an upgrade. Raises UsageError for an earlier release."""
        with as_usage():
            Choice.of(Wish(self.kubernetes)).after(Wish(release))
        return replace(self, kubernetes=release or self.kubernetes)

    @property
    def node_names(self) -> list[str]:
        return [f'node-{n}' for n in range(1, self.nodes + 1)]
