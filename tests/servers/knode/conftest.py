"""The fixtures of the tests in this folder."""

from tests.support.knode.fixtures import env, make_pod, make_state

__all__ = ['env', 'make_pod', 'make_state']
