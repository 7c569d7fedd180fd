"""The supervisor of `kctl cluster server`, which runs a third of a cluster in a terminal, with a narrator."""

import asyncio
import contextlib
import os
import signal
from dataclasses import dataclass
from functools import partial

import psutil

from kcore import imports, log, output, presence
from kcore.env import Env
from kcore.escaping import for_terminal
from kcore.tasks import until_signalled
from kubeling.cluster.directory import hints, supervisors
from kubeling.cluster.directory.faults import InjectedFault, terminal_of
from kubeling.cluster.directory.lock import exclusive_lock
from kubeling.cluster.directory.processes import running_process, wait_for_exit
from kubeling.cluster.directory.stopping import STOP_GRACE_S
from kubeling.cluster.settings.components import Component, name_of
from kubeling.cluster.settings.layout import Layout, Role
from kubeling.cluster.settings.systems import IS_LINUX
from kubeling.cluster.supervisor import fresh
from kubeling.cluster.supervisor.child import detach, fork
from kubeling.cluster.supervisor.core import Child, Supervisor

NARRATOR = 'narrator'


def greet(layout: Layout, machine: int) -> None:
    print(f'Machine {machine} of 3. The cluster serves as soon as two of them run; Ctrl-C stops this one.')
    if IS_LINUX:
        print('All three run on this computer, in one data directory. For separate computers, use `kctl server`.')
    else:
        print('All three run on this computer. Pods are simulated and run no program: real ones need Linux.')
    print(f'  export KUBECONFIG={hints.shown(layout.kubeconfig)}')
    print(f'  kubectl get nodes    # asks any machine; --context kubeling-{machine} asks this one\n', flush=True)


def say(env: Env, sentence: str) -> None:
    """Print a line with the time of day, by which the lines of the three terminals can be compared."""
    print(f'{env.clock.wall().astimezone():%H:%M:%S}  {for_terminal(sentence)}', flush=True)


def report(env: Env, what: str, component: str, detail: str) -> None:
    """Print a report of the supervisor."""
    if what == 'started':
        say(env, f'{component} started as process {detail}')
    elif detail:
        say(env, f'{component} {what}: {detail}')
    else:
        say(env, f'{component} {what}')


@dataclass
class TerminalSupervisor(Supervisor):
    _narrator: int = 0
    """The id of the process that prints what happens in the cluster; 0 if none runs."""
    _down_under: list[InjectedFault] | None = None
    """The faults under which this terminal has last confirmed that nothing of it runs."""

    def _start_all(self) -> None:
        super()._start_all()
        narrate = partial(_narrate, self.layout, self.components, os.getpid())
        self._narrator = fork(NARRATOR, self.layout.data, fresh.where_needed(narrate))

    def _follow_faults(self) -> None:
        """A fault that kills the whole terminal also ends its pods, which outlive a killed agent."""
        super()._follow_faults()
        in_force = self._faults.in_force
        name = terminal_of(self.components[0].number)
        is_killed = any(one.fault.kind == 'kill' and one.fault.victim == name for one in in_force)
        if is_killed and not self._pids() and in_force != self._down_under:
            from kubeling.cluster.supervisor.pod_ends import kill_pods  # noqa: PLC0415 — the store starts without it

            kill_pods(self.layout.data / name_of('node', self.components[0].number), self.env)
            with contextlib.suppress(OSError):  # a full disk; the command reports that nothing was confirmed
                self._faults.files.confirm(name, in_force)
            self._down_under = in_force

    def _reaped(self, pid: int, code: int) -> None:
        if pid == self._narrator:
            self._narrator = 0
            if not self._stopping:
                say(self.env, 'the narrator has ended, so this terminal now reports only its own components')
        super()._reaped(pid, code)

    def _stop_all(self) -> None:
        if self._narrator:
            os.kill(self._narrator, signal.SIGKILL)
        say(self.env, 'stopping this machine and its pods')
        # The agent goes first. While the controllers change their leader, its node would get no taint, and the
        # replacements of its pods could be sent to it.
        agents = [child for child in self._children.values() if child.component.role == 'node']
        self._stop(agents, 'node', orderly=presence.exists(self.upkeep.place()))
        super()._stop_all()

    def _stop(self, group: list[Child], role: Role, *, orderly: bool) -> None:
        """Without a majority, kill the store's clients: each would wait in vain to record that it leaves."""
        if self._stopping and role in ('manager', 'node', 'api') and _lacks_majority(self.layout, self.env):
            orderly = False
        super()._stop(group, role, orderly=orderly)


def _narrate(layout: Layout, components: list[Component], supervisor: int) -> int:
    """In the narrator's process: print what happens, and finish the stop if the supervisor is killed."""
    env = Env.real()
    detach()
    output.outlive_readers()  # a new interpreter has not inherited that
    log.setup(NARRATOR, level='error')  # the warnings of a client say in many lines what it says in one
    code = asyncio.run(until_signalled(_tell(layout, env)))
    if os.getppid() != supervisor:
        _end_orphans(layout, components, env)
    return code


async def _tell(layout: Layout, env: Env) -> None:
    with imports.quickly():
        from kubeling.cluster.reports import checks, narrator  # noqa: PLC0415 — the components must not inherit these

    if _lacks_majority(layout, env):
        say(env, 'waiting for a second terminal')
    await narrator.narrate(layout, partial(checks.local_parts, layout), env, partial(say, env))


def _lacks_majority(layout: Layout, env: Env) -> bool:
    """Whether too few members of the built-in store run. An external store is taken to serve."""
    alive = [n for n in range(1, layout.settings.stores + 1) if running_process(layout, name_of('store', n), env)]
    return layout.settings.stores > 0 and len(alive) <= layout.settings.stores // 2


def _end_orphans(layout: Layout, components: list[Component], env: Env) -> None:
    """End the components of a killed supervisor, which have got SIGTERM at its death, and then their pods."""
    found = (running_process(layout, component.name, env) for component in components)
    orphans = [process for process in found if process]
    for process in orphans:
        with contextlib.suppress(psutil.NoSuchProcess):
            process.resume()
    longest_s = max(STOP_GRACE_S.values())
    for process in wait_for_exit(orphans, 0 if _lacks_majority(layout, env) else longest_s):
        with contextlib.suppress(psutil.NoSuchProcess):
            process.kill()
    wait_for_exit(orphans, longest_s)
    if not env.disk.exists(layout.data):
        return
    machine = components[0].number
    with exclusive_lock(layout, env):
        successors = supervisors.of(layout, env).keys() & {supervisors.SUPERVISOR, f'server-{machine}'}
        if not successors:  # a new agent adopts the pods
            from kubeling.cluster.supervisor.pod_ends import stop_pods  # noqa: PLC0415 — the store starts without it

            stop_pods(layout.data, [name_of('node', machine)], env)
