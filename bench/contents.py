"""The tables of docs/evidence/benchmarks.md: what each one measures, and what it shows of that."""

from collections.abc import Iterable
from typing import NamedTuple

from bench.tables import Headline, View


class Table(NamedTuple):
    commands: tuple[str, ...]
    """The arguments of `python -m bench`. A command without `--runs` is run three times."""
    views: tuple[View, ...]


def _only(*cases: str) -> str:
    return ' '.join(f"--case '{case}'" for case in cases)


def _table(commands: Iterable[str], *views: View) -> Table:
    return Table(tuple(commands), views)


ROWS = {
    'create-pods-alone': 'create pods, 1 client',
    'create-pods': 'create pods',
    'get-pods': 'get pods',
    'patch-pods': 'patch pods',
    'list-pods': 'list 3,500 pods',
    'watch-pods': 'watch pods, 500 watchers',
    'deployments': 'Deployments to 2,000 bound pods',
    'create-custom': 'create custom resources',
    'get-custom': 'get custom resources',
    'patch-custom': 'patch custom resources',
    'list-custom': 'list 3,500 custom resources',
    'watch-custom': 'watch custom resources',
}
"""The rows of the comparison with Kubernetes, and their labels."""
_WIRES = ('start', 'deployments', '*/json-*', '*/protobuf-http2', 'create-pods/*', 'list-pods/*')
"""The cases of `control-plane` that the page measures.

In the other rows, protobuf over HTTP/1.1 is no better for either side than these wires.
"""
_ON_CORES = {f'{row}/json-http1': ROWS[row] for row in ('get-pods', 'create-pods')}
_SETUPS = {
    f'{case}, {setup}': f'{label}, {setup}'
    for case, label in _ON_CORES.items()
    for setup in ('1 core', '2 cores', '2 cores, 2 API processes')
}
_ONE = '1 clients'
_HUNDRED = '100 clients'
_THOUSAND = '1000 clients'
_FEW = '1 watchers, 16 writers', '10 watchers, 16 writers', '100 watchers, 16 writers'
_CROWD = '1000 watchers, 16 writers'
_OWN = '1000 watchers, own connections, 16 writers'
_ETCD, _GRPC, _BUSY = (f'--vs etcd{more} --seconds 1.5' for more in ('', ' --protocol etcd', ' --beside 4'))
_RATE = 'ops_per_s|wins_per_s|events_per_s'
_WORKLOADS = (
    'basic', 'node affinity', 'pod affinity', 'anti-affinity', 'spread', 'preemption', 'unschedulable', 'mixed churn',
    'every pod preempts', 'replica sets', 'all different',
)  # fmt: skip
_SCHEDULED = {f'{name}, 5000 nodes': name for name in _WORKLOADS}
_SERVED = 'through the API, 1000 nodes'

