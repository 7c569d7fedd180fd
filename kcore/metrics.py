"""Prometheus metrics without a global registry: fifty clusters fit into one process."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from prometheus_client import CollectorRegistry, PlatformCollector, ProcessCollector
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.exposition import CONTENT_TYPE_LATEST, generate_latest
from prometheus_client.registry import Collector

from kcore.features.gates import DEFAULT, Gates
from kcore.features.table import GATES

__all__ = ['CONTENT_TYPE', 'CollectorRegistry', 'collected', 'describe_process', 'render']

CONTENT_TYPE = CONTENT_TYPE_LATEST


def render(registry: Collector) -> bytes:
    """The text that a scraper reads."""
    return generate_latest(registry)


def collected(registry: CollectorRegistry) -> Collector:
    """The present values of a registry, which another thread may render.

    Collectors read state that only the event loop may touch. Rendering takes far longer than collecting.
    """
    return _Collected(list(registry.collect()))


def describe_process(registry: CollectorRegistry, gates: Callable[[], Gates] = lambda: DEFAULT) -> None:
    """Add what every Kubernetes component exports: `process_*`, the version and the feature gates."""
    ProcessCollector(registry=registry)
    PlatformCollector(registry=registry)
    registry.register(_Release(gates))


class _Collected(Collector):
    def __init__(self, families: list[Metric]) -> None:
        self._families = families

    def collect(self) -> list[Metric]:
        return self._families


class _Release(Collector):
    def __init__(self, gates: Callable[[], Gates]) -> None:
        self._gates = gates

    def collect(self) -> Iterator[Metric]:
        gates = self._gates()
        labels = ('git_version', 'major', 'minor')
        build = GaugeMetricFamily('kubernetes_build_info', 'The Kubernetes version that is served.', labels=labels)
        build.add_metric((f'v{gates.version}', '1', str(gates.minor)), 1)
        enabled = GaugeMetricFamily('kubernetes_feature_enabled', '1 for an open feature gate.', labels=('name',))
        for name in GATES:
            enabled.add_metric((name,), gates.is_open(name))
        yield from (build, enabled)
