"""Prometheus metrics without a global registry: fifty clusters fit into one process."""

from __future__ import annotations

from prometheus_client import CollectorRegistry, Gauge, PlatformCollector, ProcessCollector
from prometheus_client.exposition import CONTENT_TYPE_LATEST, generate_latest

from kcore import KUBERNETES

__all__ = ['CONTENT_TYPE', 'CollectorRegistry', 'describe_process', 'render']

CONTENT_TYPE = CONTENT_TYPE_LATEST


def render(registry: CollectorRegistry) -> bytes:
    """The text that a scraper reads."""
    return generate_latest(registry)


def describe_process(registry: CollectorRegistry) -> None:
    """Add what every Kubernetes component exports: `process_*` and `kubernetes_build_info`."""
    ProcessCollector(registry=registry)
    PlatformCollector(registry=registry)
    major, minor, _ = KUBERNETES.split('.', 2)
    labels = ('git_version', 'major', 'minor')
    build = Gauge('kubernetes_build_info', 'The Kubernetes version that is served.', labels, registry=registry)
    build.labels(f'v{KUBERNETES}', major, minor).set(1)
