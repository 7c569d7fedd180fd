"""The node agent: registers the node, keeps it alive, and runs the pods that are bound to it.

Parts, each a task of one group: node status and lease (`node`), pod workers (`pods.manager`), statuses on their way
to the API (`pods.statuses`), events, informers, the kubelet API (`server`). Ending the agent ends none of its pods.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable, Mapping
from contextlib import closing, suppress
from functools import partial
from typing import TYPE_CHECKING

import structlog

from kclient import kubeconfig
from kclient.api import Client
from kclient.catchup import answer_questions
from kclient.events import EventRecorder, EventType, Pace
from kclient.informer import Informer
from kclient.metrics import RequestMetrics
from kcore import gitignore
from kcore.contracts import catchup
from kcore.contracts.capabilities import ANNOTATION as CAPABILITIES
from kcore.contracts.localvolumes import SIMULATED, STORE
from kcore.env import Env
from kcore.ip import families_of, ip_ranges
from kcore.meta.gvk import PODS
from kcore.process import Ready, Run
from kcore.tasks import BadSetting, first, start, start_detached, start_essential, start_restarting, stop
from knode.agent.handover import Handover
from knode.agent.network import ServiceNetwork
from knode.agent.platform import Platform
from knode.agent.shutdown import phases_of, shut_down
from knode.images.collector import GcPolicy, ImageCollector
from knode.images.handlers import ImageHandlers
from knode.images.settings import open_images
from knode.localvolumes import ownership
from knode.localvolumes.keeper import VolumeKeeper
from knode.logs.directory import LogDirectory
from knode.logs.store.service import LogService
from knode.network.netns.networks import PodNetworks
from knode.network.netns.node import Private
from knode.network.proxy.listeners import Listeners
from knode.network.traced import AnyNetworks, TracedNetwork
from knode.node.addresses import AddressPool
from knode.node.config import NodeConfig
from knode.node.keeper import NodeKeeper, reference
from knode.node.linux import userns
from knode.node.machine import describe, short_hash
from knode.node.release import remember
from knode.pods.checkpoint import Checkpoints
from knode.pods.devices.claims import Claims
from knode.pods.eviction.manager import EvictionManager
from knode.pods.host import Host
from knode.pods.manager import PodManager
from knode.pods.memory_volumes import Memory
from knode.pods.metrics import KubeletMetrics
from knode.pods.objects import ApiObjects
from knode.pods.static.mirrors import Mirrors
from knode.pods.static.source import StaticSource
from knode.pods.stats.collector import Collector
from knode.pods.statuses import Statuses
from knode.pods.watchdog import Watchdog
from knode.pods.workers import Workers
from knode.runtime import delegation
from knode.runtime.capabilities import encoded, table
from knode.runtime.cgroups import Cgroups
from knode.runtime.choice import Choice, choose_for_node
from knode.runtime.process import ProcessDriver
from knode.runtime.registry import DEFAULT, features, make_drivers
from knode.server.access import Access
from knode.server.api import NodeServer
from knode.server.stats import StatsHandlers

if TYPE_CHECKING:
    from knode.agent.join import Credentials  # takes `cryptography` in, which an agent with credentials has no use for
    from knode.pods.csi.volumes import CsiVolumes

log = structlog.get_logger('knode.agent')

HAD_DEVICES = 'had-devices'


async def run(config: NodeConfig, env: Env, ready: Ready) -> None:
    """Serve until cancelled or replaced by a new agent."""
    os.umask(0o022)  # the modes of what containers see must not depend on the shell that started the agent
    gitignore.make_directory(env.disk, config.data_dir)
    if config.expects_images and not config.cgroup_root:
        await delegation.take(env, config.data_dir.absolute())
    choice = await env.disk.offload(_choose_sandbox, config)
    config = config.model_copy(update={'sandbox': choice.kind.value})
    metrics = KubeletMetrics()
    access = kubeconfig.load(config.kubeconfig, env)
    observe = RequestMetrics(metrics.registry).observe
    with closing(Handover(config.data_dir)) as handover:
        if config.take_over:
            handover.take()
        await ownership.settle(config, env, traced=config.is_traced)
        async with Client(access, env, user_agent=f'knode/{config.name}', observe=observe) as client:
            await serve(config, env, client, ready, metrics=metrics, handover=handover, why_traced=choice.refusal)


def _choose_sandbox(config: NodeConfig) -> Choice:
    """The sandbox of an agent with these settings. Blocks. Raises BadSetting."""
    store = config.layer_store if 'registry' in config.image_sources else None
    return choose_for_node(config.sandbox, store, config.machine_programs)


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
    why_traced: str = '',
) -> None:
    """Run the agent with an API client that the caller provides.

    ready: called once the API has the node's status and lease, and the true status of the pods that were running.
    why_traced: the reason why this node has not chosen namespaces.
    """
    data_dir = config.data_dir.absolute()
    env.disk.mkdir(data_dir, 0o700)
    env.disk.mkdir(data_dir / 'pods', 0o700)
    remember(client.release, env.disk, data_dir)
    config = config.model_copy(update={'data_dir': data_dir})
    await Agent(config, env, client, metrics or KubeletMetrics(), handover, why_traced=why_traced).serve(ready)


def _address_pool(config: NodeConfig) -> AddressPool:
    if config.pod_network == 'private':
        return AddressPool(*ip_ranges(config.cluster_cidr))
    return AddressPool(families=families_of(config.cluster_cidr))


def _pod_networks(config: NodeConfig, env: Env, client: Client, pool: AddressPool) -> AnyNetworks | None:
    """The pod networks, shared by a machine's agents with the same API servers; None without a proxy to lead out."""
    if config.proxy_mode == 'none':
        return None
    if config.is_traced:
        return TracedNetwork(config, pool)
    private = None
    if pool.private:
        services = ip_ranges(config.service_cidr)
        private = Private(config.name, lambda: pool.node, pool.private, services, pool.addresses_of)
    return PodNetworks(env, short_hash(min(client.config.servers)), userns.in_use(), private)


