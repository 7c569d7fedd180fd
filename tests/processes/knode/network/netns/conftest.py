"""The fixtures of the tests in this folder."""

from tests.support.knode.network.netns.fixtures import name, networks, pod

__all__ = ['name', 'networks', 'pod']
