"""The fixtures of the tests in this folder."""

from tests.support.kapi.fixtures import authority, serve, world

__all__ = ['authority', 'serve', 'world']
