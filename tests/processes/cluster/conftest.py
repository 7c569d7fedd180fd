"""The fixtures of the tests in this folder."""

from tests.support.clusters import cluster, each_kubectl, namespace, new_cluster, port_bases

__all__ = ['cluster', 'each_kubectl', 'namespace', 'new_cluster', 'port_bases']
