"""The API server's metrics, in a registry of its own.

Names, labels and buckets are those of kube-apiserver 1.33.4, which the dashboards and rules of kubernetes-mixin query.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from prometheus_client import Counter, Gauge, Histogram
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from kapi.aggregation.aggregator import PREFIX, Aggregator
from kapi.flow.inflight import InFlight
from kapi.registry.catalog import Catalog, key_prefix
from kapi.storage.cache import Cache
from kcore.meta.objects import condition_is, name_of
from kcore.metrics import CollectorRegistry, describe_process

SLI_BUCKETS_S = (0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1.0, 1.25, 1.5, 2, 3, 4, 5, 6, 8, 10, 15, 20, 30, 45, 60)
EXPIRY_BUCKETS_S = (
    *(hours * 3_600 for hours in (0, 0.5, 1, 2, 6, 12)),
    *(days * 86_400 for days in (1, 2, 4, 7, 30, 90, 180, 360)),
)


class Labels(NamedTuple):
    """Of a request."""

    verb: str
    group: str = ''
    version: str = ''
    resource: str = ''
    subresource: str = ''
    scope: str = ''
    component: str = 'apiserver'


class Metrics:
    def __init__(self) -> None:
        self.registry = registry = CollectorRegistry()
        describe_process(registry)
        labels = Labels._fields
        self._requests = Counter(
            'apiserver_request', 'Requests by code.', (*labels, 'dry_run', 'code'), registry=registry
        )
        self._duration = Histogram(
            'apiserver_request_duration_seconds', 'Latency of requests.', (*labels, 'dry_run'),
            buckets=(0.005, 0.025, *SLI_BUCKETS_S), registry=registry,
        )  # fmt: skip
        self._sli = Histogram(
            'apiserver_request_sli_duration_seconds', 'Latency of requests without their time in a queue.', labels,
            buckets=SLI_BUCKETS_S, registry=registry,
        )  # fmt: skip
        self.terminations = Counter(
            'apiserver_request_terminations', 'Requests ended by flow control or their deadline.', (*labels, 'code'),
            registry=registry,
        )  # fmt: skip
        self.longrunning = Gauge(
            'apiserver_longrunning_requests', 'Open watches and streams.', labels, registry=registry
        )
        self.watch_events = Counter(
            'apiserver_watch_events', 'Watch events sent.', ('group', 'version', 'kind'), registry=registry
        )
        self.certificate_expiry = Histogram(
            'apiserver_client_certificate_expiration_seconds', "Time left to each request's client certificate.",
            buckets=EXPIRY_BUCKETS_S, registry=registry,
        )  # fmt: skip
        self._series: dict[tuple[Labels, str, int], tuple[Counter, Histogram, Histogram]] = {}
        """Looking a series up by its labels costs more than counting."""

    def observe(self, labels: Labels, code: int, *, dry_run: str, seconds: float, queued_s: float) -> None:
        series = self._series.get((labels, dry_run, code))
        if series is None:
            series = self._series[labels, dry_run, code] = (
                self._requests.labels(*labels, dry_run, code),
                self._duration.labels(*labels, dry_run),
                self._sli.labels(*labels),
            )
        requests, duration, sli = series
        requests.inc()
        duration.observe(seconds)
        sli.observe(seconds - queued_s)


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
        for entry in self._cache.resource(PREFIX).entries.values():
            down.add_metric([name_of(entry.obj)], not condition_is(entry.obj, 'Available'))
        outages = CounterMetricFamily(
            'aggregator_unavailable_apiservice', 'Times it became unavailable.', labels=['name', 'reason']
        )
        for labels, count in self._aggregator.outages.items():
            outages.add_metric(labels, count)
        yield from (inflight, objects, down, outages)
