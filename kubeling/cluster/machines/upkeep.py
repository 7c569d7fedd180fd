"""The upkeep of one machine of a cluster of several. Its coordinator renews the certificates."""

from dataclasses import replace

from kcore.env import Env
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import identity, retirement, split, trust
from kubeling.cluster.machines.greeting import say
from kubeling.cluster.machines.plan import load_machine, plan_of
from kubeling.cluster.settings.components import Component
from kubeling.cluster.settings.layout import MachineLayout
from kubeling.cluster.supervisor.backup_schedule import Scheduler
from kubeling.cluster.supervisor.upkeep import Upkeep


class MachineUpkeep(Upkeep):
    _layout: MachineLayout

    def __init__(self, layout: MachineLayout, env: Env, *, listener: int, named: tuple[str, ...]) -> None:
        """Prepare the periodic duties of a machine's supervisor.

        listener:  the descriptor on which the balancer over the API servers listens.
        named:     the URLs to follow if no server of the saved roster answers.
        """
        super().__init__(layout, env)
        self._coordinator_flags = f'--listener={listener}', f'--named={",".join(named)}'
        self._backups = Scheduler(layout, env, self.report)
        self._rivals: set[str] = set()
        self._lockout = self._read_lockout()

    def report(self, what: str, component: str, detail: str) -> None:
        """Print the supervisor's failures, unless they follow from the machine's retirement."""
        if what not in ('started', 'ready', 'stopped', 'damaged') and not retirement.reason(self._layout, self._env):
            say(f'! {component} {what}: {detail}')

    def components(self) -> list[Component]:
        planned = plan_of(load_machine(self._layout.data, self._env), self._env).components()
        return [replace(c, flags=c.flags + self._coordinator_flags) if c.role == 'coordinator' else c for c in planned]

    def replan(self, component: Component) -> Component:
        try:
            if component.role in ('store', 'api', 'node'):
                return next(c for c in self.components() if c.name == component.name)
        except (ClusterError, OSError) as e:
            say(f'! {component.name} keeps its flags: {e}')
        return component

    def _read_lockout(self) -> str:
        try:
            return self._env.disk.read(trust.lockout_file(self._layout)).decode(errors='replace')
        except FileNotFoundError:
            return ''

    def look(self) -> str:
        before = self._rivals
        self._rivals = split.load(self._layout, self._env)
        for name in sorted(self._rivals - before):
            say(f'! {split.alarm(name)}')
        lockout = self._read_lockout()
        if lockout and lockout != self._lockout:
            say(f'! {lockout}')
        self._lockout = lockout
        objection = identity.MachineIdentity.load(self._layout, self._env).objection
        return self._loss() or retirement.reason(self._layout, self._env) or objection or self._backups.tick()
