"""The fixtures of the tests in this folder."""

from tests.support.kapi.fixtures import api, authority, kubeconfig, serve, world

__all__ = ['api', 'authority', 'kubeconfig', 'serve', 'world']
