"""Make a directory the only server of a cluster: a new one, a recovered one, or one that was a local cluster.

The store gets a new directory, and the layout is saved last. Until then the earlier state is intact.

Irreversible: the keys of a failed join are deleted only without a `cluster.json`, and without remains of a cluster.
"""

import asyncio
import contextlib
import shutil
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import orjson

from kapi.storage.compression import compressed, expanded
from kcore import presence
from kcore.env import Env
from kcore.meta.objects import Obj, get_path, name_of
from kcore.tasks import start
from knode.images.door.directories import remove_tree
from knode.localvolumes.store import VolumeStore
from kstore import server as store_server
from kstore.client import StoreClient
from kstore.config import StoreConfig
from kstore.ops import backup
from kubeling.cluster import holdings
from kubeling.cluster.directory import intact
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle.preparation import check_ports, check_storage, has_own_store
from kubeling.cluster.machines import identity, recovery, retirement, split
from kubeling.cluster.machines.greeting import say
from kubeling.cluster.machines.keys import SharedKeys
from kubeling.cluster.machines.members import store_client
from kubeling.cluster.machines.plan import ServerPlan, entry
from kubeling.cluster.machines.roster import FILE as ROSTER_FILE
from kubeling.cluster.machines.roster import Roster
from kubeling.cluster.machines.settings import new_machine, own_addresses
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.reports.waiting import STORE_START_S
from kubeling.cluster.settings import network
from kubeling.cluster.settings.components import all_components
from kubeling.cluster.settings.layout import Layout, MachineLayout, host_and_port
from kubeling.cluster.settings.overrides import Overrides, machine_defaults, override

REVISION_BUMP = 1_000_000_000
"""The amount by which a restore or recovery raises the store's revision.

It keeps resource versions from going backwards, and makes watching clients list again.
"""


def new_cluster(data: Path, given: Overrides, env: Env) -> MachineLayout:
    base = Layout(data, machine_defaults()).changed(given.where(lambda setting: setting.fixed))
    base = network.chosen(base, network.with_default(given, machine_defaults()))
    layout = new_machine(base, given, env, server=True)
    layout = layout.changed(override(name=layout.machine))
    check_storage(layout, env, new=True)
    if env.disk.exists(data / ROSTER_FILE) and env.disk.exists(layout.pki):
        remove_tree(layout.pki)  # a failed join has left the keys of another cluster
    ClusterPlan(layout, env).prepare()
    begin_epoch(layout, env)
    layout.save(env)
    return layout


def begin_epoch(layout: MachineLayout, env: Env, before: Roster | None = None) -> None:
    """Save a roster with this server alone. It supersedes all earlier ones."""
    keys = SharedKeys.read(layout.pki, env).as_new_generation()
    keys.install(layout.pki, env)
    Roster(
        origin=before.cluster_id if before else env.new_uid(),
        epoch=max(int(env.clock.wall().timestamp()), before.epoch + 1 if before else 0),
        name=layout.context.removeprefix('kubeling-'),
        port_base=layout.port_base,
        authority=keys.files['ca.crt'],
        keys=keys.generation,
        machine_programs=layout.settings.machine_programs,
        **{name: getattr(layout.settings, name) for name in network.NAMES},
        servers={layout.machine: entry(layout)},
        removed=before.removed if before else [],
    ).save(layout, env)
    env.disk.remove(layout.data / retirement.FILE)
    split.save(layout, env, ())


async def recover(old: MachineLayout, given: Overrides, env: Env) -> MachineLayout:
    """Continue alone, with everything that this server's store member has. Raises ClusterError."""
    if not old.settings.stores:
        raise ClusterError('this server uses an external store; recover that with its own tools.')
    intact.require_majority(old, env)
    try:
        roster = Roster.load(old, env)
    except ClusterError:
        roster = None
        say(f'! Without {ROSTER_FILE}, this server cannot ask whether other servers still work.')
    else:
        await _check_original(old, env)
        await recovery.check_others(old, env, moves=given.values.address not in ('', old.ip))
    layout = new_machine(old, override(address=old.ip) | given, env, server=True)
    shutil.copytree(old.store_data(1), layout.store_data(1), ignore=shutil.ignore_patterns('wal.before-recover'))
    address = host_and_port(layout.address('store', 1))
    await backup.recover(layout.store_data(1), layout.member(1), address, env, bump=REVISION_BUMP)
    begin_epoch(layout, env, roster)
    layout.save(env)
    return layout


