"""The API server's metrics, in a registry of its own.

Names, labels and buckets are those of kube-apiserver 1.33.4, which the dashboards and rules of kubernetes-mixin query.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from prometheus_client import Counter, Gauge, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector
from prometheus_client.samples import Sample

from kapi.aggregation.aggregator import APISERVICE_PREFIX, Aggregator
from kapi.flow.inflight import InFlight
from kapi.registry.catalog import Catalog, key_prefix
from kapi.storage.cache import Cache
from kcore.buckets import Buckets
from kcore.features.gates import Gates
from kcore.meta.objects import condition_is, name_of
from kcore.metrics import CollectorRegistry, describe_process

SLI_BUCKETS_S = (0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1.0, 1.25, 1.5, 2, 3, 4, 5, 6, 8, 10, 15, 20, 30, 45, 60)
EXPIRY_BUCKETS_S = (
    *(hours * 3_600 for hours in (0, 0.5, 1, 2, 6, 12)),
    *(days * 86_400 for days in (1, 2, 4, 7, 30, 90, 180, 360)),
)
DURATION_BUCKETS_S = (0.005, 0.025, *SLI_BUCKETS_S)
START_TIME = 'process_start_time_seconds'
LABELS = ('verb', 'group', 'version', 'resource', 'subresource', 'scope', 'component')
Labels = tuple[str, ...]
"""The values of LABELS for a request."""


@dataclass(slots=True)
class Series:
    """The metrics of requests with the same labels and status code. Other codes share its histograms."""

    duration: Buckets
    sli: Buckets
    count: int = 0


class _ProcessStart(Collector):
    """The process's start time, which tells a scraper when the counters were reset."""

    def collect(self) -> list[Metric]:
        return [metric for metric in ProcessCollector(registry=None).collect() if metric.name == START_TIME]


class HealthMetrics:
    """The results of the health checks, which `/metrics/slis` serves."""

    def __init__(self) -> None:
        self.registry = registry = CollectorRegistry()
        registry.register(_ProcessStart())
        labels = ('name', 'type')
        self._last = Gauge('kubernetes_healthcheck', 'Whether a check passed last time.', labels, registry=registry)
        self._all = Counter('kubernetes_healthchecks', 'Results of checks.', (*labels, 'status'), registry=registry)

    def note(self, check: str, endpoint: str, *, passed: bool) -> None:
        self._last.labels(check, endpoint).set(passed)
        self._all.labels(check, endpoint, 'success' if passed else 'error').inc()


class Metrics(Collector):
    """The metrics that each request or event changes.

    They are plain numbers, because the library's types take a lock each time.
    """

    def __init__(self, gates: Gates) -> None:
        self.registry = registry = CollectorRegistry()
        describe_process(registry, lambda: gates)
        self.health = HealthMetrics()
        self.terminations: dict[Labels, int] = defaultdict(int)
        """The number of requests that flow control or their deadline has ended, by LABELS and code."""
        self.longrunning: dict[Labels, int] = defaultdict(int)
        """The number of open watches and streams."""
        self.watch_events: dict[Labels, int] = defaultdict(int)
        """The number of watch events sent, by group, version and kind."""
        self.certificate_expiry = Buckets(EXPIRY_BUCKETS_S)
        self._series: dict[tuple[Labels, str, int], Series] = {}
        self._durations: dict[Labels, Buckets] = defaultdict(lambda: Buckets(DURATION_BUCKETS_S))
        self._slis: dict[Labels, Buckets] = defaultdict(lambda: Buckets(SLI_BUCKETS_S))
        registry.register(self)

    def add_longrunning(self, labels: Labels, change: int) -> None:
        self.longrunning[labels] += change

    def observe(self, labels: Labels, code: int, *, dry_run: str, seconds: float, queued_s: float) -> None:
        series = self._series.get((labels, dry_run, code))
        if series is None:
            series = self._series[labels, dry_run, code] = Series(self._durations[*labels, dry_run], self._slis[labels])
        series.count += 1
        series.duration.add(seconds)
        series.sli.add(seconds - queued_s)

    def forget_unserved(self, catalog: Catalog) -> None:
        """Drop the series of kinds that are no longer served, except the counts of watches that are still open."""

        def is_gone(labels: Labels) -> bool:
            _, group, version, plural, *_ = labels
            return bool(plural) and catalog.find(group, version, plural) is None

        _drop(self._series, lambda key: is_gone(key[0]))
        _drop(self._durations, is_gone)
        _drop(self._slis, is_gone)
        _drop(self.terminations, is_gone)
        _drop(self.longrunning, lambda labels: is_gone(labels) and not self.longrunning[labels])
        _drop(self.watch_events, lambda labels: catalog.by_kind(*labels) is None)

    def collect(self) -> Iterator[Metric]:
        text = 'Requests ended by flow control or their deadline.'
        yield _counter('request_terminations', text, (*LABELS, 'code'), self.terminations)
        running = GaugeMetricFamily('apiserver_longrunning_requests', 'Open watches and streams.', labels=LABELS)
        for labels, count in self.longrunning.items():
            running.add_metric(labels, count)
        yield running
        counts = {(*labels, dry_run, str(code)): s.count for (labels, dry_run, code), s in self._series.items()}
        yield _counter('request', 'Requests by code.', (*LABELS, 'dry_run', 'code'), counts)
        yield _counter('watch_events', 'Watch events sent.', ('group', 'version', 'kind'), self.watch_events)
        yield from _histogram('request_duration', 'Latency of requests.', (*LABELS, 'dry_run'), self._durations)
        yield from _histogram(
            'request_sli_duration', 'Latency of requests without their time in a queue.', LABELS, self._slis
        )
        text = "Time left to each request's client certificate."
        yield from _histogram('client_certificate_expiration', text, (), {(): self.certificate_expiry})


