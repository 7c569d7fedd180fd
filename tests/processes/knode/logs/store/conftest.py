"""The fixtures of the tests in this folder."""

from tests.support.knode.logs.store.fixtures import node

__all__ = ['node']
