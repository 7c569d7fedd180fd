"""The fixtures of the tests in this folder."""

from tests.support.registry.node import any_node, node, served

__all__ = ['any_node', 'node', 'served']
