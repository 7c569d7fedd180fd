"""Which processes make up a local cluster.

A component is named by its flags alone: `python -m <package> <flags>` starts the very same thing by hand.
"""

from __future__ import annotations

import importlib
import shlex
from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from kcore import imports, process
from kubeling.cluster.settings.layout import API_SERVER, CONTROLLER_MANAGER, SCHEDULER, Layout, Role
from kubeling.cluster.settings.systems import IS_LINUX

if TYPE_CHECKING:
    from kcore.settings import Config


@dataclass(frozen=True, slots=True)
class EntryPoint:
    """Where a package's component lives: `run` in one module, its settings in another."""

    package: str
    run: str
    config: str

    def load(self) -> tuple[process.Run[Config], type[Config]]:
        with imports.quickly():
            module = importlib.import_module(self.run)
        settings, _, name = self.config.partition(':')
        return module.run, getattr(importlib.import_module(settings), name)


ENTRY_POINTS: dict[Role, EntryPoint] = {
    'store': EntryPoint('kstore', 'kstore.server', 'kstore.config:StoreConfig'),
    'api': EntryPoint('kapi', 'kapi.app', 'kapi.config:ApiConfig'),
    'manager': EntryPoint('kcontrol', 'kcontrol.manager', 'kcontrol.config:ControlConfig'),
    'node': EntryPoint(
        'knode', 'knode.agent.main' if IS_LINUX else 'knode.agent.simulated', 'knode.node.config:NodeConfig'
    ),
    'simulator': EntryPoint('knode.fleet', 'knode.fleet.simulator', 'knode.fleet.config:FleetConfig'),
    'coordinator': EntryPoint(
        'kubeling.cluster.machines',
        'kubeling.cluster.machines.coordinator',
        'kubeling.cluster.machines.coordinator:CoordinatorConfig',
    ),
    'registry': EntryPoint(
        'kubeling.build.registry', 'kubeling.build.registry.server', 'kubeling.build.registry.server:RegistryConfig'
    ),
    'bridge': EntryPoint(
        'kubeling.cluster.upstream.bridge',
        'kubeling.cluster.upstream.bridge.server',
        'kubeling.cluster.upstream.bridge.server:BridgeConfig',
    ),
}
START_STAGES: tuple[tuple[Role, ...], ...] = (
    ('store', 'api', 'coordinator'),
    ('node',),
    ('manager', 'simulator', 'registry'),
)
"""The roles in the order of their start, in stages.

The roles of a stage are imported together, and their forks inherit no later stage.
"""
STOP_ORDER: tuple[Role, ...] = (
    *('registry', 'manager', SCHEDULER, CONTROLLER_MANAGER, 'simulator', 'node'),
    *('coordinator', 'bridge', 'api', API_SERVER, 'store'),
)
"""The order in which roles stop: clients before the servers that they act on."""
SHARED_PROCESS = 'components'
"""The name of the process that runs all components of a cluster with `--single-process`."""


@dataclass(frozen=True, slots=True)
class Component:
    name: str
    role: Role
    number: int
    flags: tuple[str, ...]

    @property
    def command(self) -> str:
        program = f'python -m {self.package}' if self.role in ENTRY_POINTS else self.role
        return f'{program} {shlex.join(self.flags)}'

    @property
    def package(self) -> str:
        """The component's Python package, or the name of upstream's program."""
        return ENTRY_POINTS[self.role].package if self.role in ENTRY_POINTS else self.role

    def flag(self, name: str) -> str:
        return self.flags[self.flags.index(f'--{name}') + 1]


def name_of(role: Role, n: int) -> str:
    return f'{role}-{n}'


def title_of(component: Component, layout: Layout) -> str:
    """The name that commands show and take. An agent has that of its node, if the cluster names its nodes."""
    is_named = component.role == 'node' and layout.settings.node_names
    return layout.node_name(component.number) if is_named else component.name


def all_components(layout: Layout) -> list[Component]:
    """The components of a layout, without their flags."""
    is_upstream = layout.settings.is_upstream
    shape: Iterable[tuple[Role, int]] = (
        ('store', layout.settings.stores),
        (API_SERVER if is_upstream else 'api', layout.settings.apis),
        (CONTROLLER_MANAGER, int(is_upstream and 'controllers' not in layout.settings.without)),
        (SCHEDULER, int(is_upstream and 'scheduler' not in layout.settings.without)),
        ('bridge', int(is_upstream)),
        ('manager', layout.settings.managers),
        ('node', layout.settings.nodes),
        ('simulator', layout.simulators),
        ('coordinator', int(layout.has_peers)),
        ('registry', int(layout.settings.registry)),
    )
    return [Component(name_of(role, n), role, n, ()) for role, count in shape for n in range(1, count + 1)]
