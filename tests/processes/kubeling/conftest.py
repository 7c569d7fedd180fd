"""The fixtures of the tests in this folder."""

from tests.support.hangs import freeze
from tests.support.kubeling.fixtures import base

__all__ = ['base', 'freeze']
