"""`/metrics/probes`: outcomes of probes, by container. Source: pkg/kubelet/prober/prober_manager.go."""

import contextlib

from prometheus_client import Counter, Histogram

from kcore.metrics import CollectorRegistry

BY_CONTAINER = ('probe_type', 'container', 'pod', 'namespace')


class ProbeMetrics:
    def __init__(self) -> None:
        self.registry = CollectorRegistry(auto_describe=False)
        self._kinds: set[str] = set()
        self._total = Counter(
            'prober_probe',
            'Cumulative number of a liveness, readiness or startup probe for a container by result.',
            ('probe_type', 'result', 'container', 'pod', 'namespace', 'pod_uid'),
            registry=self.registry,
        )
        self._duration = Histogram(
            'prober_probe_duration_seconds',
            'Duration in seconds for a probe response.',
            BY_CONTAINER,
            registry=self.registry,
        )

    def observe(self, kind: str, container: tuple[str, str, str, str], took_s: float, *, passed: bool) -> None:
        """Record a probe's result. container: its name, and its pod's name, namespace and uid."""
        name, pod, namespace, uid = container
        result = 'successful' if passed else 'failed'
        self._kinds.add(kind)
        self._total.labels(kind, result, name, pod, namespace, uid).inc()
        self._duration.labels(kind, name, pod, namespace).observe(took_s)

    def forget(self, container: tuple[str, str, str, str]) -> None:
        """Remove the series of a container whose probes have ended."""
        name, pod, namespace, uid = container
        for kind in self._kinds:
            _remove(self._duration, kind, name, pod, namespace)
            for result in ('successful', 'failed'):
                _remove(self._total, kind, result, name, pod, namespace, uid)


def _remove(metric: Counter | Histogram, *labels: str) -> None:
    with contextlib.suppress(KeyError):  # old releases of prometheus-client raise it for a series that does not exist
        metric.remove(*labels)
