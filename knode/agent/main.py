"""The node agent of a real machine: builds its `Platform`, and runs `knode.agent.core` on it."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING

import structlog

import knode.agent.network  # noqa: F401 — the agents that a supervisor forks then share its 3 MB
from kclient import kubeconfig
from kclient.api import Client
from kclient.metrics import RequestMetrics
from kcore import gitignore, tasks
from kcore.contracts.programs import programs_refusal
from kcore.env import Env
from kcore.ip import ip_ranges
from kcore.process import Ready, Run
from kcore.tasks import start_detached, start_restarting
from knode import migrations
from knode.agent.core import Agent
from knode.agent.handover import Handover
from knode.agent.names import relay_address
from knode.agent.platform import Platform, address_pool
from knode.images.handlers import ImageHandlers
from knode.images.settings import open_images
from knode.localvolumes import ownership
from knode.logs.directory import LogDirectory
from knode.network.netns.networks import PodNetworks
from knode.network.netns.node import PrivateNetworkSettings
from knode.network.traced import AnyNetworks, TracedNetwork
from knode.node.addresses import AddressPool
from knode.node.config import NodeConfig
from knode.node.linux import inheritance, userns
from knode.node.linux.loopback import AddressMap
from knode.node.machine import describe_machine
from knode.node.naming import pod_networks_name
from knode.node.release import persist_gates
from knode.pods import helpers
from knode.pods.checkpoint import Checkpoints
from knode.pods.metrics import KubeletMetrics
from knode.pods.stats.network import addresses_with_sockets
from knode.runtime import delegation
from knode.runtime.cgroups import Cgroups
from knode.runtime.choice import SandboxChoice, choose_sandbox
from knode.runtime.driver import DEFAULT_DRIVER
from knode.runtime.process import ProcessDriver
from knode.runtime.registry import make_drivers
from knode.runtime.shim.refusal import ImageRefusal

if TYPE_CHECKING:
    from knode.agent.join import Credentials  # takes `cryptography` in, which an agent with credentials has no use for

log = structlog.get_logger('knode.agent')

TRIAL_END_S = 3.0
"""How long an interrupted agent waits for its trial of the sandbox."""


async def run(config: NodeConfig, env: Env, ready: Ready) -> None:
    """Serve until cancelled or replaced by a new agent."""
    os.umask(0o022)  # the modes of what containers see must not depend on the shell that started the agent
    gitignore.make_directory(env.disk, config.data_dir)
    migrations.drop_inherited(config.data_dir)
    inheritance.pass_nothing_on(config.data_dir)
    if config.expects_images and not config.cgroup_root:
        await delegation.take(env, config.data_dir.absolute())
    choice = await _choose_sandbox(config, env)
    config = config.model_copy(update={'sandbox': choice.kind.value})
    metrics = KubeletMetrics()
    access = kubeconfig.load(config.kubeconfig, env)
    observe = RequestMetrics(metrics.registry).observe
    with closing(Handover(config.data_dir)) as handover:
        if config.take_over:
            handover.take()
        await ownership.settle(config, env, traced=config.is_traced, unrecorded=migrations.unrecorded_user_ids(config))
        await migrations.add_checksums(config, env, userns.in_use())
        async with Client(access, env, user_agent=f'knode/{config.name}', observe=observe) as client:
            await serve(config, env, client, ready, metrics=metrics, handover=handover, why_traced=choice.refusal)


async def _choose_sandbox(config: NodeConfig, env: Env) -> SandboxChoice:
    """The sandbox of an agent with these settings. Raises BadSetting."""
    store = config.layer_store  # a node without registries needs it too, for loaded and built images
    trial = start_detached('trial', env.disk.offload(choose_sandbox, config.sandbox, store))
    try:
        return await tasks.shielded(trial)
    except asyncio.CancelledError:
        # The trial needs a moment to remove its files and processes. If it hangs, it is killed when the agent exits.
        await asyncio.wait([trial], timeout=TRIAL_END_S)
        raise


def joined(credentials: Credentials) -> Run[NodeConfig]:
    """A function that runs the agent, and meanwhile renews the credentials of its joined node."""

    async def both(config: NodeConfig, env: Env, ready: Ready) -> None:
        async with asyncio.TaskGroup() as group:
            keeping = start_restarting(group, 'credentials', credentials.keep, env)
            await run(config, env, ready)
            keeping.cancel()

    return both


async def serve(
    config: NodeConfig,
    env: Env,
    client: Client,
    ready: Callable[[], None],
    *,
    metrics: KubeletMetrics | None = None,
    handover: Handover | None = None,
    why_traced: ImageRefusal | None = None,
) -> None:
    """Run the agent with an API client that the caller provides.

    ready: called once the API has the node's status and lease, and the true status of the pods that were running.
    why_traced: the reason why this node has not chosen namespaces.
    """
    data_dir = config.data_dir.absolute()
    env.disk.mkdir(data_dir, 0o700)
    env.disk.mkdir(data_dir / 'pods', 0o700)
    client.release.assumed_gates = config.feature_gates
    persist_gates(client.release, env.disk, data_dir)
    config = config.model_copy(update={'data_dir': data_dir})
    platform = _this_machine(config, env, client)
    agent = Agent(config, env, client, metrics or KubeletMetrics(), handover, platform=platform, why_traced=why_traced)
    await agent.serve(ready)


def _pod_networks(config: NodeConfig, env: Env, client: Client, pool: AddressPool) -> AnyNetworks | None:
    """The pod networks, shared by a machine's agents with the same API servers; None without a proxy to lead out."""
    if config.proxy_mode == 'none':
        return None
    if config.is_traced:
        return TracedNetwork(config, pool)
    private = None
    if pool.private:
        services = ip_ranges(config.service_cidr)
        private = PrivateNetworkSettings(config.name, lambda: pool.node, pool.private, services, pool.addresses_of)
    return PodNetworks(env, pod_networks_name(client.config.servers), userns.in_use(), private)


