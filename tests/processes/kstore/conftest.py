"""The fixtures of the tests in this folder."""

from tests.support.kstore.fixtures import env, stores

__all__ = ['env', 'stores']
