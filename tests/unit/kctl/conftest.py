"""The fixtures of the tests in this folder."""

from tests.support.kctl.fixtures import base

__all__ = ['base']
