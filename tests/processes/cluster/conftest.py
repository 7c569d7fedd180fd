"""The fixtures of the tests in this folder."""

from tests.support.clusters import new_cluster, port_bases
from tests.support.hangs import freeze

__all__ = ['freeze', 'new_cluster', 'port_bases']
