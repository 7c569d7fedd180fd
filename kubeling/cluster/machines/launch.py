"""Start a machine, from whatever its directory holds, and supervise it until it is stopped."""

import asyncio
import contextlib
import os
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from kcore.env import Env
from knode.agent.discovery import Invitation, discover_cluster
from kubeling.cluster import release, signposts
from kubeling.cluster.directory import claims, hints, intact, supervisors, urls
from kubeling.cluster.directory.lock import exclusive_lock
from kubeling.cluster.directory.stopping import stop_leftovers
from kubeling.cluster.directory.supervisors import SUPERVISOR
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle.preparation import check_storage
from kubeling.cluster.machines import (
    founding,
    identity,
    joining,
    members,
    narrator,
    programs,
    registry,
    retirement,
    split,
    trust,
)
from kubeling.cluster.machines.coordinator import listen
from kubeling.cluster.machines.decision import (
    Asked,
    AskServers,
    Create,
    Found,
    Heard,
    Join,
    LocalCluster,
    Machine,
    NoLayout,
    Recover,
    Refuse,
    Restart,
    StayRetired,
    TakeOver,
    decide,
)
from kubeling.cluster.machines.greeting import say
from kubeling.cluster.machines.plan import credentials, load_machine, plan_of
from kubeling.cluster.machines.roster import FILE as ROSTER_FILE
from kubeling.cluster.machines.roster import Roster, survey, usable_authority
from kubeling.cluster.machines.settings import (
    applied,
    check_addresses,
    how_to_move,
    own_addresses,
    source_address,
)
from kubeling.cluster.machines.supervisor import LISTENER_VARIABLE, MachineSupervisor
from kubeling.cluster.machines.upkeep import MachineUpkeep
from kubeling.cluster.settings import backups, configfile
from kubeling.cluster.settings.components import all_components
from kubeling.cluster.settings.layout import Layout, MachineLayout
from kubeling.cluster.settings.overrides import Overrides, machine_defaults
from kubeling.cluster.supervisor.pod_ends import stop_pods


@dataclass(frozen=True, slots=True, kw_only=True)
class Start(Asked):
    """A command line of `kctl server` or `kctl agent`."""

    data: Path
    given: Overrides
    token: Callable[[], str] = str
    """Returns the join token. It is called only if the machine has to join."""
    moved: bool = False
    """Whether the owner says that this directory is the machine, and no copy of it."""


def run(start: Start, env: Env) -> None:
    """Start the machine and supervise it. Raises ClusterError."""
    start.given.validate()
    requested = start.given.release
    with contextlib.ExitStack() as locked:
        inherited = os.environ.pop(LISTENER_VARIABLE, '')
        if inherited:
            layout = load_machine(start.data, env)
        else:
            locked.enter_context(exclusive_lock(Layout(start.data), env, say, starts=True))
            require_stopped(start.data, env)
            is_new = Layout.load(start.data, env) is None and not start.urls
            if not start.urls:
                release.checked(Layout(start.data), requested, env, new=is_new)
            layout = _prepare(start, env)
            if layout.is_server:
                release.leave(layout, requested, env, new=is_new)
        identity.record_machine(layout, env)
        plan = plan_of(layout, env)
        plan.prepare()
        if not inherited:
            configfile.check(layout.data, plan.components(), env)
        if layout.is_server:
            signposts.write(layout, env, say)
        with (
            claims.held(layout, env),
            supervisors.post(layout, SUPERVISOR, env),
            listen(layout, int(inherited) if inherited else None) as listener,
        ):
            locked.close()
            _supervise(
                layout, listener.fileno(), env, named=() if start.server else start.urls, resumed=bool(inherited)
            )
    if retirement.reason(layout, env) == retirement.REMOVED:
        say(retirement.finish(layout, env))
    elif retirement.reason(layout, env):
        raise retirement.Retired(retirement.finish(layout, env))
    elif why := identity.MachineIdentity.load(layout, env).objection:
        raise identity.refusal(layout, why)


def require_stopped(data: Path, env: Env) -> None:
    """Raise ClusterError if the machine runs, and end the components that have outlived a killed supervisor."""
    layout = Layout.load_or_default(data, env)
    for process in supervisors.of(layout, env).values():
        raise ClusterError(f'{data} is in use by process {process.pid}; `{hints.cluster(layout, "down")}` stops it.')
    stop_leftovers(layout, (c.name for c in all_components(layout)), env)


def _look(data: Path, env: Env, heard: Heard | None) -> Found:
    """Find out what the data directory holds. Raises ClusterError if cluster.json is damaged."""
    match Layout.load(data, env):
        case MachineLayout() as layout:
            certified = layout.is_server or credentials(layout, env).good()
            return Machine(
                layout, retirement.reason(layout, env), None if certified else env.clock.wall().date(), heard
            )
        case Layout() as layout:
            return LocalCluster(layout)
    was_machine = bool(intact.remains(data)) and env.disk.exists(data / ROSTER_FILE)
    return NoLayout(Layout(data, machine_defaults()), intact.obstacle(data, env), was_machine)


