"""The targets of the benchmarks."""

from collections.abc import Sequence
from fnmatch import fnmatchcase
from itertools import pairwise
from typing import NamedTuple

from bench.shapes import CASES

FAILOVER = 'kill -9 leader, 20 trials'


class Goal(NamedTuple):
    """A target with one bound.

    `ratio` is ours divided by the peer's: a minimum for rates, a maximum for times and sizes.
    """

    bench: str
    case: str
    metric: str
    ratio: float = 0.0
    most: float = 0.0
    least: float = 0.0

    @property
    def lower_is_better(self) -> bool:
        return not self.metric.endswith('_per_s')

    @property
    def text(self) -> str:
        if self.most:
            return f'≤ {self.most:,g}'
        if self.least:
            return f'≥ {self.least:,g}'
        return f'{"≤" if self.lower_is_better else "≥"} {self.ratio:g}×'

    def met(self, value: float, peer: float | None) -> bool | None:
        """Whether the value meets the target; None if there is nothing to compare with."""
        if self.most:
            return value <= self.most
        if self.least:
            return value >= self.least
        if not peer:
            return None
        return value <= self.ratio * peer if self.lower_is_better else value >= self.ratio * peer


WATCH_LATENCY = tuple(Goal('watch', case.name, metric, 1) for case in CASES for metric in ('p50_ms', 'p99_ms'))
STORE = (
    Goal('put', '1 clients', 'ops_per_s', 1),
    Goal('put', '100 clients', 'ops_per_s', 1),
    Goal('put', '100 clients', 'p99_ms', 1),
    Goal('put', '1000 clients', 'ops_per_s', 2),
    Goal('get', '100 clients', 'ops_per_s', 1.5),
    Goal('get-serializable', '100 clients', 'ops_per_s', 1.5),
    Goal('watch', '1 watchers', 'events_per_s', 1),
    *WATCH_LATENCY,
    *(
        Goal('watch', f'{watchers} watchers{connections}{writers}', metric, ratio)
        for watchers in (100, 1000)
        for connections in ('', ', own connections')
        for writers, metric, ratio in (
            ('', 'events_per_s', 3),  # the time of a put bounds one writer
            ('', 'server_us', 0.2),
            (', 16 writers', 'server_us', 0.2),
            (', 16 writers', 'events_per_s', 5),
            (', 16 writers', 'sustained_per_s', 5),
        )
    ),
    Goal('cas', '16 contenders', 'wins_per_s', 4),
    Goal('lease', '1 clients', 'ops_per_s', 1),
    Goal('lease', '100 clients', 'ops_per_s', 1),
    Goal('failover', FAILOVER, 'median_ms', most=500),
    Goal('put', '100000 keys', 'rss_mb', 1),
    Goal('put', '100000 keys', 'disk_mb', 1),
    Goal('restart', '100000 keys', 'cpu_ms', 1),
    Goal('restart', '100000 keys', 'tables_mb', 1.1),
)
ETCD_PROTOCOL = (
    Goal('put', '100 clients', 'ops_per_s', 1),
    Goal('put', '1000 clients', 'ops_per_s', 1.2),
    Goal('get-serializable', '100 clients', 'ops_per_s', 1.2),
    *WATCH_LATENCY,
    Goal('watch', '1000 watchers', 'events_per_s', 2),
    Goal('watch', '1 watchers, 16 writers', 'events_per_s', 2),
    Goal('watch', '100 watchers, 16 writers', 'events_per_s', 2.5),
    Goal('watch', '1000 watchers, 16 writers', 'events_per_s', 3),
    Goal('watch', '1000 watchers, own connections, 16 writers', 'events_per_s', 2),
    Goal('failover', FAILOVER, 'median_ms', 0.1),
)
"""The targets of the store when etcd's client loads both sides."""

