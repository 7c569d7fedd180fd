"""The fixtures of the tests in this folder."""

from tests.support.kubeling.backup.fixtures import env, layout, quick_keys

__all__ = ['env', 'layout', 'quick_keys']
