"""The fixtures of the tests in this folder."""

from tests.support.knode.pods.starting import start

__all__ = ['start']