def _prepare(start: Start, env: Env, heard: Heard | None = None) -> MachineLayout:
    """Carry out the decision. Each branch saves the layout last, so an interrupted start can be repeated."""
    match decide(_look(start.data, env, heard), start):
        case Create():
            return founding.new_cluster(start.data, start.given, env)
        case Join() as join:
            return asyncio.run(_join(join, start, env))
        case TakeOver(old):
            old.settings.require_own_control_plane('`kctl server`')
            stop_pods(old.data, (c.name for c in all_components(old) if c.role == 'node'), env)
            layout = asyncio.run(founding.take_over(old, start.given, env))
            say(f'✓ took over the cluster in {old.data}; its pods and volumes are now on the node {layout.machine}')
            return layout
        case Recover(old):
            layout = asyncio.run(founding.recover(old, start.given, env))
            say(f'✓ this is the only server now; the store as it was is kept in {old.store_data(1)}')
            return layout
        case AskServers(layout):
            return _prepare(start, env, asyncio.run(_refresh(layout, start.urls, env)))
        case Restart(layout, answers):
            return asyncio.run(_restart(layout, answers, start, env))
        case StayRetired(layout):
            raise retirement.Retired(retirement.finish(layout, env))
        case Refuse(why):
            raise ClusterError(why)


async def _join(join: Join, start: Start, env: Env) -> MachineLayout:
    found = await discover_cluster(Invitation(start.urls, start.token()), env)
    old = join.defaults
    uid = old.uid if isinstance(old, MachineLayout) else ''
    if join.only_its_own and not trust.is_own_cluster(Roster.load(old, env), uid, found.data):
        raise _other_cluster(old, start.urls[0])
    layout = await joining.join(old, start.given, found, env, server=start.server)
    release.forget(layout, env)
    say(f'✓ joined the cluster at {start.urls[0]}')
    return layout


async def _restart(layout: MachineLayout, heard: Heard, start: Start, env: Env) -> MachineLayout:
    roster = Roster.load(layout, env)
    before = layout.settings
    if heard.lockout:
        say(f'! {heard.lockout}')
    signs = await identity.look_around(layout, start.given.values.address, heard.urls, env)
    confirmed = identity.require_original(layout, signs, env, moved=start.moved)
    layout = _updated(layout, start.given, heard)
    if layout.settings.storage != before.storage:  # otherwise a server also starts while etcd is down
        check_storage(layout, env, new=False)
    check_addresses(layout)
    urls.give_up_taken(layout, env)
    backups.check_if_given(layout, start.given, env)
    joining.check_version(layout, roster)
    if not before.registry:  # a remembered option never keeps a server down
        registry.require_only(layout, roster)
    if layout.settings.stores and intact.is_lost(layout, 1, env):
        layout = await members.enrol(layout, env)  # under its old id, an empty member could vote twice
    layout = programs.at_start(layout, roster, env, given='machine_programs' in start.given)
    confirmed.save(layout, env)
    layout.save(env)
    return layout


def _updated(saved: MachineLayout, given: Overrides, heard: Heard) -> MachineLayout:
    """The saved layout with the new options.

    An agent that has lost its address takes the one that reaches a server. Raises ClusterError.
    """
    layout = applied(saved, given)
    if layout.ip not in own_addresses():
        if layout.is_server:
            raise ClusterError(
                f'this server does not have its address {layout.ip}; restore that, or {how_to_move(layout)}'
            )
        if 'address' not in given and heard.server is not None:
            layout = replace(layout, ip=source_address(heard.server))
    if layout.ip != saved.ip:
        say(f'✓ {layout.machine} moves from {saved.ip} to {layout.ip}')
    if layout.settings.taints != saved.settings.taints and not layout.is_server:
        raise ClusterError("an agent's --node-taint applies when it joins; `kubectl taint` changes its taints later.")
    return layout


async def _refresh(layout: MachineLayout, urls: tuple[str, ...], env: Env) -> Heard:
    """Learn what has happened while the machine was off."""
    known = Roster.load(layout, env)
    authority = await usable_authority(known, env)
    answers = await survey(layout, {*urls, *known.urls(without=layout.machine)}, authority, env)
    lockout, url = await trust.first_lockout(layout, urls or sorted(answers), env)
    if lockout is trust.Lockout.OTHER_CLUSTER and urls:
        raise _other_cluster(layout, url)
    if urls and layout.is_server and not (answers or lockout) and list(known.servers) == [layout.machine]:
        raise ClusterError(
            f'{layout.data} holds a cluster of its own; start it without --join, or name another --data-dir.'
        )
    latest = split.choose(known, answers, named=urls, recorded=bool(split.load(layout, env)))
    if latest.epoch != known.epoch:
        if layout.is_server and urls:  # nothing changes unless its token is accepted
            return Heard(changes_sides=True)
        split.save(layout, env, ())
    why = retirement.verdict(layout, known, latest)
    if why:
        retirement.record(layout, env, why)
    else:
        latest.save(layout, env)
    own_side = sorted(one for one, theirs in answers.items() if theirs is None or theirs.epoch == latest.epoch)
    return Heard(
        next((latest.api(s) for s in latest.servers.values() if latest.url(s) in answers), None),
        urls=() if lockout is trust.Lockout.REFUSED else tuple(own_side),
        lockout=trust.advice(layout, lockout, url) if lockout else '',
    )


def _other_cluster(layout: Layout, url: str) -> ClusterError:
    return ClusterError(f'{layout.data} belongs to another cluster than the server at {url}; name another --data-dir.')


def _supervise(layout: MachineLayout, listener: int, env: Env, *, named: tuple[str, ...], resumed: bool) -> None:
    upkeep = MachineUpkeep(layout, env, listener=listener, named=named)
    MachineSupervisor(
        layout,
        upkeep.components(),
        env,
        upkeep.report,
        upkeep,
        kept=(listener,),
        listener=listener,
        resumed=resumed,
        narrator=narrator.start(layout, env, greet=not resumed),
    ).run()
