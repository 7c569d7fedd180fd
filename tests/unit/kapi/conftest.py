"""The fixtures of the tests in this folder."""

from tests.support.kapi.fixtures import authority, env

__all__ = ['authority', 'env']