SCHEDULER_FLOORS = {
    'basic': 680,
    'node affinity': 220,
    'pod affinity': 35,
    'anti-affinity': 60,
    'spread': 480,
    'preemption': 570,
    'unschedulable': 590,
    'mixed churn': 265,
}
"""Pods per second at 5,000 nodes: at least the floors of upstream's `scheduler_perf`, in v1.36.2 or later.

Upstream measures with an API server, and on other hardware.
"""
CLUSTER = (
    Goal('slow', '*', 'longest_s', 1),
    Goal('api', 'kstore/create/100', 'per_core_per_s', least=2_500),
    Goal('api', 'kstore/get*/100', 'per_core_per_s', least=10_000),
    Goal('api', 'kstore/watch-1000/*', 'per_core_per_s', least=300_000),
    *(Goal('schedule', f'{name}, 5000 nodes', 'pods_per_s', least=floor) for name, floor in SCHEDULER_FLOORS.items()),
    Goal('schedule', 'through the API, 1000 nodes', 'pods_per_s', least=500),
    Goal('scale', '5000-nodes', 'nodes_ready_s', most=60),
    Goal('scale', '5000-nodes', 'pods_running_s', most=45),
    Goal('scale', '5000-nodes', 'api_p99_ms', most=1_000),
    Goal('footprint', '3 stores, 2 nodes', 'idle_cpu_percent', most=0.5),
    Goal('footprint', '3 stores, 2 nodes', 'pss_mb', most=150),
    Goal('footprint', '1 store, 1 node', 'pss_mb', most=100),
    Goal('footprint', '3 stores, 2 nodes, single process', 'idle_cpu_percent', most=0.5),
    Goal('footprint', '3 stores, 2 nodes, single process', 'pss_mb', most=100),
    Goal('footprint', '1 store, 1 node, single process', 'pss_mb', most=100),
    Goal('footprint', '*', 'warm_up_s', most=2),
    Goal('cluster', 'cluster: pytest to first call', 'ms', most=800),
    Goal('cluster', 'cluster: each further test', 'ms', most=80),
    Goal('images', 'start, image container', 'added_cpu_ms', most=10),
    Goal('images', 'rebuild', 'rebuild_s', most=1),
    Goal('images', 'rebuild', 'edit_to_ready_s', most=3),
    Goal('images', '100 pods', 'added_cpu_s', most=1),
    Goal('images', '100 pods', 'disk_kib_per_pod', most=64),
    Goal('images', 'beside PRoot: *', 'wall_ms', 1),
    Goal('images', 'beside PRoot: *', 'requests_per_s', 1),
    Goal('images', 'beside namespaces: *', 'requests_per_s', 0.8),
    Goal('images', 'beside namespaces: reading *', 'wall_ms', 4),
    Goal('images', 'beside namespaces: start of a pod', 'wall_ms', 1.5),
    Goal('images', 'pod to pod, *', 'requests_per_s', 0.7),
    Goal('ingress', 'post, *', 'requests_per_s', 0.6),
    Goal('ingress', 'http2, *', 'requests_per_s', 0.4),
    Goal('logs', 'ingest', 'mb_per_cpu_s', least=40),
    Goal('dashboard', '1000 pods', 'first_rows_ms', most=1_000),
    Goal('dashboard', '* pods', 'frame_cpu_ms', most=16),
)
KUBERNETES = (
    *(
        Goal('control-plane', row, metric, ratio)
        for row in ('deployments', '*-pods', '*-pods-alone', '*-custom')
        for metric, ratio in (('cpu_us', 0.2), ('p99_ms', 1))
    ),
    *(Goal('control-plane', row, 'ops_per_s', 4) for row in ('deployments', '[!w]*-pods', '*-alone', '[!w]*-custom')),
    *(Goal('control-plane', row, 'ops_per_s', 5) for row in ('watch-pods', 'watch-custom')),
    Goal('control-plane', 'watch-pods/json-http1', 'ops_per_s', 3.5),
    Goal('control-plane', 'get-pods/json-http1', 'ops_per_s', 3),  # also with KUBELING_PUBLIC_AIOHTTP=1
)
"""The targets against the control plane of Kubernetes. A case that names no wire has each side's best."""
BUSY = (Goal('*', '*', '*_per_s', 1),)
"""The target beside busy loops: no rate falls behind the peer's."""


def goals_of(argv: Sequence[str]) -> Sequence[Goal]:
    """The targets for a benchmark with these arguments."""
    if '--beside' in argv:
        return BUSY
    return ETCD_PROTOCOL if ('--protocol', 'etcd') in pairwise(argv) else STORE + CLUSTER + KUBERNETES


def matching(goals: Sequence[Goal], bench: str, case: str, metric: str) -> list[Goal]:
    return [goal for goal in goals if all(map(fnmatchcase, (bench, case, metric), goal[:3], strict=False))]
