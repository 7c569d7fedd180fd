"""The `rest_client_*` metrics, under the names of client-go."""

from prometheus_client import Counter, Histogram

from kclient.transport import Answer
from kcore.metrics import CollectorRegistry

REQUEST_BUCKETS_S = (0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 15.0, 30.0, 60.0)


class RequestMetrics:
    def __init__(self, registry: CollectorRegistry) -> None:
        self._requests = Counter(
            'rest_client_requests', 'Requests sent to API servers.', ['code', 'method', 'host'], registry=registry
        )
        self._retries = Counter(
            'rest_client_request_retries', 'Requests sent again.', ['code', 'verb', 'host'], registry=registry
        )
        self._request_s = Histogram(
            'rest_client_request_duration_seconds',
            'Time until the response headers arrived.',
            ['verb', 'host'],
            buckets=REQUEST_BUCKETS_S,
            registry=registry,
        )

        self._kinds: dict[tuple[str, str, str], tuple[Counter, Histogram]] = {}

    def observe(self, answer: Answer) -> None:
        """Count one attempt of a request. Pass this method as `Client(observe=…)`."""
        verb = answer.call.method
        known = self._kinds.get((answer.code, verb, answer.host))
        if known is None:  # labels are looked up once, not twice a request
            counter = self._requests.labels(answer.code, verb, answer.host)
            known = self._kinds[answer.code, verb, answer.host] = counter, self._request_s.labels(verb, answer.host)
        known[0].inc()
        known[1].observe(answer.seconds)
        if answer.attempt:
            self._retries.labels(answer.code, verb, answer.host).inc()
