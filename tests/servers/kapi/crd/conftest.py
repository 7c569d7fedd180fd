"""The fixtures of the tests in this folder."""

from tests.support.kapi.crd.fixtures import crd_tools, custom, define

__all__ = ['crd_tools', 'custom', 'define']
