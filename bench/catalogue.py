"""The benchmarks, each with one line that says what it measures."""

from collections.abc import Mapping

BENCHMARKS: Mapping[str, str] = {
    'control-plane': 'gets, lists, writes and watches through the whole control plane',
    'breadth': "the CPU time of many features, each divided by its peer's",
    'put': 'writes to the store: rate, latency, memory and disk',
    'get': 'reads from the store: rate and latency',
    'watch': 'events per second from the store to watchers, and their delay',
    'cas': 'compare-and-swap of one key by contending clients',
    'lease': 'renewals of leases per second',
    'failover': "the pause in writes when the store's leader dies or hangs",
    'restart': "a store member's space, and its restart after kill -9",
    'schedule': 'pods scheduled per second, on up to 5,000 nodes',
    'api': "the API server's rates, large lists, watches and TLS handshakes",
    'definitions': 'the time from a new CRD to its first object',
    'history': 'what the history adds to a write, and the time of its queries',
    'scale': 'time, CPU and memory for up to 5,000 simulated nodes with pods',
    'proxy': 'traffic through a Service against a direct connection',
    'ingress': 'requests through the ingress proxy, against nginx',
    'images': 'pull, build, start and traffic of containers with real images',
    'growth': 'whether ten times the work costs more than ten times as much',
    'cluster': 'the time that `Cluster()` adds to a test',
    'instructions': 'instructions for a put, an event, a pod and a test cluster',
    'footprint': 'start time, idle memory and idle CPU of a local cluster',
    'machines': 'pod traffic between machines, and the cost of an agent',
    'outage': 'the pause in writes when one of three servers fails',
    'slow': "the store's pauses on slow disks and links",
    'move': "the time to move a cluster's data to etcd and back",
    'saved': 'the time to save a cluster with a database and to start a copy',
    'dashboard': "load time, memory and CPU of the dashboard's list of pods",
    'logs': "storing and searching 1 GB in a node's log store",
}
"""The summary of each benchmark, in the order in which `all` runs them."""
NEEDS_LINUX: Mapping[str, str] = {
    **dict.fromkeys(('breadth', 'images', 'growth', 'saved'), 'for real pods'),
    **dict.fromkeys(('control-plane', 'scale', 'footprint', 'dashboard'), "for each process's share of memory (PSS)"),
    **dict.fromkeys(('machines', 'outage', 'slow'), 'for network namespaces'),
    'api': "for the CPU time of one of the server's threads",
    'instructions': 'for Valgrind',
    'proxy': 'for its further loopback addresses',
    'ingress': 'for tying processes to cores',
    'logs': "for the peak of a process's memory",
    'page': 'for many of its tables',
}
"""The benchmarks that run on no other system, each with the reason."""
SETS: Mapping[str, str] = {
    'store': "the store's cases that have a target, and whether they meet it",
    'all': 'every benchmark above',
    'page': "the tables of the manual's benchmark page, which it rewrites",
}
OF_SAVED_RUNS: Mapping[str, str] = {
    'compare': 'the figures of two saved runs side by side; by default the last two',
    'plot': 'a picture of saved runs; by default of the last',
}


def listing(summaries: Mapping[str, str]) -> str:
    return '\n'.join(f'  {name:14} {what}' for name, what in summaries.items())
