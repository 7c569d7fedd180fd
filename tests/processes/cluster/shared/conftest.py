"""The fixtures of the tests in this folder."""

from tests.support.clusters import cluster, each_kubectl, namespace

__all__ = ['cluster', 'each_kubectl', 'namespace']
