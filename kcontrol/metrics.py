"""Metrics of the controller manager under upstream's names."""

from collections import Counter as Counts
from collections.abc import Callable, Iterable, Iterator, Mapping

from prometheus_client import Counter, Gauge, Histogram
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.registry import Collector

from kclient.metrics import RequestMetrics
from kclient.queue import WorkQueue
from kclient.release import Release
from kcontrol.figures import Figures
from kcore.meta.objects import Obj, get_path, namespace_of
from kcore.metrics import CollectorRegistry, describe_process

Family = CounterMetricFamily | GaugeMetricFamily
BUCKETS_S = (1e-6, 1e-5, 1e-4, 1e-3, 1e-2, 0.1, 1.0, 10.0)
"""The buckets of the work queue histograms: one per power of ten, as upstream."""


QUEUES = {
    'bootstrap-signer': 'bootstrap_signer_queue', 'clusterrole-aggregation': 'ClusterRoleAggregator',
    'csrapproving': 'certificate', 'endpoints': 'endpoint', 'endpointslice': 'endpoint_slice',
    'endpointslicemirroring': 'endpoint_slice_mirroring', 'ephemeralvolume': 'ephemeral_volume',
    'gc': 'garbage_collector_attempt_to_delete', 'nodeipam': 'cidrallocator_node',
    'persistentvolumebinder': 'volumes', 'persistentvolumeclaimbinder': 'claims',
    'persistentvolumeexpander': 'volume_expand', 'replicationcontroller': 'replicationmanager',
    'resourcequota': 'resourcequota_primary', 'rootca': 'root_ca_cert_publisher',
    'serviceaccount-token': 'serviceaccount_tokens_secret', 'stalepoddisruption': 'stale_pod_disruption',
    'tainteviction': 'noexec_taint_pod', 'token-cleaner': 'token_cleaner', 'ttl': 'ttlcontroller',
}  # fmt: skip
"""Upstream's name for each controller's work queue, where it differs from the controller's name."""


class _Queues(Collector):
    """A Prometheus collector that reads the work queues' metrics at each scrape."""

    def __init__(self) -> None:
        self.queues: Mapping[str, WorkQueue[str]] = {}

    def collect(self) -> Iterator[Family]:
        depth = GaugeMetricFamily('workqueue_depth', 'Keys that wait for a worker.', labels=['name'])
        adds = CounterMetricFamily('workqueue_adds', 'Keys that became takeable.', labels=['name'])
        retries = CounterMetricFamily('workqueue_retries', 'Keys added after a failure.', labels=['name'])
        text = 'Seconds of all keys in work so far.'
        unfinished = GaugeMetricFamily('workqueue_unfinished_work_seconds', text, labels=['name'])
        text = 'Seconds of the key that has been in work for longest.'
        longest = GaugeMetricFamily('workqueue_longest_running_processor_seconds', text, labels=['name'])
        for name, queue in self.queues.items():
            depth.add_metric([name], len(queue))
            adds.add_metric([name], queue.adds)
            retries.add_metric([name], queue.retries)
            in_work = queue.in_work_s()
            unfinished.add_metric([name], sum(in_work))
            longest.add_metric([name], max(in_work, default=0.0))
        yield from (depth, adds, retries, unfinished, longest)


class _Pending(Collector):
    """Asks the scheduler, while one runs here, how many pods wait in which of its queues."""

    def __init__(self) -> None:
        self.counts: Callable[[], Mapping[str, int]] = dict

    def collect(self) -> Iterator[Family]:
        pending = GaugeMetricFamily('scheduler_pending_pods', 'Pods that wait, by queue.', labels=['queue'])
        for queue, count in self.counts().items():
            pending.add_metric([queue], count)
        yield pending


