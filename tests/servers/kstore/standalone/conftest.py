"""The fixtures of the tests in this folder."""

from tests.support.kstore.standalone.fixtures import members

__all__ = ['members']
