"""What a supervisor asks of its data directory: the components to run, and whether the cluster can go on."""

import contextlib
import os
import sys
from abc import ABC, abstractmethod
from collections.abc import Callable
from datetime import datetime
from pathlib import Path

from kcore import presence
from kcore.env import Env
from kubeling.cluster.directory.lock import exclusive_lock
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.forks import in_a_fork
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings.components import Component
from kubeling.cluster.settings.layout import Layout

Report = Callable[[str, str, str], None]
"""Called with (what happened, component, detail); what happened is started, ready, died, stopped or unrecorded."""


def local_plan(layout: Layout, env: Env) -> ClusterPlan:
    """The plan of a local cluster with either control plane."""
    if not layout.settings.is_upstream:
        return ClusterPlan(layout, env)
    from kubeling.cluster.upstream.plan import UpstreamPlan  # noqa: PLC0415 — other clusters' forks would inherit it

    return UpstreamPlan(layout, env)


class Upkeep(ABC):
    """Watches a data directory, which may be moved or deleted. A machine has `kubeling.cluster.machines.upkeep`."""

    def __init__(self, layout: Layout, env: Env) -> None:
        self._layout = layout
        self._env = env
        self._directory = os.open(layout.data, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)

    @abstractmethod
    def components(self) -> list[Component]:
        """The components of the layout that is saved now."""

    @abstractmethod
    def replan(self, component: Component) -> Component:
        """The component with the flags for its next start. It keeps its flags if the layout cannot be read."""

    @abstractmethod
    def look(self) -> str:
        """Do the periodic work. Returns why the cluster must end; empty if it can go on."""

    def stop_pods(self, nodes: list[str]) -> None:
        """End the pods that have outlived the agents of these nodes, and so the holder of their networks."""
        from kubeling.cluster.directory.holder import let_holder_end  # noqa: PLC0415 — as below
        from kubeling.cluster.supervisor.pod_ends import stop_pods  # noqa: PLC0415 — the store starts without the agent

        stop_pods(self.place(), nodes, self._env)
        let_holder_end(self._layout)

    def place(self) -> Path:
        """Where the data directory is now. Only on Linux is a moved one followed."""
        if sys.platform != 'linux':
            return self._layout.data
        return Path(os.readlink(f'/proc/self/fd/{self._directory}'))

    def _loss(self) -> str:
        """How the data directory was lost; empty if it is in its place."""
        if self._env.disk.exists(self._layout.data / 'cluster.json'):
            return ''
        place = self.place()
        if place == self._layout.data:
            return f'{place / "cluster.json"} has been deleted'
        return f'{self._layout.data} has been ' + (f'moved to {place}' if presence.exists(place) else 'deleted')


class LocalUpkeep(Upkeep):
    def __init__(self, layout: Layout, env: Env, report: Report, machine: int | None = None) -> None:
        """Set up the upkeep. `machine` is the number that `kctl cluster server` was given."""
        super().__init__(layout, env)
        self._machine = machine
        self._report = report
        self._fresh: tuple[datetime, datetime] | None = None
        self._backups = None
        if layout.settings.backup_schedule and machine in (None, 1):
            from kubeling.cluster.supervisor.backup_schedule import Scheduler  # noqa: PLC0415 — each fork inherits it

            self._backups = Scheduler(layout, env, report)

    def _is_fresh(self) -> bool:
        """Whether no certificate needs renewal. They are first read when the store and the agents have been forked."""
        try:
            if self._fresh is None:  # with a single child, nothing else makes this process keep `cryptography`
                read = local_plan(self._layout, self._env).fresh
                self._fresh = in_a_fork(read) if self._layout.settings.single_process else read()
        except ClusterError, FileNotFoundError, ValueError, ImportError:  # `_renew` reports the last
            return False
        return self._fresh[0] <= self._env.clock.wall() < self._fresh[1]

    def _plan(self) -> ClusterPlan:
        return local_plan(Layout.load(self._layout.data, self._env) or self._layout, self._env)

    def components(self) -> list[Component]:
        return self._plan().components(self._machine)

    def replan(self, component: Component) -> Component:
        try:
            now = Layout.load(self._layout.data, self._env)
            return (
                local_plan(now, self._env).again(component)
                if now and component.number <= now.settings.stores
                else component
            )
        except ClusterError, OSError:
            return component

    def look(self) -> str:
        """Renews the certificates and starts the backups that are due."""
        loss = self._loss()
        if loss:
            return loss
        if not self._is_fresh():
            with (
                contextlib.suppress(BlockingIOError, ClusterError),
                exclusive_lock(self._layout, self._env, wait=False),
            ):
                self._renew()
        return self._backups.tick() if self._backups else ''

    def _renew(self) -> None:
        plan = self._plan()
        plan.prepare()
        self._fresh = plan.fresh()
