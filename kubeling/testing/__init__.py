"""A whole Kubernetes inside a test, with time and faults under control. See `kctl help testing-your-operator`."""

from kcore import imports, interpreter

with interpreter.checked(ImportError), imports.as_library():
    from knode.runtime.scripts import Container
    from kubeling.testing.calls import Call, Calls
    from kubeling.testing.core import Cluster
    from kubeling.testing.errors import ClusterFailed, CommandFailed, UsageError
    from kubeling.testing.guarding import own_cluster_allowed
    from kubeling.testing.journal import Write
    from kubeling.testing.local import LocalCluster, local_cluster
    from kubeling.testing.parts import Snapshot
    from kubeling.testing.processes.process import LogLine, Process
    from kubeling.testing.runner import run
    from kubeling.testing.synchronous import SyncCluster

__all__ = [
    'Call',
    'Calls',
    'Cluster',
    'ClusterFailed',
    'CommandFailed',
    'Container',
    'LocalCluster',
    'LogLine',
    'Process',
    'Snapshot',
    'SyncCluster',
    'UsageError',
    'Write',
    'local_cluster',
    'own_cluster_allowed',
    'run',
]
