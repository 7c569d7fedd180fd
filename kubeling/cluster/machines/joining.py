"""Turn a directory into a further machine of a cluster. The layout is saved last, so a failed join can be repeated."""

from kclient.api import Client
from kclient.errors import Forbidden, NotFound
from kcore import __version__
from kcore.contracts.localvolumes import store_of_node
from kcore.contracts.private import machine_address
from kcore.env import Env
from kcore.meta.gvk import NODES, SECRETS
from knode.agent.discovery import DiscoveredCluster
from knode.localvolumes.store import AGENTS_FOLDER, VolumeStore
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle.preparation import check_storage
from kubeling.cluster.machines import keys, members, registry, retirement, split
from kubeling.cluster.machines.duties import GENERATION_FILE
from kubeling.cluster.machines.plan import credentials
from kubeling.cluster.machines.roster import Roster, verified
from kubeling.cluster.machines.sealing import Unreadable
from kubeling.cluster.machines.settings import new_machine
from kubeling.cluster.machines.versions import Release, obstacle
from kubeling.cluster.settings import network
from kubeling.cluster.settings.layout import Layout, MachineLayout
from kubeling.cluster.settings.overrides import Overrides, override

NEW_TOKEN = '`kctl token create --role server` on a server prints a new one'  # noqa: S105 — a hint


async def join(base: Layout, given: Overrides, found: DiscoveredCluster, env: Env, *, server: bool) -> MachineLayout:
    """Join this machine to a cluster. Raises ClusterError, JoinError, ClientError."""
    roster = verified(found.data, found.authority.decode())
    if roster is None:
        raise ClusterError('that cluster was not started by `kctl server`, so no server can join it.')
    base = base.changed(roster.settings)
    have = network.conflict(base, given)
    if have:
        raise ClusterError(f'that cluster has {have}; join it without the option.')
    if 'machine_programs' in given and given.values.machine_programs != roster.machine_programs:
        raise ClusterError(
            f'that cluster has --machine-programs {roster.machine_programs}; join it without the option.'
        )
    async with Client(found.access, env, user_agent='kctl/join') as client:
        shared = await _shared_keys(client, found, roster) if server else None
        if shared is not None:
            if bool(shared.storage) == any(other.member for other in roster.servers.values()):
                raise ClusterError(f'the store has moved since this token was made; {NEW_TOKEN}.')
            if given.values.storage and not shared.storage:
                raise ClusterError('that cluster has its own store; join it without --storage.')
            if shared.storage and not given.values.storage:
                given |= override(storage=shared.storage)
        layout = new_machine(base, given, env, server=server, peer=roster.api(next(iter(roster.servers.values()))))
        check_version(layout, roster)
        registry.require_only(layout, roster)
        await _check_name(client, layout, roster)
        await _check_volumes(client, layout)
    check_storage(layout, env, new=False)
    if isinstance(base, MachineLayout) and base.is_server and not retirement.reason(base, env):
        retirement.record(base, env, 'this server has begun to join again')  # its store must not start with new keys
    roster.save(layout, env)
    if shared is None:
        await credentials(layout, env).request(found)
        env.disk.replace(layout.pki / GENERATION_FILE, roster.keys.encode())
    else:
        shared.install(layout.pki, env)
        if layout.settings.stores:
            layout = await members.enrol(layout, env)
    layout.save(env)
    env.disk.remove(layout.data / retirement.FILE)
    split.save(layout, env, ())
    return layout


def check_version(layout: MachineLayout, roster: Roster) -> None:
    servers = (Release(name, server.version, True) for name, server in roster.servers.items())
    why = obstacle(Release(layout.machine, __version__, layout.is_server), servers)
    if why:
        raise ClusterError(f'{why}.')


async def _shared_keys(client: Client, found: DiscoveredCluster, roster: Roster) -> keys.SharedKeys:
    token = found.token
    if not token.key:
        raise ClusterError(f'this token is for agents only; {NEW_TOKEN}.')
    try:
        secret = await client.get(SECRETS, keys.secret_name(token.id), keys.NAMESPACE)
        shared = keys.SharedKeys.from_secret(secret, token.key)
    except (Forbidden, NotFound, Unreadable) as e:
        raise ClusterError(f"the last part of this token does not unlock the cluster's keys; {NEW_TOKEN}.") from e
    if shared.generation != roster.keys:
        raise ClusterError(f"the cluster's keys were rotated after this token was created; {NEW_TOKEN}.")
    return shared


async def _check_name(client: Client, layout: MachineLayout, roster: Roster) -> None:
    """Refuse a name that is taken. A Node of this name and address is an earlier installation on this machine."""
    for name, server in roster.servers.items():
        if server.ip == layout.ip:
            raise ClusterError(f'{layout.ip} belongs to the server {name}; `kctl machines remove {name}` frees it.')
    name = layout.machine
    try:
        address = roster.servers[name].ip if name in roster.servers else machine_address(await client.get(NODES, name))
    except NotFound:
        return
    if address != layout.ip:
        raise ClusterError(
            f'the name {name} is taken by the machine at {address}; '
            f'give another --name, or run `kctl machines remove {name}` on a server.'
        )


async def _check_volumes(client: Client, layout: MachineLayout) -> None:
    """Refuse a copy of another machine's volume store. Its id would bring that machine's pods to outdated data."""
    store = VolumeStore(layout.volumes)
    for name in client.env.disk.listdir(store.root / AGENTS_FOLDER):
        try:
            node = await client.get(NODES, name)
        except NotFound:
            continue
        if name != layout.machine and store_of_node(node) == store.id() and machine_address(node) != layout.ip:
            raise ClusterError(
                f'{store.root} has the volumes of the machine {name}. If this is a clone, move that directory away. '
                f'If it is {name} itself, run `kctl machines remove {name} --force` on a server first. '
                f'If both machines mount that directory, delete the link {AGENTS_FOLDER}/{name} in it.'
            )