def _control_groups(config: NodeConfig, env: Env) -> Cgroups | None:
    if config.cgroup_root:
        return Cgroups.of_machine(env, config.cgroup_root)
    if config.expects_images:
        return Cgroups.of_agent(env, config.data_dir)
    return None


def _this_machine(config: NodeConfig, env: Env, networks: AnyNetworks | None) -> Platform:
    drivers = make_drivers(env, _control_groups(config, env), networks, traced=config.is_traced)
    machine = describe(config, env)
    logs = LogDirectory(config.data_dir / 'log')
    root = None
    driver = drivers[DEFAULT]
    if config.pod_network == 'private' and isinstance(driver, ProcessDriver):
        from knode.runtime.node_root import NodeRoot  # noqa: PLC0415 — only this mode needs it
        from knode.runtime.traced_root import TracedNodeRoot  # noqa: PLC0415

        root_class = TracedNodeRoot if config.is_traced else NodeRoot
        root = root_class(config, env, driver.run_in_root, machine_id=machine.machine_id, logs=logs.root)
    images = open_images(config, env, networks.node if networks else None)
    checkpoints = Checkpoints(env, config.data_dir)
    return Platform(machine, drivers, images, checkpoints, log_directory=logs, node_root=root)


def _csi_volumes(config: NodeConfig, client: Client, platform: Platform) -> CsiVolumes | None:
    if platform.node_root is None:
        return None
    from knode.pods.csi.volumes import CsiVolumes  # noqa: PLC0415 — only the private mode needs it

    return CsiVolumes(config, client, platform.node_root)


