"""The fixtures of the tests in this folder."""

from tests.support.kapi.crd.fixtures import define

__all__ = ['define']