TABLES = {
    'control-plane': _table(
        [f'control-plane --vs kubernetes --seconds 1.7 {_only(*_WIRES)}'],
        View('ops_per_s cpu_us p99_ms client_go_per_s generator_percent', ROWS),
        View('start_s idle_mb', flat=True),
    ),
    'breadth': _table(['breadth'], View('cpu_ms target')),
    'cores': _table(
        [f'control-plane --vs kubernetes --cores 1 2 --api-processes 1 2 --objects 500 {_only(*_ON_CORES)}'],
        View('ops_per_s cpu_us api_us generator_percent', _SETUPS),
    ),
    'watch': _table(
        [f'watch {_ETCD}'],
        View('events_per_s server_us sustained_per_s generator_percent offered_puts_per_s p50_ms p99_ms'),
    ),
    'footprint': _table(['footprint'], View('pss_mb idle_cpu_percent cold_up_s|whole_s warm_up_s down_s')),
    'scale': _table(
        ['scale'],
        View('pods_running_s nodes_ready_s api_p99_ms memory_mb memory_per_node_kb memory_per_pod_kb cpu_per_pod_ms'),
    ),
    'ingress': _table(['ingress --seconds 1'], View('requests_per_s p99_ms cpu_us')),
    'store': _table(
        [
            f'put {_ETCD} {_only(_ONE, _HUNDRED, _THOUSAND)}',
            f'get {_ETCD} {_only(_ONE, _HUNDRED)}',
            f'cas {_ETCD} {_only("1 contenders", "16 contenders")}',
            f'lease {_ETCD}',
            'failover --vs etcd',
            f'put --vs etcd --runs 1 {_only("100000 keys")}',
        ],
        View(f'{_RATE} p99_ms'),
        View('median_ms rss_mb disk_mb', flat=True),
    ),
    'api': _table(
        ['api --vs etcd --seconds 1', 'definitions'],
        View(
            'ops_per_s|events_per_s per_core_per_s p99_ms store_cpu_us',
            {
                '*/get*/100': '',
                '*/create/100': '',
                '*/patch/100': '',
                '*-writers': '',
            },
        ),
        View(
            'first_ms ready_ms per_object_kb handshakes_per_s served_ms',
            {
                'kstore/list-pods': 'list',
                'kstore/list-pods-by-label': 'list by label',
                'cold-start': 'start',
                'kstore/cache-memory': 'cache',
                'kstore/handshakes': 'TLS',
                'small': 'CRD of 2 KB',
                'large': 'of 580 KB',
            },
            flat=True,
        ),
    ),
    'etcd-protocol': _table(
        [
            f'put {_GRPC} {_only(_ONE, _HUNDRED, _THOUSAND)}',
            f'get {_GRPC} {_only(_HUNDRED)}',
            f'watch {_GRPC} {_only("1000 watchers", *_FEW, _CROWD, _OWN)}',
            f'failover --vs etcd --protocol etcd --runs 1 {_only("kill -9 leader, 20 trials")}',
        ],
        View(f'{_RATE} p99_ms server_us median_ms'),
    ),
    'cluster': _table(
        ['cluster'],
        View(
            'ms',
            {
                'cluster: *': '',
                'shared_cluster: each*': '',
                'one of 50: API listens': 'a further cluster',
                '1000 objects, fork: API listens': 'fork of 1000 objects',
                '1000 objects, restore': 'their restore',
                '1000 objects, idle day': 'an idle day with them',
            },
            flat=True,
        ),
    ),
    'schedule': _table(
        [f'schedule --seconds 0.5 {_only(*_SCHEDULED, _SERVED)}'],
        View('pods_per_s', _SCHEDULED | {_SERVED: ''}, flat=True),
    ),
    'busy': _table(
        [
            f'put {_BUSY} {_only(_ONE, _HUNDRED)}',
            f'cas {_BUSY} {_only("16 contenders")}',
            f'lease {_BUSY} {_only(_ONE)}',
            f'watch {_BUSY} {_only("100 watchers", "1000 watchers")}',
        ],
        View(_RATE, flat=True),
    ),
    'history': _table(['history'], View('cpu_us cpu_without_us wall_ms bytes_per_write', flat=True)),
    'outage': _table(['outage'], View('leader_s follower_s', flat=True)),
    'slow': _table(
        ['slow --vs etcd --runs 1'], View('longest_s large_value_s failover_s catching_up_s needless_terms')
    ),
    'dashboard': _table(
        ['dashboard --seconds 2'], View('first_rows_ms all_rows_ms frame_cpu_ms server_cpu_ms tab_pss_mb')
    ),
    'logs': _table(['logs --runs 1'], View('mb_per_cpu_s disk_pct added_peak_mb ms', flat=True)),
    'machines': _table(
        [f'machines --seconds 1 {_only("carrier", "routes", "vxlan")}', 'machines --runs 1 --case agents'],
        View('requests_per_s connections_per_s mib_per_s'),
        View('start_cpu_s idle_cpu_percent rss_mb', flat=True),
    ),
    'images': _table(
        [f'images {_only("pull", "start", "pods")}'],
        View(
            'wall_s wall_p50_ms unpack_cpu_s added_cpu_ms added_cpu_s disk_kib_per_pod',
            {
                'pull and unpack': 'pull',
                'pull, podman': "podman's pull",
                'start, image container': 'start',
                '100 pods': '',
            },
            flat=True,
        ),
    ),
    'build': _table(['images --case build'], View('rebuild_s edit_to_ready_s', flat=True)),
    'traffic': _table(
        ['images --case traffic --seconds 1'],
        View('requests_per_s', {'pod to *': '', 'host to pod, *': ''}, flat=True),
    ),
    'sandboxes': _table(['images --case sandboxes --seconds 1'], View('wall_ms requests_per_s disk_kib_per_pod')),
    'move': _table(['move'], View('to_etcd_s back_s', flat=True)),
    'saved': _table(['saved'], View('save_s file_mb up_s query_s cpu_s', flat=True)),
}
"""The page's tables by name, the most important first."""

SUMMARY = (
    Headline('create pods, per second', 'control-plane', 'control-plane', 'create-pods', 'ops_per_s'),
    Headline('CPU for one of them, µs', 'control-plane', 'control-plane', 'create-pods', 'cpu_us'),
    Headline('get pods, per second', 'control-plane', 'control-plane', 'get-pods', 'ops_per_s'),
    Headline('events to 500 watchers, per second', 'control-plane', 'control-plane', 'watch-pods', 'ops_per_s'),
    Headline('pods of Deployments bound, per second', 'control-plane', 'control-plane', 'deployments', 'ops_per_s'),
    Headline('start of the control plane, s', 'control-plane', 'control-plane', 'start', 'start_s'),
    Headline('store: puts of 100 clients, per second', 'store', 'put', _HUNDRED, 'ops_per_s'),
    Headline('store: events to 1 watcher, per second', 'watch', 'watch', '1 watchers, 16 writers', 'events_per_s'),
    Headline('store: events to 1000 watchers, per second', 'watch', 'watch', _CROWD, 'events_per_s'),
    Headline("store: the same through etcd's protocol", 'etcd-protocol', 'watch', _CROWD, 'events_per_s'),
    Headline('store: failover after `kill -9`, ms', 'store', 'failover', 'kill -9 leader, 20 trials', 'median_ms'),
    Headline('ingress: POSTs per second', 'ingress', 'ingress', 'post, 100 connections', 'requests_per_s'),
    Headline('10,000 pods on 5,000 simulated nodes, s', 'scale', 'scale', '5000-nodes', 'pods_running_s'),
    Headline('memory of an idle cluster, MB', 'footprint', 'footprint', '3 stores, 2 nodes', 'pss_mb'),
)
