"""The kubelet API's routes for statistics and metrics."""

from collections import Counter
from typing import Any

from aiohttp import web
from prometheus_client.registry import Collector as Exposed

from kcore.env import Env
from kcore.meta import quantity
from kcore.meta.objects import Obj
from kcore.metrics import CONTENT_TYPE, CollectorRegistry, describe_process, scrape
from knode.node import allowance
from knode.node.config import NodeConfig, shutdown_phases
from knode.pods.host import NodeServices
from knode.pods.state import PodState
from knode.pods.static.manifest import is_static
from knode.pods.stats.collector import StatsCollector
from knode.pods.stats.disks import DiskUsageCache
from knode.pods.stats.exposition import AgentMetrics, CadvisorMetrics, NodeCounts, ResourceMetrics, SpaceMetrics
from knode.pods.stats.summary import summary, with_disks
from knode.pods.workers import Workers

AGENT = '/metrics'
CADVISOR = '/metrics/cadvisor'


class StatsHandlers:
    def __init__(
        self, config: NodeConfig, env: Env, workers: Workers, collector: StatsCollector, host: NodeServices
    ) -> None:
        self._config = config
        self._workers = workers
        self._collector = collector
        cores = float(quantity.parse(config.cpu or f'{allowance.of_node(config.cgroup_root).cpu_milli}m'))

        def latest() -> Any:
            return collector.snapshot

        self._disks = DiskUsageCache(env, config.data_dir, workers.states)
        agent = AgentMetrics(config.name, self._counts)
        self.registry = host.metrics.registry
        self.registry.register(agent)
        self.registry.register(SpaceMetrics(latest, lambda: self._disks.latest))
        describe_process(self.registry, lambda: host.gates)
        self._registries = {
            AGENT: self.registry,
            '/metrics/resource': _registry(ResourceMetrics(latest)),
            CADVISOR: _registry(
                CadvisorMetrics(latest, cores, collector.capacity_bytes, disks=lambda: self._disks.latest)
            ),
            '/metrics/probes': host.probe_metrics.registry,
        }

    def add_routes(self, router: web.UrlDispatcher) -> None:
        router.add_get('/stats/summary', self._summary)
        for path in self._registries:
            router.add_get(path, self._metrics)

    async def _metrics(self, request: web.Request) -> web.Response:
        await self._collector.sampled.wait()
        if request.path in {AGENT, CADVISOR}:
            await self._disks.look()
        text = await scrape(self._registries[request.path])
        return web.Response(body=text, headers={'Content-Type': CONTENT_TYPE})

    async def _summary(self, request: web.Request) -> web.Response:
        await self._collector.sampled.wait()
        snapshot = self._collector.snapshot
        assert snapshot is not None
        document = summary(snapshot, self._config.name, self._collector.capacity_bytes)
        if request.query.get('only_cpu_and_memory') != 'true':
            processes = allowance.of_node(self._config.cgroup_root).processes()
            document = with_disks(document, await self._disks.look(), processes, snapshot.pods)
        return web.json_response(document)

    def _counts(self) -> NodeCounts:
        states = self._workers.states()
        handles = [(s.driver, s.handle) for s in states]
        records = [r for driver, h in handles if h is not None for r in driver.observe(h)]
        alive = sum(1 for driver, h in handles if h is not None and driver.alive(h))
        running = sum(1 for r in records if r.running)
        return NodeCounts(
            alive,
            running,
            sum(1 for r in records if r.finished_ns),
            ephemeral=sum(len(s.pod['spec'].get('ephemeralContainers') or ()) for s in states),
            working=Counter(map(_metric_labels, states)),
        )

    async def configz(self, request: web.Request) -> web.Response:
        return web.json_response({'kubeletconfig': configz(self._config)})


def _metric_labels(state: PodState) -> tuple[str, str, str]:
    """The metric labels under which a pod is counted: its lifecycle, its origin, and whether it is static."""
    if state.ended:
        cycle = 'terminated'
    elif state.ending:
        cycle = 'terminating'
    else:
        cycle = 'sync'
    return cycle, 'orphan' if state.removed else 'desired', 'true' if is_static(state.pod) else ''


def configz(config: NodeConfig) -> Obj:
    """The node's settings as a KubeletConfiguration, without those for which it has no field."""
    address, _, port = config.listen.rpartition(':')
    return {
        'kind': 'KubeletConfiguration',
        'apiVersion': 'kubelet.config.k8s.io/v1beta1',
        'address': address,
        'port': int(port),
        'tlsCertFile': str(config.tls_cert or ''),
        'tlsPrivateKeyFile': str(config.tls_key or ''),
        'authentication': {'x509': {'clientCAFile': str(config.client_ca or '')}},
        'maxPods': config.pods,
        'crashLoopBackOff': {'maxContainerRestartPeriod': f'{config.max_container_restart_period_s:g}s'},
        'nodeStatusUpdateFrequency': f'{config.heartbeat_s:g}s',
        'nodeStatusReportFrequency': f'{config.status_period_s:g}s',
        'nodeLeaseDurationSeconds': config.lease_duration_s,
        'shutdownGracePeriod': f'{config.shutdown_grace_period_s:g}s',
        'shutdownGracePeriodCriticalPods': f'{config.shutdown_grace_period_critical_pods_s:g}s',
        'shutdownGracePeriodByPodPriority': [
            {'priority': least, 'shutdownGracePeriodSeconds': seconds}
            for least, seconds in shutdown_phases(config.shutdown_grace_period_by_pod_priority).items()
        ],
        'readOnlyPort': _port(config.read_only_listen),
        'healthzPort': _port(config.healthz_listen),
        'authorization': {'mode': config.authorization_mode},
        'staticPodPath': str(config.pod_manifest_path or ''),
        'syncFrequency': f'{config.sync_frequency_s:g}s',
        'imageGCHighThresholdPercent': config.image_gc_high_threshold,
        'imageGCLowThresholdPercent': config.image_gc_low_threshold,
        'imageMinimumGCAge': f'{config.minimum_image_ttl_s:g}s',
        'imageMaximumGCAge': f'{config.maximum_image_ttl_s:g}s',
        'podPidsLimit': config.pod_pids_limit or -1,
        'evictionHard': _pairs(config.eviction_hard, '<'),
        'evictionSoft': _pairs(config.eviction_soft, '<'),
        'evictionSoftGracePeriod': _pairs(config.eviction_soft_grace_period, '='),
        'evictionMinimumReclaim': _pairs(config.eviction_minimum_reclaim, '='),
        'evictionMaxPodGracePeriod': config.eviction_max_pod_grace_period,
        'evictionPressureTransitionPeriod': f'{config.eviction_pressure_transition_period_s:g}s',
        'logging': {'format': 'json'},
    }


def _port(address: str | None) -> int:
    """The port of a listen address; 0 if the listener is turned off."""
    return int(address.rpartition(':')[2]) if address else 0


def _pairs(text: str, between: str) -> dict[str, str]:
    parts = (part.partition(between) for part in text.split(',') if part)
    return {name.strip(): value.strip() for name, _, value in parts}


def _registry(exposed: Exposed) -> CollectorRegistry:
    registry = CollectorRegistry(auto_describe=False)
    registry.register(exposed)
    return registry
