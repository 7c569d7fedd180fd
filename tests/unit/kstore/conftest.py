"""The fixtures of the tests in this folder."""

from tests.support.kstore.fixtures import env, store

__all__ = ['env', 'store']
