"""Records each start, readiness and end of a component, for `--component-pods`."""

import contextlib
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from kcore.contracts.components import SUFFIX, Run, Runs
from kcore.env import Env
from kcore.meta.times import format_time
from kubeling.cluster.settings.components import Component
from kubeling.cluster.settings.layout import PROGRAMS, Layout, Role

NAMES: dict[Role, str] = {
    'store': 'kstore',
    'api': 'kube-apiserver',
    'manager': 'kube-controller-manager',
    'node': 'knode',
    'simulator': 'node-simulator',
    'coordinator': 'coordinator',
    'registry': 'registry',
    'bridge': 'bridge',
    **{program: program for program in PROGRAMS},
}
"""The label `component` of each role: kubeadm's, where Kubernetes has the same part."""
KIND_NAMES: dict[Role, tuple[str, ...]] = {'store': ('etcd',), 'manager': (NAMES['manager'], 'kube-scheduler')}
"""The roles that scripts for kind know by other names. A component has a pod for each."""
LOST = 255
"""The exit code of a process whose end no supervisor has seen, as containerd has it after a reboot."""


class Recorder:
    """Writes the records of components' runs, which node agents show as mirror pods.

    An agent shows itself, and the supervisor's first agent also shows the other components.
    """

    def __init__(
        self, layout: Layout, components: Sequence[Component], env: Env, failed: Callable[[str, str], None]
    ) -> None:
        """Prepare the records' folders. `failed` gets a component's name and why its record was not written."""
        self._layout = layout
        self._env = env
        self._failed = failed
        nodes = [c.number for c in components if c.role == 'node' and layout.settings.has_component_pods]
        self._first = min(nodes, default=0)
        wanted = {path for c in components for path in self._records(c)}
        for folder in map(layout.runs, nodes):
            env.disk.mkdir(folder)
            for path in {folder / name for name in env.disk.listdir(folder)} - wanted:
                env.disk.remove(path)

    def starting(self, component: Component) -> None:
        if not self._first:
            return
        log = self._layout.log(component.name)
        title = NAMES[component.role]
        run = Run(self._now(), 0, 0)
        with contextlib.suppress(FileNotFoundError):
            found = log.stat()
            run.log_inode = found.st_ino
            run.log_offset = found.st_size
        runs = Runs(title, title, component.package, str(log), 0, run)
        before = Runs.load(self._env.disk, self._path(component))
        if before:
            runs.restarts = before.restarts + 1
            runs.previous = before.latest
            if not before.latest.finished:
                before.latest.finished = run.started
                before.latest.exit_code = LOST
        self._save(component, runs)

    def ready(self, component: Component) -> None:
        if self._first and (runs := Runs.load(self._env.disk, self._path(component))):
            runs.latest.ready = self._now()
            self._save(component, runs)

    def ended(self, component: Component, code: int) -> None:
        """Record a component's end. `code` is its exit code, or a negated signal."""
        if self._first and (runs := Runs.load(self._env.disk, self._path(component))):
            runs.latest.finished = self._now()
            runs.latest.exit_code = code if code >= 0 else 128 - code
            self._save(component, runs)

    def _save(self, component: Component, runs: Runs) -> None:
        try:
            for path, title in self._records(component).items():
                name = title if component.number == 1 or component.role == 'node' else f'{title}-{component.number}'
                replace(runs, name=name, component=title).save(self._env.disk, path)
        except OSError as e:
            self._failed(component.name, str(e))

    def _records(self, component: Component) -> dict[Path, str]:
        """The file of each of a component's pods, with its label `component`."""
        special = KIND_NAMES if self._layout.settings.is_kind else {}
        if self._layout.settings.is_upstream:  # upstream's programs have the names of the manager's pods
            special = special | {'manager': ('kcontrol',)}
        first, *others = special.get(component.role, (NAMES[component.role],))
        path = self._path(component)
        return {path: first} | {path.with_stem(f'{path.stem}-{title}'): title for title in others}

    def _path(self, component: Component) -> Path:
        return self._layout.runs(component.number if component.role == 'node' else self._first) / (
            component.name + SUFFIX
        )

    def _now(self) -> str:
        return format_time(self._env.clock.wall())
