"""Start a machine, from whatever its directory holds, and supervise it until it is stopped."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from kcore.env import Env
from kctl.local import claims, clusters, configfile, hints, intact
from kctl.local.backups.schedule import Scheduler
from kctl.local.cluster import check_storage
from kctl.local.clusters import SUPERVISOR
from kctl.local.components import Component, everyone
from kctl.local.layout import ClusterError, Layout, MachineLayout
from kctl.local.lock import exclusive
from kctl.local.pods import stop_pods
from kctl.local.stopping import stop_leftovers
from kctl.local.upkeep import Directory
from kctl.machines import founding, greeting, joining, members, programs, retirement, split
from kctl.machines.coordinator import listen
from kctl.machines.greeting import say
from kctl.machines.plan import credentials, load_machine, plan_of
from kctl.machines.roster import FILE as ROSTER_FILE
from kctl.machines.roster import Roster, survey
from kctl.machines.settings import Options, check_addresses, how_to_move, own_addresses, source_address
from kctl.machines.supervisor import LISTENER_VARIABLE, MachineSupervisor
from knode.agent.discovery import Invitation, JoinError, authority_of, cluster_info, discover, fingerprints


@dataclass(frozen=True, slots=True, kw_only=True)
class Start:
    """A command line of `kctl server` or `kctl agent`."""

    data: Path
    server: bool
    options: Options
    urls: tuple[str, ...] = ()
    token: Callable[[], str] = str
    """Called only if the machine has to join."""
    recover: bool = False


def run(start: Start, env: Env) -> None:
    """Raises ClusterError."""
    with contextlib.ExitStack() as locked:
        if inherited := os.environ.pop(LISTENER_VARIABLE, ''):
            layout = load_machine(start.data, env)
        else:
            locked.enter_context(exclusive(Layout(start.data), env, say))
            require_stopped(start.data, env)
            layout = _prepare(start, env)
        plan = plan_of(layout, env)
        plan.prepare()
        if not inherited:
            configfile.check(layout.data, plan.components(), env)
        with (
            claims.held(layout, env),
            clusters.post(layout, SUPERVISOR, env),
            listen(layout, int(inherited) if inherited else None) as listener,
        ):
            locked.close()
            if not inherited:
                greeting.start(layout, env)
            _supervise(
                layout, listener.fileno(), env, named=() if start.server else start.urls, resumed=bool(inherited)
            )
    if retirement.reason(layout, env) == retirement.REMOVED:
        say(retirement.finish(layout, env))
    elif retirement.reason(layout, env):
        raise retirement.Retired(retirement.finish(layout, env))


def require_stopped(data: Path, env: Env) -> None:
    """Also ends the components that have outlived a killed supervisor. Raises ClusterError."""
    layout = Layout.load_or_default(data, env)
    for process in clusters.of(layout, env).values():
        raise ClusterError(f'{data} is in use by process {process.pid}; `{hints.cluster(layout, "down")}` stops it.')
    stop_leftovers(layout, (c.name for c in everyone(layout)), env)


def _prepare(start: Start, env: Env) -> MachineLayout:
    saved = Layout.load(start.data, env)
    if isinstance(saved, MachineLayout):
        return asyncio.run(_restart(saved, start, env))
    if start.recover:
        raise ClusterError(f'there is no server to recover in {start.data}; `kctl restore` reads a backup.')
    if saved is None:
        if start.urls:
            return asyncio.run(_join_anew(Layout(start.data), start, env))
        intact.require_new(start.data, env)
        return founding.new_cluster(start.data, start.options, env)
    if start.urls:
        raise ClusterError(f'{start.data} holds a cluster of its own; name another --data-dir.')
    stop_pods(saved.data, (c.name for c in everyone(saved) if c.role == 'node'), env)
    layout = asyncio.run(founding.take_over(saved, start.options, env))
    say(f'✓ took over the cluster in {saved.data}; its pods and volumes are now on the node {layout.machine}')
    return layout


async def _join_anew(base: Layout, start: Start, env: Env) -> MachineLayout:
    """A machine that has lost its cluster.json may join the cluster again that its roster describes."""
    if intact.remains(base.data) and env.disk.exists(base.data / ROSTER_FILE):
        await _check_authority(base, Roster.load(base, env), start.urls, env)
    else:
        intact.require_new(base.data, env)
    return await _join(base, start, env)


async def _join(base: Layout, start: Start, env: Env) -> MachineLayout:
    found = await discover(Invitation(start.urls, start.token()), env)
    layout = await joining.join(base, start.options, found, env, server=start.server)
    say(f'✓ joined the cluster at {start.urls[0]}')
    return layout


async def _restart(layout: MachineLayout, start: Start, env: Env) -> MachineLayout:
    if retirement.reason(layout, env) != retirement.REMOVED:
        if layout.is_server != start.server and not retirement.reason(layout, env):
            verb = 'server' if layout.is_server else 'agent'
            raise ClusterError(f'{layout.data} belongs to `kctl {verb}`; use that, or name another --data-dir.')
        if start.recover:
            recovered = await founding.recover(layout, start.options, env)
            say(f'✓ this is the only server now; the store as it was is kept in {layout.store_data(1)}')
            return recovered
    heard = Heard() if retirement.reason(layout, env) else await _refresh(layout, start.urls, env)
    expired = not layout.is_server and not credentials(layout, env).good()
    if start.urls and (expired or heard.changes_sides or retirement.reason(layout, env)):
        return await _join(layout, start, env)
    if retirement.reason(layout, env):
        raise retirement.Retired(retirement.finish(layout, env))
    if expired:
        raise ClusterError(
            f'the certificates in {layout.pki} are missing, or have expired by the clock of this machine '
            f'({env.clock.wall():%Y-%m-%d}); give --server and a token to get new ones.'
        )
    roster = Roster.load(layout, env)
    storage, layout = layout.storage, _updated(layout, start.options, heard)
    if layout.storage != storage:  # otherwise a server also starts while etcd is down
        check_storage(layout, env, new=False)
    check_addresses(layout)
    start.options.check_backups(layout, env)
    joining.check_version(layout, roster)
    if layout.stores and intact.is_lost(layout, 1, env):
        layout = await members.enrol(layout, env)  # under its old id, an empty member could vote twice
    layout = programs.at_start(layout, roster, env, given=start.options.machine_programs is not None)
    layout.save(env)
    return layout


@dataclass(frozen=True, slots=True)
class Heard:
    """From the servers, at a start."""

    server: tuple[str, int] | None = None
    """One that has answered."""
    changes_sides: bool = False
    """This server was told to join a cluster that has split from its own."""


def _updated(saved: MachineLayout, options: Options, heard: Heard) -> MachineLayout:
    """An agent that has lost its address takes the one from which it reaches a server. Raises ClusterError."""
    layout = options.applied(saved)
    if layout.ip not in own_addresses():
        if layout.is_server:
            raise ClusterError(
                f'this server does not have its address {layout.ip}; restore that, or {how_to_move(layout)}'
            )
        if options.address is None and heard.server is not None:
            layout = replace(layout, ip=source_address(heard.server))
    if layout.ip != saved.ip:
        say(f'✓ {layout.machine} moves from {saved.ip} to {layout.ip}')
    if layout.taints != saved.taints and not layout.is_server:
        raise ClusterError("an agent's --node-taint applies when it joins; `kubectl taint` changes its taints later.")
    return layout


async def _refresh(layout: MachineLayout, urls: tuple[str, ...], env: Env) -> Heard:
    """Learn what has happened while the machine was off."""
    known = Roster.load(layout, env)
    answers = await survey({*urls, *known.urls(without=layout.machine)}, known.authority, env)
    if urls and layout.is_server and not answers and list(known.servers) == [layout.machine]:
        raise ClusterError(
            f'{layout.data} holds a cluster of its own; start it without --join, or name another --data-dir.'
        )
    if urls and not answers.keys() & urls:
        await _check_authority(layout, known, urls, env)
    latest = split.choose(known, answers, named=urls, recorded=bool(split.load(layout, env)))
    if latest.epoch != known.epoch:
        if layout.is_server and urls:  # nothing changes unless its token is accepted
            return Heard(changes_sides=True)
        split.save(layout, env, ())
    if why := retirement.verdict(layout, known, latest):
        retirement.record(layout, env, why)
    else:
        latest.save(layout, env)
    return Heard(next((latest.api(s) for s in latest.servers.values() if latest.url(s) in answers), None))


async def _check_authority(layout: Layout, known: Roster, urls: tuple[str, ...], env: Env) -> None:
    with contextlib.suppress(JoinError):  # a machine also starts while that server is down
        data, _ = await cluster_info(urls, env)
        if set(fingerprints(authority_of(data.get('kubeconfig', '')))).isdisjoint(
            fingerprints(known.authority.encode())
        ):
            raise ClusterError(
                f'{layout.data} belongs to another cluster: {urls[0]} has a different certificate authority; '
                'name another --data-dir.'
            )


def _supervise(layout: MachineLayout, listener: int, env: Env, *, named: tuple[str, ...], resumed: bool) -> None:
    def components() -> list[Component]:
        planned = plan_of(load_machine(layout.data, env), env).components()
        more = f'--listener={listener}', f'--named={",".join(named)}'
        return [replace(c, flags=(*c.flags, *more)) if c.role == 'coordinator' else c for c in planned]

    def replan(component: Component) -> Component:
        """The members of the store and the cluster's settings change while a machine runs."""
        try:
            if component.role in ('store', 'api', 'node'):
                return next(c for c in components() if c.name == component.name)
        except (ClusterError, OSError) as e:
            say(f'! {component.name} keeps its flags: {e}')
        return component

    def report(what: str, component: str, detail: str) -> None:
        if what not in ('started', 'ready', 'stopped') and not retirement.reason(layout, env):
            say(f'! {component} {what}: {detail}')

    directory, backups, rivals = Directory(layout, env), Scheduler(layout, env, report), set[str]()

    def upkeep() -> str:
        nonlocal rivals
        before, rivals = rivals, split.load(layout, env)
        for name in sorted(rivals - before):
            say(f'! {split.alarm(name)}')
        return directory.loss() or retirement.reason(layout, env) or backups.tick()

    MachineSupervisor(
        layout, components(), env, report,
        cleanup=lambda nodes: stop_pods(directory.place(), nodes, env), replan=replan, place=directory.place,
        upkeep=upkeep,
        kept=(listener,), listener=listener, resumed=resumed, planned=components,
    ).run()  # fmt: skip
