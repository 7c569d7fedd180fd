"""The fixtures of the tests in this folder."""

from tests.support.hangs import freeze
from tests.support.knode.fixtures import env, eventually, make_pod, make_record, make_view, remaining, rig
from tests.support.knode.runtime.private_node import node

__all__ = ['env', 'eventually', 'freeze', 'make_pod', 'make_record', 'make_view', 'node', 'remaining', 'rig']
