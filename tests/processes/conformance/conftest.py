"""The fixtures of the tests in this folder."""

from tests.support.conformance.fixtures import cluster, kubectl
from tests.support.kapi.crd.fixtures import custom
from tests.support.kapi.fixtures import api, authority, serve, world

__all__ = ['api', 'authority', 'cluster', 'custom', 'kubectl', 'serve', 'world']