class AgentParts:
    """Builds the parts of one node agent, and connects them."""

    def __init__(
        self,
        config: NodeConfig,
        env: Env,
        client: Client,
        metrics: KubeletMetrics,
        handover: Handover | None = None,
        *,
        platform: Platform | None = None,
        why_traced: str = '',
    ) -> None:
        self._why_traced = why_traced
        self._client = client = client.of_component(catchup.component(catchup.NODE, config.name))
        self._config = config
        self._env = env
        self._handover = handover
        self._metrics = metrics
        self._release = client.release
        self._events = events = EventRecorder(
            client, env, 'kubelet', config.name, pace=Pace(config.event_qps, config.event_burst)
        )
        self._pool = pool = _address_pool(config)
        networks = _pod_networks(config, env, client, pool)
        platform = platform or _this_machine(config, env, networks)
        self._drivers = platform.drivers
        self._images = platform.images
        self._keeper = keeper = NodeKeeper(
            config,
            client,
            env,
            pool,
            emit=self._emit,
            details=lambda: {'images': self._images.listed(), **features(self._drivers)},
            machine=platform.machine,
            release=client.release,
        )
        self._volumes = VolumeKeeper(config, client, keeper.add_metadata, platform.node_root)
        self._objects = ApiObjects(client)
        self._statuses = Statuses(client, env, metrics, events)
        self._pods = Informer(client, PODS, field_selector=f'spec.nodeName={config.name}')
        self._pods.on_change(self._statuses.observe)
        self._mirrors = Mirrors(client, env, self._pods, self._statuses, keeper.known_node)
        self._workers = workers = Workers()
        self._network = None
        if config.proxy_mode != 'none':
            self._network = ServiceNetwork(
                config,
                env,
                client,
                keeper=keeper,
                pool=pool,
                services=self._objects.service_informer,
                pods=self._pods,
                registry=metrics.registry,
                networks=networks,
                workers=workers,
                listeners=handover.listeners if handover else Listeners(),
            )
        self._open_housekeeping(platform)
        self._open_pods(platform, networks)

    def _open_housekeeping(self, platform: Platform) -> None:
        """Build the parts that measure the node, free its resources and keep its logs."""
        config = self._config
        env = self._env
        self._collector = Collector(config, env, self._workers.states, platform.read_host)
        self._garbage = ImageCollector(
            env, self._images, GcPolicy.of(config), in_use=self._images_in_use, metrics=self._metrics, warn=self._warn
        )
        self._eviction = EvictionManager(
            config,
            env,
            self._workers.values,
            self._collector,
            metrics=self._metrics,
            set_conditions=self._keeper.set_pressure,
            emit=self._warn,
            free_images=self._garbage.free,
            disk_level=platform.disk_level,
        )
        self._logs = LogService(config, env, self._metrics.registry, self._warn)

    def _open_pods(self, platform: Platform, networks: AnyNetworks | None) -> None:
        """Build the parts that run pods, and the kubelet API."""
        config = self._config
        env = self._env
        client = self._client
        cluster_dns, name_server = self._network.name_server() if self._network else ('', '')
        self._csi = _csi_volumes(config, client, platform)
        claims, self._device_tasks = self._open_devices(client, platform)
        host = Host(
            env,
            config.name,
            self._keeper.address,
            self._drivers,
            self._pool,
            platform.checkpoints,
            self._objects,
            self._mirrors,
            self._events,
            self._images,
            self._keeper.allocatable(),
            self._keeper.known_node,
            metrics=self._metrics,
            sync_frequency_s=config.sync_frequency_s,
            pod_pids=config.pod_pids_limit,
            memory=Memory.open(config.memory_dir, config.data_dir),
            cluster_dns=cluster_dns,
            name_server=name_server,
            pod_dns=config.cluster_dns,
            cluster_domain=config.cluster_domain,
            pod_network=config.pod_network,
            store=self._volumes.store,
            node_network=networks.node if networks else None,
            logs=self._logs.collector,
            root=platform.root,
            machine_programs=config.machine_programs,
            trust_traced_pods=config.trust_traced_pods,
            log_directory=platform.log_directory,
            node_root=platform.node_root,
            csi=self._csi,
            claims=claims,
            release=client.release,
            max_restart_period_s=config.max_container_restart_period_s,
        )
        self._manager = PodManager(
            host,
            self._pods,
            self._statuses,
            self._mirrors,
            workers=self._workers,
            refusal=self._eviction.verdict,
            shows_components=config.components_dir is not None,
        )
        stats = StatsHandlers(config, env, self._workers, self._collector, host)
        self._server = NodeServer(
            config,
            env,
            self._workers,
            stats,
            Access(config, env, client),
            node=host.node_network,
            release=client.release,
        )

    def _emit(self, level: EventType, reason: str, text: str) -> None:
        self._events.event(reference(self._config.name), level, reason, text)

    def _warn(self, reason: str, text: str) -> None:
        self._emit('Warning', reason, text)

    def _open_devices(
        self, client: Client, platform: Platform
    ) -> tuple[Claims, dict[str, Callable[[], Awaitable[object]]]]:
        """The pods' claims, and the tasks of a node that has devices or may have slices left. Raises BadSetting."""
        config = self._config
        disk = self._env.disk
        claims = Claims(self._workers.states, self._csi.plugins if self._csi else None)
        if not (config.devices or disk.exists(config.data_dir / HAD_DEVICES)):
            return claims, {}
        from knode.agent.devices import DeclaredDevices  # noqa: PLC0415 — few agents have them

        devices = DeclaredDevices(
            config,
            client,
            node=self._keeper.informer,
            claims=claims,
            workers=self._workers,
            warn=self._warn,
            has_files=platform.root is None,
        )
        disk.replace(config.data_dir / HAD_DEVICES, b'')
        return claims, devices.tasks()

    def _images_in_use(self) -> set[str] | None:
        return self._manager.images_in_use()


