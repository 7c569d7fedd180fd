"""The options of a test cluster."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path
from typing import Any, Literal

from kcore.contracts.simulation import NOWHERE
from kcore.features.choice import ReleaseChoice, RequestedChoice
from kcore.ip import IPV4_LOOPBACK_PREFIX
from kubeling.cluster.settings.declaration import Setting
from kubeling.cluster.settings.model import LOOPBACK, PRIVATE, SETTINGS, ClusterSettings, PodNetwork
from kubeling.cluster.settings.overrides import Overrides, override
from kubeling.testing.errors import UsageError, as_usage


@dataclass(frozen=True, slots=True)
class Source:
    """A file of `kctl cluster save`."""

    path: Path
    trust: bool
    time: datetime
    """When the file was written. This also tells it from a later file of the same name."""


@dataclass(frozen=True, slots=True)
class Shape:
    """The options with which a test cluster is created."""

    nodes: int = ClusterSettings().nodes
    stores: int = 1
    time: Literal['virtual', 'real'] | None = None
    pods: Literal['simulated', 'process'] = 'simulated'
    controllers: Sequence[str] = ('*',)
    start: datetime | None = None
    skip_idle: bool = True
    settings: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    patch_time: bool = False
    pod_network: PodNetwork | None = ClusterSettings().pod_network
    """None chooses addresses that the machine does not share."""
    kubernetes: str = ''
    devices: str | Sequence[str | Mapping[str, Any]] = ()
    from_file: Source | None = None
    ip_family: str = 'ipv4'
    pace: str = ClusterSettings().pace
    machine_programs: str = ''

    def __post_init__(self) -> None:
        for name, value in self.overrides.by_name.items():
            _check(SETTINGS[name], value)
        has_ipv6 = self.ip_family != 'ipv4'
        problems = {
            f'time must be "virtual" or "real", not {self.time!r}': self.time not in {None, 'virtual', 'real'},
            f'pods must be "simulated" or "process", not {self.pods!r}': self.pods not in {'simulated', 'process'},
            'pods="process" needs real time': self.pods == 'process' and (self.time == 'virtual' or self.start),
            f'kubernetes must be a text such as "1.35", not {self.kubernetes!r}': not isinstance(self.kubernetes, str),
            f'ip_family="{self.ip_family}" needs pod_network="private"': has_ipv6 and self.pod_network != PRIVATE,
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
        """Return these options with another Kubernetes release, for an upgrade.

        Raises UsageError for an earlier release.
        """
        with as_usage():
            ReleaseChoice.of(RequestedChoice(self.kubernetes)).after(RequestedChoice(release))
        return replace(self, kubernetes=release or self.kubernetes)

    @property
    def overrides(self) -> Overrides:
        """The options that are settings of every cluster."""
        network = self.pod_network or PRIVATE
        programs = override(machine_programs=self.machine_programs) if self.machine_programs else Overrides()
        return programs | override(
            nodes=self.nodes, stores=self.stores, pod_network=network, ip_family=self.ip_family, pace=self.pace
        )

    @property
    def simulated_prefix(self) -> str:
        """The start of the addresses of simulated nodes, and unless the network is private, of all others."""
        return IPV4_LOOPBACK_PREFIX if self.pod_network == LOOPBACK else NOWHERE

    @property
    def node_names(self) -> list[str]:
        return [f'node-{n}' for n in range(1, self.nodes + 1)]


def _check(setting: Setting, value: object) -> None:
    """Refuse a wrong value, in the words of a keyword argument. Raises UsageError."""
    allowed = setting.between
    if type(setting.default) is int and value not in allowed:
        raise UsageError(f'{setting.name} must be from {allowed[0]} to {allowed[-1]}, not {value!r}')
    if setting.choices and value not in setting.choices:
        raise UsageError(f'{setting.name} must be ' + ' or '.join(f'"{choice}"' for choice in setting.choices))
