"""`kctl upgrade`: move this machine to the Kubeling that runs the command, or the cluster to another Kubernetes."""

import asyncio
import contextlib
import os

import orjson

from kcore import __version__
from kcore.columns import aligned
from kcore.env import Env
from kcore.features.choice import RequestedChoice
from kcore.features.gates import DEFAULT
from kcore.meta.gvk import NODES
from kubeling.cluster import release
from kubeling.cluster.directory import supervisors
from kubeling.cluster.directory.lock import exclusive_lock
from kubeling.cluster.directory.processes import wait_for_exit
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle import kubernetes_upgrade
from kubeling.cluster.machines import overview, service
from kubeling.cluster.machines.greeting import say
from kubeling.cluster.machines.plan import api_client
from kubeling.cluster.machines.roster import Roster
from kubeling.cluster.machines.supervisor import WAKE, progress_file, request_file
from kubeling.cluster.machines.versions import Release, obstacle
from kubeling.cluster.settings.layout import MachineLayout

STEP_S = 120.0
"""How long one step may take before the upgrade fails. An upgrade can be repeated."""
POLL_S = 0.1


async def check(layout: MachineLayout, env: Env) -> None:
    """Print which machines may change to this release. Raises ClusterError if this machine may not."""
    found = await (overview.gather if layout.is_server else overview.servers)(layout, env)
    if not found.apis:
        raise ClusterError('no API server answers; see `kctl machines` on a server.')
    if not layout.is_server:  # an agent may read only its own Node
        async with api_client(layout, env) as client:
            found.nodes[layout.machine] = await client.get(NODES, layout.machine)
    rows = [
        (r.machine, 'server' if r.server else 'agent', r.version or '-', verdict)
        for r in found.releases()
        for verdict in ['done' if r.version == __version__ else why_not_now(found, r) or 'possible now']
    ]
    say(aligned([('MACHINE', 'ROLE', 'VERSION', f'CHANGE TO {__version__}'), *rows]))
    for warning in unit_warnings(found, layout, env):
        say(f'! {warning}')
    why = why_not_now(found, Release(layout.machine, __version__, layout.is_server))
    if why:
        raise ClusterError(f'{layout.machine} cannot change to {__version__} now: {why}.')
    if all(r.version != __version__ for r in found.releases()):
        say('The way back from this release is a backup that the running release has made; see `kctl help upgrade`.')
    if layout.machine in found.voting and len(found.membership['voters']) < 3:
        say('With fewer than three servers, the API pauses for some seconds during an upgrade.')


async def move(layout: MachineLayout, requested: RequestedChoice, env: Env, *, check: bool, force: bool) -> None:
    """Check the cluster against another Kubernetes, or move it there. Raises ClusterError."""
    found = await overview.gather(layout, env)
    if not found.apis:
        raise ClusterError('no API server answers; see `kctl machines`.')
    behind = [r for r in found.releases() if r.version not in ('', __version__) and (r.server or not force)]
    if behind and not check:
        raise ClusterError(f'{behind[0].machine} runs Kubeling {behind[0].version}; run `kctl upgrade` there first.')
    await kubernetes_upgrade.run(layout, _answering(found), requested, env, check=check, force=force)


async def preview(layout: MachineLayout, env: Env) -> None:
    """On a server of a cluster that is not at the newest Kubernetes: print what that would deprecate or refuse."""
    served = release.known(layout, env)
    if served is not None and served.release != DEFAULT.release:
        urls = _answering(await overview.servers(layout, env))
        async with contextlib.aclosing(kubernetes_upgrade.Mover(layout, urls, env)) as mover:
            try:
                await mover.check(RequestedChoice(DEFAULT.release))
            except ClusterError as e:  # the question was about Kubeling's release
                say(f'Kubernetes {DEFAULT.release} cannot be checked: {e}')


async def name_broken(layout: MachineLayout, env: Env) -> None:
    """On a server: print the expressions and settings that do not work as they are stored."""
    urls = _answering(await overview.servers(layout, env)) if layout.is_server else []
    if urls:
        async with contextlib.aclosing(kubernetes_upgrade.Mover(layout, urls, env)) as mover:
            await mover.name_broken()


def _answering(found: overview.Overview) -> list[str]:
    return [found.roster.url(found.roster.servers[name]) for name in sorted(found.apis)]


def unit_warnings(found: overview.Overview, layout: MachineLayout, env: Env) -> list[str]:
    """Warn if this machine runs this release, and systemd would start another installation."""
    is_upgraded = any(one.machine == layout.machine and one.version == __version__ for one in found.releases())
    return service.warnings(layout, env) if is_upgraded else []


def why_not_now(found: overview.Overview, machine: Release) -> str:
    why = obstacle(machine._replace(version=__version__), (r for r in found.releases() if r.version))
    if why:
        return why
    if (
        len(found.membership['voters']) > 2
        and machine.machine in found.voting
        and not found.commits_without([machine.machine])
    ):
        return 'another server is down or has a fault, so the store would lose its majority'
    return ''


def upgrade(layout: MachineLayout, env: Env, *, force: bool) -> None:
    """Move this machine to the running release. Raises ClusterError."""
    with exclusive_lock(layout, env, say):
        supervisor = supervisors.of(layout, env).get(supervisors.SUPERVISOR)
        if supervisor is None:
            raise ClusterError('this machine does not run; start it with the new release.')
        if not force:
            asyncio.run(check(layout, env))
        # The unit comes first: the supervisor converts the data even if this command is killed.
        try:
            service.repoint(layout, env)
        except PermissionError:
            say('! The systemd unit starts the previous release until root repeats the `install` command.')
        request = {'command': service.command(layout), 'environment': {'PYTHONPATH': os.environ.get('PYTHONPATH', '')}}
        env.disk.replace(progress_file(layout), supervisors.SUPERVISOR.encode())
        env.disk.replace(request_file(layout), orjson.dumps(request))
        supervisor.send_signal(WAKE)
        step = ''
        deadline = 0.0
        while now := _step(layout, env):
            if now != step:
                say(f'· restarting {now}')
                step = now
                deadline = env.clock.monotonic() + STEP_S
            if not wait_for_exit([supervisor], POLL_S) or env.clock.monotonic() > deadline:
                raise ClusterError(
                    f'{step} did not come back; see {layout.data / "logs"}. '
                    'The previous release may not read the data any more; see `kctl help upgrade#the-way-back`.'
                )
    say(f'✓ {layout.machine} runs {__version__}')


def _step(layout: MachineLayout, env: Env) -> str:
    """The component that is being replaced; empty when the upgrade is complete."""
    try:
        return env.disk.read(progress_file(layout)).decode()
    except FileNotFoundError:
        listed = Roster.load(layout, env).servers.get(layout.machine)
        return 'coordinator-1' if listed and listed.version != __version__ else ''
