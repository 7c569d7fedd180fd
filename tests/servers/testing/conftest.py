"""The fixtures of the tests in this folder."""

from tests.support.testing.thread_switches import _frequent_switches

__all__ = ['_frequent_switches']
