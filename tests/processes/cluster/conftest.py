"""The fixtures of the tests in this folder."""

from tests.support.clusters import new_cluster, port_bases

__all__ = ['new_cluster', 'port_bases']
