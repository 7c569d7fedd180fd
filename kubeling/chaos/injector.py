"""Injects faults into a running cluster of this machine, and heals them."""

import asyncio
import contextlib
import os
import signal
from collections.abc import Iterator, Sequence
from dataclasses import replace

import psutil

from kcore.env import Env
from kubeling.cluster.directory import hints, supervisors
from kubeling.cluster.directory.faults import WAKE_MEMBER, Fault, FaultFiles, InjectedFault, victims
from kubeling.cluster.directory.processes import POLL_S, pid_file_content, running_process
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.reports.status import component_named
from kubeling.cluster.settings.components import all_components
from kubeling.cluster.settings.layout import Layout

CONFIRM_S = 60.0
"""The longest wait until a fault holds, or has ended."""


class FaultInjector:
    """Changes the faults of one cluster. Each method raises ClusterError."""

    def __init__(self, layout: Layout, env: Env) -> None:
        self.layout = layout
        self.env = env
        self.files = FaultFiles(layout, env)
        self.members = [c.name for c in all_components(layout) if c.role == 'store']
        if layout.has_peers:
            raise ClusterError('faults work in a cluster of `kctl cluster up` or of three terminals, not of machines.')
        if layout.settings.single_process:
            raise ClusterError('this cluster runs in a single process, so no component can have a fault alone.')
        if layout.data.stat().st_uid != os.geteuid():  # the components could not read the files of root either
            raise ClusterError(f'only the owner of {layout.data} can inject and heal faults.')
        if not supervisors.of(layout, env):
            raise ClusterError(f'the cluster in {layout.data} does not run.')
        if not env.disk.exists(self.files.folder):
            raise ClusterError('this cluster was started by a release without faults; restart it first.')

    async def inject(
        self, fault: Fault, seconds: float | None = None, *, ends_with_caller: bool = False
    ) -> InjectedFault:
        """Return once the fault holds. Its victim and its peer may be given by a role, such as `store-leader`."""
        victim, process = await component_named(self.layout, fault.victim, self.env)
        fault = replace(fault, victim=victim)
        if fault.peer:
            peer, _ = await component_named(self.layout, fault.peer, self.env)
            fault = replace(fault, peer=peer)
        self._check(fault)
        try:
            processes = [pid_file_content(process.ppid()).decode()]
        except psutil.NoSuchProcess:
            raise ClusterError(f'{victim} has just ended.') from None
        if ends_with_caller:
            processes.append(pid_file_content(os.getpid()).decode())
        until = None if seconds is None else self.env.clock.monotonic() + seconds
        injected = InjectedFault(self.env.new_uid(), fault, until, processes)
        with contextlib.ExitStack() as on_error:
            on_error.callback(self.files.remove, injected)
            self.files.add(injected)
            await self._until_applied([injected])
            on_error.pop_all()
        return injected

    async def heal(self, faults: Sequence[InjectedFault]) -> None:
        """End the faults. Returns once their victims run again; they may still have to catch up."""
        for injected in faults:
            self.files.remove(injected)
        await self._until_applied(faults)

    def _check(self, fault: Fault) -> None:
        if fault.victim not in {component.name for component in all_components(self.layout)}:
            raise ClusterError(f'{fault.victim} is no component; a supervisor must stay, to heal the faults.')
        if fault.kind in ('freeze', 'kill'):
            return
        for name in filter(None, (fault.victim, fault.peer)):
            if name not in self.members:
                raise ClusterError(f'`{fault.kind}` works on members of the store; {name} can be frozen or killed.')
        if fault.is_of_links and len(self.members) == 1:
            raise ClusterError('this store has one member, and so no links; create a cluster with --stores 3.')
        if fault.peer == fault.victim:
            raise ClusterError(f'{fault.victim} has no link to itself.')

    async def _until_applied(self, changed: Sequence[InjectedFault]) -> None:
        for supervisor in supervisors.of(self.layout, self.env).values():
            _wake(supervisor, signal.SIGCHLD)
        for member in self.members:
            _wake(running_process(self.layout, member, self.env), WAKE_MEMBER)
        deadline = self.env.clock.monotonic() + CONFIRM_S
        while late := ', '.join(self._behind(changed)):
            if self.env.clock.monotonic() > deadline:
                status = hints.cluster(self.layout, 'status')
                raise ClusterError(f'{late} did not follow the faults within {CONFIRM_S:g} s; see `{status}`.')
            await asyncio.sleep(POLL_S)

    def _behind(self, changed: Sequence[InjectedFault]) -> Iterator[str]:
        """The components that have yet to follow a change of these faults."""
        in_force = self.files.in_force()
        wanted = dict.fromkeys(victims(in_force, 'freeze'), 'frozen') | dict.fromkeys(victims(in_force, 'kill'), 'down')
        supervised = [injected for injected in changed if not injected.is_orphaned()]
        for name in victims(supervised, 'freeze') | victims(supervised, 'kill'):
            if self.state_of(name) != wanted.get(name, 'running'):
                yield name
        if any(injected.fault.kind in ('cut', 'slow') for injected in changed):
            for name in self.members:  # one that does not run reads the faults when it goes on
                if self.state_of(name) == 'running' and not self.files.has_confirmed(name, in_force):
                    yield name

    def state_of(self, component: str) -> str:
        """`running`, `frozen` or `down`."""
        process = running_process(self.layout, component, self.env)
        with contextlib.suppress(psutil.NoSuchProcess):
            if process:
                return 'frozen' if process.status() == psutil.STATUS_STOPPED else 'running'
        return 'down'


def _wake(process: psutil.Process | None, number: signal.Signals) -> None:
    if process:
        with contextlib.suppress(psutil.NoSuchProcess):
            process.send_signal(number)