class Agent(AgentParts):
    """Runs the parts of one node agent."""

    async def serve(self, ready: Callable[[], None]) -> None:
        try:
            await self._run_pods(ready)
            if self._handover is not None:
                await self._handover.give()
            if self._network is not None:
                await self._network.drain()
        finally:
            if self._network is not None:
                await self._network.close()

    async def _run_pods(self, ready: Callable[[], None]) -> None:
        """Run the pods until a new agent asks to take over."""
        config = self._config
        keeper = self._keeper
        server = self._server
        try:
            for driver in self._drivers.values():
                await driver.prepare()
            why = self._drivers[DEFAULT].capabilities.refusals.get('network')
            if config.pod_network == 'private' and why:
                raise BadSetting(f'--pod-network private needs network namespaces and packet rules, but {why}')
            await self._images.prepare(self._drivers[DEFAULT].capabilities.refusals.get('images', ''))
            can = self._drivers[DEFAULT].capabilities
            private = config.pod_network == 'private'
            rows = table(can, self._images.refusal, self._env.disk, private=private, why_traced=self._why_traced)
            keeper.annotations[CAPABILITIES] = encoded(rows)
            images = ImageHandlers(self._images, self._images_in_use).routes() if self._images.registry else ()
            await server.start(*images, *self._logs.routes, *self._volumes.routes)
            keeper.port = server.port
            log.info('agent serves', node=config.name, address=keeper.address, port=server.port)
            if self._network is not None:
                self._network.start()
            working = start_detached('agent', self._work(ready))
            try:
                await first(asyncio.wait({working}), *([self._handover.requested()] if self._handover else []))
            except asyncio.CancelledError:
                phases = phases_of(config)
                if phases:
                    await self._shut_down(phases)
                raise
            finally:
                await stop(working)
        finally:
            await self._images.close()
            await server.close()
            await self._logs.collector.close()
            for driver in self._drivers.values():
                await driver.close()

    async def _shut_down(self, phases: Mapping[int, float]) -> None:
        self._metrics.shutdown_began(self._env.clock.wall().timestamp())
        await shut_down(self._keeper, self._manager, phases)
        self._metrics.shutdown_ended(self._env.clock.wall().timestamp())

    async def _work(self, ready: Callable[[], None]) -> None:
        async with asyncio.TaskGroup() as group:
            for name, task in self._tasks().items():
                start_restarting(group, name, task, self._env)
            start_essential(group, 'pods', self._manager.run())
            start(group, 'ready', self._known(ready))

    def _tasks(self) -> dict[str, Callable[[], Awaitable[object]]]:
        """The agent's permanent tasks, each of which is restarted when it fails."""
        tasks: dict[str, Callable[[], Awaitable[object]]] = {
            'watch node': self._keeper.informer.run,
            'node status': partial(self._under_true_gates, self._keeper.run_status),
            'node lease': self._keeper.run_lease,
            'watch services': self._objects.service_informer.run,
            'watch pods': partial(self._under_true_gates, self._watch_pods),
            'watch mounted objects': self._objects.watches.run,
            'statuses': self._statuses.run,
            'progress': partial(answer_questions, self._client),
            'events': self._events.run,
            'stats': self._collector.run,
            'eviction': self._eviction.run,
            'image garbage': self._garbage.run,
            'memory limits': Watchdog(self._env, self._workers.states).run,
            'mirror pods': self._mirrors.run,
            **self._logs.tasks,
            **self._device_tasks,
        }
        if self._config.labels.get(STORE) != SIMULATED:
            with suppress(OSError):  # the task tries again and reports the error
                self._volumes.open()  # now, so that the node registers with the label of its store
            tasks['volumes'] = self._volumes.run
        if self._network is not None:
            tasks |= self._network.tasks()
        folder = self._config.components_dir
        if folder is not None:
            from knode.pods.static.components import ComponentPods  # noqa: PLC0415 — few agents have them

            components = ComponentPods(self._env, folder, self._config.name, self._keeper.address, self._mirrors)
            components.follow(self._pods)
            self._server.find_component = components.find
            tasks['component pods'] = components.run
        if self._csi is not None:
            tasks |= {'csi plugins': self._csi.plugins.run, 'csi volumes': self._csi.run}
        path = self._config.pod_manifest_path
        if path is None:
            self._manager.static.set(())
        else:
            source = StaticSource(
                self._env,
                path.absolute(),
                self._config.name,
                self._manager.static.set,
                self._warn,
                release=self._release,
            )
            tasks['static pods'] = source.run
        return tasks

    async def _watch_pods(self) -> None:
        """Watch the node's pods, once its podCIDR is known or its Node has been read.

        A restored node remembers none.
        """
        if not self._pool.cidr:
            await self._keeper.informer.synced()
        await self._pods.run()

    async def _under_true_gates(self, run: Callable[[], Awaitable[object]]) -> None:
        """Start a task once the first watch has told the cluster's gates."""
        await self._release.known.wait()
        await run()

    async def _known(self, ready: Callable[[], None]) -> None:
        await self._keeper.registered.wait()
        await self._keeper.leased.wait()
        await self._manager.adopted()
        if self._handover is not None and self._config.take_over:
            if self._network is not None:
                await self._network.serving()
            self._handover.release()
        log.info('node is known to the API', node=self._config.name)
        ready()