def _drop[K](series: dict[K, Any], is_gone: Callable[[K], bool]) -> None:
    for key in [*filter(is_gone, series)]:
        del series[key]


def _counter(name: str, text: str, labels: Labels, series: Mapping[Labels, int]) -> Metric:
    family = CounterMetricFamily(f'apiserver_{name}', text, labels=labels)
    for values, count in series.items():
        family.add_metric(values, count)
    return family


def _histogram(name: str, text: str, labels: Labels, series: Mapping[Labels, Buckets]) -> Iterator[Metric]:
    """A histogram, with one part for each set of labels. Collecting all at once would stall the server's requests."""
    for values, buckets in list(series.items()):  # requests add series during a scrape
        family = Metric(f'apiserver_{name}_seconds', text, 'histogram')
        common = dict(zip(labels, values, strict=True))
        counts = buckets.form()
        bucket = f'{family.name}_bucket'
        family.samples = [
            *(Sample(bucket, common | {'le': bound}, count) for bound, count in counts),
            Sample(f'{family.name}_count', common, counts[-1][1]),
            Sample(f'{family.name}_sum', common, buckets.total),
        ]
        yield family


class StateCollector(Collector):
    """Metrics that are read from the server's state at each scrape."""

    def __init__(self, cache: Cache, catalog: Catalog, in_flight: InFlight, aggregator: Aggregator) -> None:
        self._cache = cache
        self._catalog = catalog
        self._in_flight = in_flight
        self._aggregator = aggregator

    def collect(self) -> Iterator[Metric]:
        inflight = GaugeMetricFamily(
            'apiserver_current_inflight_requests', 'Requests being served.', labels=['request_kind']
        )
        for kind, count in self._in_flight.counts.items():
            inflight.add_metric([kind], count)
        objects = GaugeMetricFamily('apiserver_storage_objects', 'Stored objects.', labels=['resource'])
        stored = (k.storage or k.resource for k in self._catalog if 'watch' in k.verbs)
        for name, prefix in {r.qualified: key_prefix(r) for r in stored}.items():
            objects.add_metric([name], len(self._cache.resource(prefix).keys))
        down = GaugeMetricFamily('aggregator_unavailable_apiservice', '1 while it is unavailable.', labels=['name'])
        for entry in self._cache.resource(APISERVICE_PREFIX).entries.values():
            down.add_metric([name_of(entry.obj)], not condition_is(entry.obj, 'Available'))
        outages = CounterMetricFamily(
            'aggregator_unavailable_apiservice', 'Times it became unavailable.', labels=['name', 'reason']
        )
        for labels, count in self._aggregator.outages.items():
            outages.add_metric(labels, count)
        yield from (inflight, objects, down, outages)
