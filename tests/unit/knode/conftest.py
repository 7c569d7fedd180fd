"""The fixtures of the tests in this folder."""

from tests.support.knode.fixtures import env, eventually, make_pod, make_record, make_state, make_view

__all__ = ['env', 'eventually', 'make_pod', 'make_record', 'make_state', 'make_view']