async def _check_original(old: MachineLayout, env: Env) -> None:
    """Refuse to recover a copy of a server that runs. The way to move a server would remove the original."""
    if old.ip not in own_addresses() and await identity.answers_at_old_address(old, env):
        identity.require_original(old, identity.Signs(has_new_address=True, runs_elsewhere=True), env, moved=False)


async def take_over(old: Layout, given: Overrides, env: Env) -> MachineLayout:
    """Merge the store members of a stopped local cluster into one, and its nodes too. Raises ClusterError."""
    if old.settings.storage:
        raise ClusterError(f'{old.data} uses etcd; run `kctl store move --to builtin` first, and move back afterwards.')
    if given.values.storage:
        raise has_own_store(old)
    intact.require_majority(old, env)
    check_ports(old, (c for c in all_components(old) if c.role == 'store'))
    layout = new_machine(old, override(machine=old.node_name(1)) | given, env, server=True)
    snapshot = old.data / 'run' / 'take-over.snapshot'
    env.disk.mkdir(snapshot.parent)
    env.disk.remove(snapshot)
    async with running_store(old, ClusterPlan(old, env), env) as store:
        await backup.save(store.snapshot(), snapshot, env)
    await backup.restore(snapshot, layout.store_data(1), layout.members, env)
    env.disk.remove(snapshot)
    begin_epoch(layout, env)
    async with running_store(layout, ServerPlan(layout, env), env) as store:
        await _record_holders(store, old)
        await _merge_nodes(store, holdings.folders_of(old).keys() - {layout.machine}, layout.machine)
    for n in range(2, old.settings.nodes + 1):
        for file in env.disk.listdir(old.manifests(n)):
            if not file.startswith('.') and presence.is_file(old.manifests(n) / file):  # agents ignore the others
                shutil.copy(old.manifests(n) / file, layout.manifests(1) / f'{old.node_name(n)}-{file}')
    layout.save(env)
    return layout


@contextlib.asynccontextmanager
async def running_store(layout: Layout, plan: ClusterPlan, env: Env) -> AsyncIterator[StoreClient]:
    """Run a layout's store members in this process."""
    members = [c for c in plan.components() if c.role == 'store']
    async with asyncio.TaskGroup() as group:
        configs = (StoreConfig.load(c.flags, prog=c.name) for c in members)
        tasks = [start(group, 'store', store_server.run(config, env, lambda: None)) for config in configs]
        async with store_client(
            layout, (layout.address('store', c.number) for c in members), env, STORE_START_S
        ) as store:
            await store.revision()
            yield store
        for task in tasks:
            task.cancel()


async def _stored(store: StoreClient, plural: str) -> dict[bytes, Obj]:
    found = await store.range(f'/registry/{plural}/'.encode(), f'/registry/{plural}0'.encode())
    return {kv.key: orjson.loads(expanded(kv.value)) for kv in found.kvs}


async def _record_holders(store: StoreClient, old: Layout) -> None:
    """Record which folder has each hand-made volume, while its node affinity still tells. The files stay there."""
    own = VolumeStore(old.volumes).id()
    volumes = await _stored(store, 'persistentvolumes')
    nodes = await _stored(store, 'nodes')
    pods = await _stored(store, 'pods')
    held = holdings.Holdings(own, own, holdings.folders_of(old), [old.settings], old.data)
    recorded = held.follow([*volumes.values()], nodes.values(), pods.values())
    for key, volume in volumes.items():
        if name_of(volume) in recorded:
            await store.put(key, compressed(orjson.dumps(volume)))


async def _merge_nodes(store: StoreClient, gone: set[str], name: str) -> None:
    """Move pods and local volumes to the node that remains. The API would refuse: these fields are immutable."""

    def renamed(value: Any) -> Any:
        if isinstance(value, dict):
            return {key: renamed(item) for key, item in value.items()}
        if isinstance(value, list):
            return [renamed(item) for item in value]
        return name if value in gone else value

    for plural, field in (('pods', 'nodeName'), ('persistentvolumes', 'nodeAffinity')):
        for key, obj in (await _stored(store, plural)).items():
            before = get_path(obj, f'spec.{field}')
            after = renamed(before)
            if after != before:
                obj['spec'][field] = after
                await store.put(key, compressed(orjson.dumps(obj)))
    for node in gone:
        await store.delete(f'/registry/nodes/{node}'.encode())
