"""The fixtures of the tests in this folder."""

from tests.support.kstore.fixtures import env, store, stores

__all__ = ['env', 'store', 'stores']
