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
from kubeling.cluster.directory.fault_links import DIALS, peers_of, require_links
from kubeling.cluster.directory.faults import (
    CLIENTS,
    WAKE_MEMBER,
    Fault,
    FaultFiles,
    InjectedFault,
    Kind,
    terminals,
    victims,
)
from kubeling.cluster.directory.processes import POLL_S, pid_file_content, running_process, state_of
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.reports import roles
from kubeling.cluster.settings.components import all_components, title_of
from kubeling.cluster.settings.layout import Layout

CONFIRM_S = 60.0
"""The longest wait until a fault holds, or has ended."""
ELECTION_S = 30.0
"""The longest wait until a component has a role. It is twice the time after which a lost manager's Lease ends."""
ELECTION_POLL_S = 0.2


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
        fault = replace(fault, victim=await self.name_of(fault.victim))
        if fault.peer not in ('', CLIENTS):
            fault = replace(fault, peer=await self.name_of(fault.peer))
        self._check(fault)
        processes = [self._supervisor_of(fault.victim)]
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

    async def select(self, who: str | None = None, kind: Kind | None = None) -> list[InjectedFault]:
        """The faults in force: all, or those of one victim, or of one kind."""
        victim = None if who is None else await self.name_of(who)
        return [
            one
            for one in self.files.in_force()
            if victim in (None, one.fault.victim) and kind in (None, one.fault.kind)
        ]

    async def name_of(self, who: str) -> str:
        """The name of a component or a terminal. For a role, it waits for the end of an election."""
        roles.require_own_store(self.layout, who)
        if who == roles.STORE_FOLLOWER:
            follower = roles.follower_of(await self._elected(roles.STORE_LEADER), self.layout, self.env)
            if follower is None:
                raise ClusterError(f'no component is {who}: each member leads, is down or has a fault.')
            return follower
        if who in roles.ROLES:
            return await self._elected(who)
        names = {title_of(component, self.layout): component.name for component in all_components(self.layout)}
        names |= {terminal: terminal for terminal in terminals(self.layout)}
        if who not in names and who not in names.values():
            raise ClusterError(f'{who} is no component; there are {", ".join((*names, *roles.ROLES))}.')
        return names.get(who, who)

    async def _elected(self, role: str) -> str:
        deadline = self.env.clock.monotonic() + ELECTION_S
        while (name := await roles.holder(self.layout, role, self.env)) is None:
            if self.env.clock.monotonic() > deadline:
                raise ClusterError(f'no component has become {role} within {ELECTION_S:g} s.')
            await asyncio.sleep(ELECTION_POLL_S)
        return name

    def _supervisor_of(self, victim: str) -> str:
        """The identity of the process that supervises a victim. A terminal's is the process of that name."""
        process = running_process(self.layout, victim, self.env)
        with contextlib.suppress(psutil.NoSuchProcess):
            if process:
                return pid_file_content(process.pid if victim in terminals(self.layout) else process.ppid()).decode()
        raise ClusterError(f'{victim} does not run.')

    def _check(self, fault: Fault) -> None:
        if fault.sync_s and fault.victim not in self.members:
            raise ClusterError(f'--sync works on members of the store, and {fault.victim} is none.')
        if fault.is_of_links:
            require_links(fault, self.layout)
        is_among_members = {fault.victim, fault.peer} <= {*self.members, ''}
        if fault.victim in terminals(self.layout) or (fault.is_of_links and not is_among_members):
            for name in supervisors.of(self.layout, self.env):
                with contextlib.suppress(FileNotFoundError):  # it has just ended
                    if supervisors.faults_version(self.layout, name, self.env) < supervisors.FAULTS_VERSION:
                        what = 'this cluster' if name == supervisors.SUPERVISOR else name
                        raise ClusterError(f'{what} was started by a release without this fault; restart it first.')

    async def _until_applied(self, changed: Sequence[InjectedFault]) -> None:
        for supervisor in supervisors.of(self.layout, self.env).values():
            _wake(supervisor, signal.SIGCHLD)
        for component in all_components(self.layout):
            if component.role in DIALS:
                _wake(running_process(self.layout, component.name, self.env), WAKE_MEMBER)
        deadline = self.env.clock.monotonic() + CONFIRM_S
        while late := ', '.join(self._behind(changed)):
            if self.env.clock.monotonic() > deadline:
                status = hints.cluster(self.layout, 'status')
                raise ClusterError(f'{late} did not follow the faults within {CONFIRM_S:g} s; see `{status}`.')
            await asyncio.sleep(POLL_S)

    def _behind(self, changed: Sequence[InjectedFault]) -> Iterator[str]:
        """The components and terminals that have yet to follow a change of these faults."""
        lay = self.layout
        in_force = self.files.in_force()
        wanted = dict.fromkeys(victims(in_force, 'freeze', lay), 'frozen')
        wanted |= dict.fromkeys(victims(in_force, 'kill', lay), 'down')
        supervised = [injected for injected in changed if not injected.is_orphaned()]
        for name in sorted(victims(supervised, 'freeze', lay) | victims(supervised, 'kill', lay)):
            if self.state_of(name) != wanted.get(name, 'running'):
                yield name
        for name in sorted({name for injected in changed for name in self._confirmers(injected, in_force)}):
            # One that does not run reads the faults when it goes on.
            if self.state_of(name) == 'running' and not self.files.has_confirmed(name, in_force):
                yield name

    def _confirmers(self, injected: InjectedFault, in_force: Sequence[InjectedFault]) -> list[str]:
        """The processes that tell by a file that they follow a fault, because their state does not show it."""
        fault = injected.fault
        if fault.kind in ('cut', 'slow'):
            return [fault.victim, *(peer.name for peer in peers_of(fault, self.layout))]
        ends_pods = fault.kind == 'kill' and fault.victim in terminals(self.layout) and injected in in_force
        return [fault.victim] if ends_pods else []

    def state_of(self, component: str) -> str:
        """`running`, `frozen` or `down`."""
        return state_of(self.layout, component, self.env)


def _wake(process: psutil.Process | None, number: signal.Signals) -> None:
    if process:
        with contextlib.suppress(psutil.NoSuchProcess):
            process.send_signal(number)
