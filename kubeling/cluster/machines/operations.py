"""The form of `kubeling.cluster.lifecycle.operations.ClusterOperations` for one machine of a cluster of several."""

import asyncio
from dataclasses import dataclass
from typing import Any

from kcore.columns import aligned
from kcore.env import Env
from kcore.features.choice import RequestedChoice
from kubeling.cluster.directory import hints, supervisors
from kubeling.cluster.directory.lock import exclusive_lock
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle.repair import CATCH_UP_TIMEOUT_S, restart
from kubeling.cluster.machines import members, narrator, overview, report, rotation, upgrade
from kubeling.cluster.machines.plan import api_client, plan_of, require_server
from kubeling.cluster.machines.roster import change
from kubeling.cluster.reports import roles, status
from kubeling.cluster.settings.components import all_components
from kubeling.cluster.settings.layout import MachineLayout


@dataclass(frozen=True, slots=True)
class MachineOperations:
    layout: MachineLayout
    env: Env

    def show_status(self) -> None:
        asyncio.run(_show(self.layout, self.env))

    def snapshot(self) -> dict[str, Any]:
        raise ClusterError('a machine of several has no status as JSON; run `kctl machines -o json` on a server.')

    def kill(self, who: str, signal: str) -> str:
        return asyncio.run(_kill(self.layout, who, signal, self.env))

    def replace_member(self, who: str) -> str:
        return asyncio.run(_replace_member(self.layout, who, self.env))

    def rotate(self, *, authorities: bool, forget_old: bool) -> None:
        require_server(self.layout)
        asyncio.run(rotation.rotate(self.layout, self.env, authorities=authorities, forget_old=forget_old))

    def upgrade(self, requested: RequestedChoice, *, check: bool, force: bool) -> None:
        if requested:
            require_server(self.layout)
            asyncio.run(upgrade.move(self.layout, requested, self.env, check=check, force=force))
        elif check:
            asyncio.run(upgrade.check(self.layout, self.env))
            asyncio.run(upgrade.preview(self.layout, self.env))
            asyncio.run(upgrade.name_broken(self.layout, self.env))
        else:
            if not force:  # first, because a broken policy may hold up the restart
                asyncio.run(upgrade.name_broken(self.layout, self.env))
            upgrade.upgrade(self.layout, self.env, force=force)

    def personal_kubeconfig(self, user: str) -> bytes:
        require_server(self.layout)
        return plan_of(self.layout, self.env).personal_kubeconfig(user)


async def _show(layout: MachineLayout, env: Env) -> None:
    print(aligned([status.COLUMNS, *(status.row(layout, component, env) for component in all_components(layout))]))
    status.show_helpers(layout, env)
    if supervisors.of(layout, env):
        await status.show_health(narrator.parts(layout, env), layout, env)
    status.show_damage(layout, env)
    status.show_release(layout, env)
    status.show_gaps(layout, env)
    print(f'\nThese are the components of {layout.machine}; their logs are in {layout.data / "logs"}')
    if not supervisors.of(layout, env):
        print(f'They are stopped; `{hints.start(layout)}` starts them.')
    elif layout.is_server:
        for table in await status.capabilities(layout, env):
            print(f'\n{table}')
        print()
        await report.show(layout, env)
        await status.show_etcd(layout, env)


async def _kill(layout: MachineLayout, who: str, signal: str, env: Env) -> str:
    """Signal a leader, a component of this machine, or SERVER/COMPONENT. Raises ClusterError."""
    machine, component = await _target(layout, who, env)
    if machine == layout.machine:
        return f'{machine}/{await status.kill_component(layout, component, signal, env)}'
    require_server(layout)
    number = status.signal_named(signal)
    found = await overview.servers(layout, env)
    names = [c.name for c in all_components(layout)]
    if component not in names:
        raise ClusterError(f'there is no component {component}; a server has {", ".join(names)}.')
    if machine not in {*found.apis, *found.stores}:
        raise ClusterError(f'{machine} is not a running server; run this command on that machine.')
    async with api_client(layout, env) as client:
        await change(client, layout, lambda roster: roster.signals.update({machine: (component, signal)}))
    return f'{machine}/{component} gets {number.name}'


async def _target(layout: MachineLayout, who: str, env: Env) -> tuple[str, str]:
    if who != 'store-leader' and who not in roles.LEASE_OF:
        machine, _, component = who.rpartition('/')
        return machine or layout.machine, component
    require_server(layout)
    if who == 'store-leader':
        leader = (await overview.servers(layout, env)).leader
        component = 'store-1'
    else:
        leader = await roles.lease_holder(layout, roles.LEASE_OF[who], env)
        component = 'manager-1'
    if leader is None:
        raise ClusterError(f'there is no {who} at the moment.')
    return leader, component


async def _replace_member(layout: MachineLayout, who: str, env: Env) -> str:
    """Replace this machine's damaged store member. Raises ClusterError."""
    if who not in ('store-1', layout.machine) or not layout.settings.stores:
        raise ClusterError('run `kctl cluster replace store-1` on the server whose store member is damaged.')
    if not supervisors.of(layout, env):
        raise ClusterError('this server does not run; start it first with `kctl server`.')
    with exclusive_lock(layout, env):
        new = await members.enrol(layout, env)
    for component in ('store-1', 'coordinator-1'):
        restart(layout, component, env)
    if (await overview.settled(new, env, CATCH_UP_TIMEOUT_S)).settled(new):
        return f'store-1 is member {new.member(1)} now. Its earlier data are kept in {layout.store_data(1)}.'
    raise ClusterError(f'store-1 did not catch up in time; see {layout.log("store-1")}.')
