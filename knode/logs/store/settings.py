"""The retention and the metrics of the log store. They exist before the store is first used."""

from typing import NamedTuple

from prometheus_client import CollectorRegistry, Counter, Gauge

DATABASE = 'logs.db'
LOSSES = {
    'size': 'the store has reached --log-store-size',
    'disk': 'the disk is nearly full',
    'streams': 'the store has reached its limit of streams',
}
"""Why lines are dropped before they reach their age."""


class Retention(NamedTuple):
    size: int
    """The size limit in bytes; 0 stores nothing."""
    age: int
    """The age limit in nanoseconds."""


class Metrics:
    def __init__(self, registry: CollectorRegistry) -> None:
        def counter(name: str, text: str, *labels: str) -> Counter:
            return Counter(f'kubeling_log_store_{name}', text, labels, registry=registry)

        self.size = Gauge('kubeling_log_store_size_bytes', 'Size of the log store on disk.', registry=registry)
        self.lines = counter('lines', 'Log lines that were stored.')
        self.dropped = counter('dropped_lines', 'Stored log lines that were dropped.', 'reason')
        self.forwarded = counter('forwarded_lines', 'Log lines that a target accepted or rejected.', 'target', 'result')
        for reason in ('age', *LOSSES):
            self.dropped.labels(reason)
