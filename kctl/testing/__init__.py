"""A whole Kubernetes inside a test, with time and faults under control. See docs/testing-your-operator.md."""

from kctl.testing.calls import Call, Calls
from kctl.testing.core import Cluster
from kctl.testing.errors import ClusterFailed, CommandFailed, UsageError
from kctl.testing.journal import Write
from kctl.testing.local import LocalCluster, local_cluster
from kctl.testing.parts import Snapshot
from kctl.testing.runner import run
from kctl.testing.synchronous import SyncCluster
from knode.runtime.scripts import Container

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
