"""The fixtures of the tests in this folder."""

from tests.support.storage.site import play

__all__ = ['play']
