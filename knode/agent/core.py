"""The node agent: registers the node, keeps it alive, and runs the pods that are bound to it.

Parts, each a task of one group: node status and lease (`node`), pod workers (`pods.manager`), statuses on their way
to the API (`pods.statuses`), events, informers, the kubelet API (`server`). Ending the agent ends none of its pods.

What only a real machine needs comes with the `Platform`, so that a simulated node does not import it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

import structlog

from kclient.api import Client
from kclient.catchup import answer_questions
from kclient.events import EventRecorder, EventType, Pace
from kclient.informer import Informer
from kcore.bad_setting import BadSetting
from kcore.contracts import catchup
from kcore.contracts.capabilities import CAPABILITIES_ANNOTATION
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.localvolumes import SIMULATED_STORE, STORE_KEY
from kcore.contracts.pace import KUBERNETES_PACE
from kcore.env import Env
from kcore.meta.gvk import PODS
from kcore.tasks import first, start, start_detached, start_essential, start_restarting, stop
from knode.agent.platform import Platform
from knode.agent.shutdown import phases_of, shut_down
from knode.images.collector import GcPolicy, ImageCollector
from knode.localvolumes.keeper import VolumeKeeper
from knode.logs.store.service import LogService
from knode.node.config import NodeConfig
from knode.node.keeper import NodeKeeper
from knode.pods.devices.claims import Claims
from knode.pods.eviction.manager import EvictionManager
from knode.pods.host import NodeServices
from knode.pods.manager import PodManager
from knode.pods.memory_volumes import MemoryVolumes
from knode.pods.metrics import KubeletMetrics
from knode.pods.objects import ApiObjects
from knode.pods.static.mirrors import Mirrors
from knode.pods.static.source import StaticSource
from knode.pods.stats.collector import StatsCollector
from knode.pods.statuses import StatusQueue
from knode.pods.volumes.view import VolumeView
from knode.pods.watchdog import MemoryWatchdog
from knode.pods.workers import Workers
from knode.runtime.capabilities import capability_rows, encode_rows, node_warnings
from knode.runtime.driver import DEFAULT_DRIVER, runtime_features
from knode.runtime.shim.refusal import ImageRefusal
from knode.server.access import AccessControl
from knode.server.api import NodeServer
from knode.server.stats import StatsHandlers

if TYPE_CHECKING:
    from knode.agent.handover import Handover
    from knode.localvolumes.holding import Holders
    from knode.pods.csi.volumes import CsiVolumes

log = structlog.get_logger('knode.agent')

HAD_DEVICES = 'had-devices'


def _csi_volumes(config: NodeConfig, client: Client, platform: Platform) -> CsiVolumes | None:
    if platform.node_root is None:
        return None
    from knode.pods.csi.volumes import CsiVolumes  # noqa: PLC0415 — only the private mode needs it

    return CsiVolumes(config, client, platform.node_root)


def _holders(config: NodeConfig, client: Client, platform: Platform) -> Holders | None:
    if platform.root is not None:
        return None
    from knode.localvolumes.holding import Holders  # noqa: PLC0415 — a simulated machine does not need it

    return Holders(config, client, platform.node_root)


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
        platform: Platform,
        why_traced: ImageRefusal | None = None,
    ) -> None:
        self._why_traced = why_traced
        self._client = client = client.of_component(catchup.component(catchup.NODE_COMPONENT, config.name))
        self._config = config
        self._env = env
        self._handover = handover
        self._metrics = metrics
        self._release = client.release
        self._events = events = EventRecorder(
            client, env, 'kubelet', config.name, pace=Pace(config.event_qps, config.event_burst)
        )
        self._pool = pool = platform.pool
        self._image_routes = platform.image_routes
        self._drivers = platform.drivers
        self._platform_tasks = platform.tasks
        self._images = platform.images
        self._keeper = keeper = NodeKeeper(
            config,
            client,
            env,
            pool,
            emit=self._emit,
            details=lambda: {'images': self._images.listed(), **runtime_features(self._drivers)},
            machine=platform.machine,
            release=client.release,
        )
        self._images.node = keeper.known_node
        self._gaps = GapRecorder(env, config.data_dir, traced=config.is_traced, collection=config.gap_collection)
        self._volumes = VolumeKeeper(config, client, keeper.add_metadata, self._gaps, platform.node_root)
        self._objects = ApiObjects(client)
        self._statuses = StatusQueue(client, env, metrics, events)
        self._pods = Informer(client, PODS, field_selector=f'spec.nodeName={config.name}')
        self._pods.on_change(self._statuses.observe)
        self._pods.on_relist(lambda: self._statuses.compare_list(self._pods.store.list()))
        self._pods.on_change(events.forget_deleted)
        self._mirrors = Mirrors(client, env, self._pods, self._statuses, keeper.known_node)
        self._workers = workers = Workers()
        self._network = None
        if config.proxy_mode != 'none':
            from knode.agent.network import ServiceNetwork  # noqa: PLC0415 — a simulated node has no proxy

            self._network = ServiceNetwork(
                config,
                env,
                client,
                keeper=keeper,
                pool=pool,
                services=self._objects.service_informer,
                pods=self._pods,
                registry=metrics.registry,
                networks=platform.networks,
                workers=workers,
                gaps=self._gaps,
                listeners=handover.listeners if handover else None,
            )
        self._open_housekeeping(platform)
        self._open_pods(platform)

    def _open_housekeeping(self, platform: Platform) -> None:
        """Build the parts that measure the node, free its resources and keep its logs."""
        config = self._config
        env = self._env
        self._collector = StatsCollector(config, env, self._workers.states, platform.read_host)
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

    def _open_pods(self, platform: Platform) -> None:
        """Build the parts that run pods, and the kubelet API."""
        config = self._config
        env = self._env
        client = self._client
        cluster_dns, name_server = self._network.name_server() if self._network else ('', '')
        self._csi = _csi_volumes(config, client, platform)
        if self._csi is not None:
            self._keeper.informer.on_relist(self._csi.report_again)
        claims, self._device_tasks = self._open_devices(client, platform)
        root = platform.node_root
        self._volume_view = VolumeView(root) if root is not None and root.can_show_pods else None
        host = NodeServices(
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
            is_paced=config.pace == KUBERNETES_PACE,
            pod_pids=config.pod_pids_limit,
            memory=MemoryVolumes.open(config.memory_dir, config.data_dir),
            cluster_dns=cluster_dns,
            name_server=name_server,
            pod_dns=config.cluster_dns,
            dns_relay=self._network.dns_relay if self._network else '',
            cluster_domain=config.cluster_domain,
            pod_network=config.pod_network,
            store=self._volumes.store,
            holders=_holders(config, client, platform),
            node_network=platform.networks.node if platform.networks else None,
            logs=self._logs.collector,
            root=platform.root,
            stand_in_files=config.stand_in_files,
            stand_in_writes=config.stand_in_writes,
            machine_programs=config.programs,
            machine_programs_remedy=config.machine_programs_remedy,
            trust_traced_pods=config.trust_traced_pods,
            log_directory=platform.log_directory,
            node_root=root,
            volume_view=self._volume_view,
            csi=self._csi,
            claims=claims,
            states=self._workers.states,
            release=client.release,
            max_restart_period_s=config.max_container_restart_period_s,
            restart_without_api=config.restart_without_api,
            record_gap=self._gaps.record,
            record_case=self._gaps.record_case,
        )
        self._manager = PodManager(
            host,
            self._pods,
            self._statuses,
            self._mirrors,
            workers=self._workers,
            refusal=self._eviction.refusal,
            shows_components=config.components_dir is not None,
        )
        stats = StatsHandlers(config, env, self._workers, self._collector, host)
        self._server = NodeServer(
            config,
            env,
            self._workers,
            stats,
            AccessControl(config, env, client.lane('reviews'), self._network.revocations if self._network else None),
            node=host.node_network,
            address_map=platform.address_map,
            release=client.release,
        )

    def _emit(self, level: EventType, reason: str, text: str) -> None:
        self._events.event(self._keeper.reference(), level, reason, text)

    def _warn(self, reason: str, text: str) -> None:
        self._emit('Warning', reason, text)

    def _open_devices(
        self, client: Client, platform: Platform
    ) -> tuple[Claims, dict[str, Callable[[], Awaitable[object]]]]:
        """The pods' claims, and the tasks for the devices of plugins and for declared ones. Raises BadSetting."""
        config = self._config
        disk = self._env.disk
        claims = Claims(self._workers.states, self._csi.plugins if self._csi else None)
        tasks: dict[str, Callable[[], Awaitable[object]]] = {}
        if self._csi is not None:
            from knode.pods.devices.monitor import PluginMonitor  # noqa: PLC0415 — only the private mode needs it

            monitor = PluginMonitor(config.name, client, self._csi.plugins, self._workers.wake_those_with_claims)
            claims.reported = monitor.health
            tasks['device plugins'] = monitor.run
        if not (config.devices or disk.exists(config.data_dir / HAD_DEVICES)):
            return claims, tasks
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
        return claims, tasks | devices.tasks()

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
            why = self._drivers[DEFAULT_DRIVER].capabilities.refusals.get('network')
            if config.pod_network == 'private' and why:
                raise BadSetting(f'--pod-network private needs network namespaces and packet rules, but {why}')
            await self._images.prepare(self._drivers[DEFAULT_DRIVER].capabilities.refusals.get('images', ''))
            can = self._drivers[DEFAULT_DRIVER].capabilities
            private = config.pod_network == 'private'
            rows = capability_rows(
                can, self._images.refusal, self._env.disk, private=private, why_traced=self._why_traced
            )
            keeper.annotations[CAPABILITIES_ANNOTATION] = encode_rows(rows)
            images = self._image_routes(self._images_in_use)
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
            'memory limits': MemoryWatchdog(self._env, self._workers.states).run,
            'mirror pods': self._mirrors.run,
            **self._logs.tasks,
            **self._device_tasks,
            **self._platform_tasks,
        }
        if self._config.labels.get(STORE_KEY) != SIMULATED_STORE:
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
            if self._volume_view is not None:
                self._volume_view.without_worker = components.uids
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
        for reason, text in node_warnings(self._drivers[DEFAULT_DRIVER].capabilities):
            self._emit('Normal', reason, text)
        await self._keeper.leased.wait()
        await self._manager.adopted()
        if self._handover is not None and self._config.take_over:
            if self._network is not None:
                await self._network.serving()
            self._handover.release()
        log.info('node is known to the API', node=self._config.name)
        ready()
