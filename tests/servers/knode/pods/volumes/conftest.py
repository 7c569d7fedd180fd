"""The fixtures of the tests in this folder."""

from tests.support.knode.pods.volumes.fixtures import volumes

__all__ = ['volumes']
