"""A whole Kubernetes inside a test, with time and faults under control. See `kctl help testing-your-operator`."""

from kctl.testing import (
    Call,
    Calls,
    Cluster,
    ClusterFailed,
    CommandFailed,
    Container,
    LocalCluster,
    Snapshot,
    SyncCluster,
    UsageError,
    Write,
    local_cluster,
    run,
)

__all__ = [
    'Call', 'Calls', 'Cluster', 'ClusterFailed', 'CommandFailed', 'Container', 'LocalCluster', 'Snapshot',
    'SyncCluster', 'UsageError', 'Write', 'local_cluster', 'run',
]  # fmt: skip