def _control_groups(config: NodeConfig, env: Env) -> Cgroups | None:
    if config.cgroup_root:
        return Cgroups.of_machine(env, config.cgroup_root)
    if config.expects_images:
        return Cgroups.of_agent(env, config.data_dir)
    return None


def _postpone_used_addresses(pool: AddressPool, address_map: AddressMap) -> None:
    """Keep new pods from the sockets that the pods of an earlier agent, or of an earlier cluster, have left.

    A pod without a network namespace leaves its connections on the machine. In TIME_WAIT, they keep their ports for a
    minute.
    """
    try:
        pool.postpone(map(address_map.pod_at, addresses_with_sockets()))
    except PermissionError as error:
        log.warning('new pods may get addresses whose ports are still in use', err=str(error))


def _this_machine(config: NodeConfig, env: Env, client: Client) -> Platform:
    pool = address_pool(config)
    networks = _pod_networks(config, env, client, pool)
    address_map = networks.map if isinstance(networks, TracedNetwork) else AddressMap()
    _postpone_used_addresses(pool, address_map)
    drivers = make_drivers(env, _control_groups(config, env), networks, traced=config.is_traced)
    machine = describe_machine(config, env)
    logs = LogDirectory(config.data_dir / 'log')
    root = None
    driver = drivers[DEFAULT_DRIVER]
    if config.pod_network == 'private' and isinstance(driver, ProcessDriver):
        from knode.runtime.node_root import NodeRoot  # noqa: PLC0415 — only this mode needs it
        from knode.runtime.traced_root import TracedNodeRoot  # noqa: PLC0415

        root_class = TracedNodeRoot if config.is_traced else NodeRoot
        root = root_class(
            config,
            env,
            driver.run_in_root,
            machine_id=machine.machine_id,
            logs=logs.root,
            name_server=relay_address(config),
        )
    images = open_images(config, env, networks.node if networks else None)
    venv_refusal = programs_refusal('node', config.machine_programs_remedy) if config.programs == 'refuse' else ''
    return Platform(
        machine,
        drivers,
        images,
        Checkpoints(env, config.data_dir),
        pool,
        log_directory=logs,
        node_root=root,
        networks=networks,
        address_map=address_map,
        image_routes=lambda in_use: ImageHandlers(images, in_use, venv_refusal).routes(),
        tasks={'helpers of pods': partial(helpers.watch, config.data_dir, env)},
    )
