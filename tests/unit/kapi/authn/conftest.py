"""The fixtures of the tests in this folder."""

from tests.support.kapi.authenticators import outside
from tests.support.kapi.cached import cache

__all__ = ['cache', 'outside']