class _Volumes(Collector):
    """Counts the volumes and claims that the binder's caches hold."""

    def __init__(self) -> None:
        self.held: Callable[[], tuple[Iterable[Obj], Iterable[Obj]]] = lambda: ((), ())

    def collect(self) -> Iterator[Family]:
        volumes, claims = self.held()
        where = ['namespace', 'storage_class', 'volume_attributes_class']
        yield from _bound('pv', 'Volumes', ['storage_class'], ((_is_bound(v), (_class_of(v),)) for v in volumes))
        yield from _bound(
            'pvc', 'Claims', where, ((_is_bound(x), (namespace_of(x), _class_of(x), _kind_of(x))) for x in claims)
        )


def _bound(
    what: str, name: str, labels: list[str], counted: Iterable[tuple[bool, tuple[str, ...]]]
) -> Iterator[Family]:
    """The metrics of bound and of unbound objects.

    `counted` says of each object whether it is bound, and its labels.
    """
    counts = Counts(counted)
    for word, yes in (('bound', True), ('unbound', False)):
        text = f'{name} that are {"" if yes else "not "}bound.'
        family = GaugeMetricFamily(f'pv_collector_{word}_{what}_count', text, labels=labels)
        for (is_bound, values), count in counts.items():
            if is_bound is yes:
                family.add_metric(values, count)
        yield family


def _is_bound(obj: Obj) -> bool:
    return bool(get_path(obj, 'status.phase') == 'Bound')


def _class_of(obj: Obj) -> str:
    return str(get_path(obj, 'spec.storageClassName') or '')


def _kind_of(claim: Obj) -> str:
    return str(get_path(claim, 'spec.volumeAttributesClassName') or '')


class Metrics:
    """The metrics of one manager process, in a registry of their own."""

    def __init__(self, *, served: bool = True) -> None:
        """Without `served`, as in a test cluster, nobody reads the metrics. Those with many series are then skipped."""
        self._served = served
        self.registry = CollectorRegistry()
        self._queues = _Queues()
        self._pending = _Pending()
        self._volumes = _Volumes()
        for collector in (self._queues, self._pending, self._volumes):
            self.registry.register(collector)
        self.release = Release()
        describe_process(self.registry, lambda: self.release.gates)
        self.figures = Figures(self.registry if served else None)
        """The metrics that individual controllers and the scheduler update."""
        self._reconciles = Counter(
            'controller_runtime_reconcile', 'Reconciles by outcome.', ['controller', 'result'], registry=self.registry
        )
        self._seconds = Histogram(
            'controller_runtime_reconcile_time_seconds',
            'Length of a reconcile.',
            ['controller'],
            registry=self.registry,
        )
        self._waited = Histogram(
            'workqueue_queue_duration_seconds',
            'How long a key waited to be taken.',
            ['name'],
            buckets=BUCKETS_S,
            registry=self.registry,
        )
        self._worked = Histogram(
            'workqueue_work_duration_seconds',
            'How long a key was worked on.',
            ['name'],
            buckets=BUCKETS_S,
            registry=self.registry,
        )
        self.leader = Gauge(
            'leader_election_master_status', '1 while this process leads.', ['name'], registry=self.registry
        )
        self.requested = RequestMetrics(self.registry).observe

    def watch_queues(self, queues: Mapping[str, WorkQueue[str]]) -> None:
        """Report these queues, by controller, from now on (a new term has new ones)."""
        if not self._served:
            return
        self._queues.queues = {QUEUES.get(name, name): queue for name, queue in queues.items()}
        for name, queue in self._queues.queues.items():
            queue.on_take = self._waited.labels(name).observe

    def watch_scheduler(self, counts: Callable[[], Mapping[str, int]]) -> None:
        """Export the number of pods in each of the scheduler's queues, as `counts()` returns it."""
        self._pending.counts = counts

    def watch_volumes(self, held: Callable[[], tuple[Iterable[Obj], Iterable[Obj]]]) -> None:
        """Export metrics of the volumes and claims that `held()` returns."""
        self._volumes.held = held

    def reconciled(self, controller: str, outcome: str, seconds: float) -> None:
        if not self._served:
            return
        self._reconciles.labels(controller, outcome).inc()
        self._seconds.labels(controller).observe(seconds)
        self._worked.labels(QUEUES.get(controller, controller)).observe(seconds)
