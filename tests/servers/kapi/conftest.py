"""The fixtures of the tests in this folder."""

from tests.support.kapi.fixtures import api, authority, env, serve, world

__all__ = ['api', 'authority', 'env', 'serve', 'world']
