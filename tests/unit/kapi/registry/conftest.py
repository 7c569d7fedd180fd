"""The fixtures of the tests in this folder."""

from tests.support.kapi.cached import cache
from tests.support.kapi.registry import maps, pods, registry, reviewer

__all__ = ['cache', 'maps', 'pods', 'registry', 'reviewer']
