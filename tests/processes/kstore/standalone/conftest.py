"""The fixtures of the tests in this folder."""

from tests.support.kstore.standalone.fixtures import etcds, members

__all__ = ['etcds', 'members']
