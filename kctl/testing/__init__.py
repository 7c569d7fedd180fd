"""The path of `kubeling.testing` in releases 0.1.0 and 0.2.0."""

from kubeling.testing import (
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

cluster = local_cluster
"""The name of `local_cluster` in release 0.2.0."""

__all__ = [
    'Call',
    'Calls',
    'Cluster',
    'ClusterFailed',
    'CommandFailed',
    'Container',
    'LocalCluster',
    'Snapshot',
    'SyncCluster',
    'UsageError',
    'Write',
    'cluster',
    'local_cluster',
    'run',
]
